# SPDX-License-Identifier: Apache-2.0
"""A till that keeps selling through curl, which verifies each server's certificate."""

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Self

from host import Failure, run, say


class Till:
    """Offers each order to each server once, and fails if none takes it."""

    def __init__(self, addresses: list[str], token: str, authority: Path) -> None:
        self.addresses = addresses
        self.orders: list[str] = []
        self._curl = ["curl", "-sS", "--fail-with-body", "--noproxy", "*", "--connect-timeout", "10", "-m", "30"]
        self._curl += ["--cacert", str(authority), "--oauth2-bearer", token]
        self._closed = threading.Event()

    def __enter__(self) -> Self:
        self._selling = ThreadPoolExecutor().submit(self._sell)
        return self

    def __exit__(self, *_: object) -> None:
        self._closed.set()
        self._selling.result()

    def request(self, address: str, path: str, *options: str) -> str:
        return run(*self._curl, *options, f"https://{address}:7373{path}", label=address)

    def _sell(self) -> None:
        while not self._closed.wait(1):
            key = f"{len(self.orders):06}"
            self._order(key)
            self.orders.append(key)

    def _order(self, key: str) -> None:
        errors = []
        options = ["-X", "PUT", "-H", f"Idempotency-Key: {key}", "--json", f'"{key}"']
        for address in self.addresses:
            try:
                self.request(address, f"/v1/records/orders/{key}?ack=site:2&wait=5s", *options)
                return
            except Failure as error:
                errors.append(str(error))
        say("the till has stopped")
        raise Failure(f"no server took order {key}: {errors}")
