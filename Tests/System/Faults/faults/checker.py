# SPDX-License-Identifier: Apache-2.0
"""Sends orders, prices and releases, and finds out over HTTP where and when they arrive.

It reads records and files as a till or a kiosk does, and never a server's opinion of itself.
"""

import random
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import count

from .bed import Bed
from .host import Host
from .till import Till

CHANNEL = "kiosk"
WRITE_SECONDS = 15


class Cargo(StrEnum):
    ORDER = "order"
    PRICE = "price"
    RELEASE = "release"


@dataclass
class Delivery:
    """An acknowledged write on its way. `server` wrote the order, or has to get the price or the release."""

    cargo: Cargo
    server: Host
    sent: float
    arrived: float | None = None
    is_absent: bool = False
    """The destination's last response showed that it lacks the write. Silence shows nothing."""

    @property
    def seconds(self) -> float:
        return (self.arrived or time.monotonic()) - self.sent


@dataclass
class Round:
    deliveries: list[Delivery]
    refusals: list[tuple[Cargo, Host, str]]
    lost_sales: dict[str, str] = field(default_factory=dict)
    """The servers that refused the till, and why."""


def release_files(number: int) -> dict[str, bytes]:
    """The logo is the same in every release, so a new release does not replace a damaged copy."""
    return {
        "index.html": f"{number:06} Soup 4.50\n".encode(),
        "logo.png": random.Random(0).randbytes(20_000),
        "video.mp4": random.Random(number).randbytes(200_000),
    }


class Checker:
    def __init__(self, bed: Bed) -> None:
        self._bed = bed
        self._numbers = count(1)
        self._published: set[int] = set()
        self._stopped = threading.Event()
        bed.cleanup.callback(self._stopped.set)
        self.till = Till(bed)
        self.deliveries: list[Delivery] = []
        self.newest_release = 0
        self.refusing: dict[str, str] = {}
        """The servers that did not acknowledge their latest write, with their response."""
        self.corrupt: set[str] = set()
        """Files that were served with status 200 and bytes that nobody published."""

    def send(self, release: bool = True) -> Round:
        """Write an order at each shop server and a price at the centre, and publish a release, all at once.

        The till writes at each server, and so does a client on loopback, which also reaches a server without a LAN.
        """
        number, result = next(self._numbers), Round([], [])
        with ThreadPoolExecutor(2 * len(self._bed.hosts) + 1) as pool:
            jobs = [pool.submit(self._order, host, number, result) for host in self._bed.edges]
            jobs.append(pool.submit(self._price, number, result))
            jobs += [pool.submit(self._sale, host, number, result) for host in self._bed.hosts]
            if release:
                jobs.append(pool.submit(self._release, number, result))
        for job in jobs:
            job.result()
        self.deliveries += result.deliveries
        return result

    def send_price(self) -> Round:
        """Write only at the centre, so that no traffic from the shop wakes the link."""
        result = Round([], [])
        self._price(next(self._numbers), result)
        self.deliveries += result.deliveries
        return result

    def served_release(self, host: Host) -> int | None:
        """The release of which the host serves every file: 0 for none, and None if the host does not respond."""
        bodies: dict[str, bytes] = {}
        for name in release_files(0):
            response = host.fetch(f"/content/{CHANNEL}/{name}")
            if response is None:
                return None
            if response.status == 200:
                bodies[name] = response.body
        releases = {number: release_files(number) for number in self._published.copy()}
        for name, body in bodies.items():
            if all(files[name] != body for files in releases.values()):
                self.corrupt.add(f"{name} at {host.full_name}")
        return next((number for number, files in releases.items() if files == bodies), 0)

    def _order(self, host: Host, number: int, result: Round) -> None:
        path = f"/v1/records/orders/{host.name}-{number}"
        if self._write(Cargo.ORDER, host, path, number, result):
            self._follow_order(host, path, number, result)

    def _sale(self, host: Host, number: int, result: Round) -> None:
        is_edge = host in self._bed.edges
        path = f"/v1/records/{'orders' if is_edge else 'prices'}/till-{host.name}-{number}"
        if not self.till.sell(host, path, number):
            result.lost_sales[host.full_name] = self.till.refusals.get(host.full_name, "")
        elif is_edge:
            self._follow_order(host, path, number, result)

    def _follow_order(self, host: Host, path: str, number: int, result: Round) -> None:
        self._follow(Cargo.ORDER, host, result, lambda _: _holds(self._bed.centre, f"{path}?site={host.site}", number))

    def _price(self, number: int, result: Round) -> None:
        path = f"/v1/records/prices/item-{number}"
        if self._write(Cargo.PRICE, self._bed.centre, path, number, result):
            for host in self._bed.edges:
                self._follow(Cargo.PRICE, host, result, lambda host: _holds(host, path, number))

    def _release(self, number: int, result: Round) -> None:
        folder = self._bed.sandbox.path / f"release-{number}"
        folder.mkdir()
        for name, body in release_files(number).items():
            (folder / name).write_bytes(body)
        self._published.add(number)
        options = f"--keys={self._bed.mesh.keys}", f"--timeout={WRITE_SECONDS}"
        publish = self._bed.centre.ctl("content", "publish", CHANNEL, folder, *options, check=False)
        if publish.returncode != 0:
            result.refusals.append((Cargo.RELEASE, self._bed.centre, publish.stderr.strip()))
            return
        self.newest_release = number

        def serves(host: Host) -> bool | None:
            served = self.served_release(host)
            return None if served is None else served >= number

        for host in self._bed.hosts:
            self._follow(Cargo.RELEASE, host, result, serves)

    def _write(self, cargo: Cargo, host: Host, path: str, value: int, result: Round) -> bool:
        response = host.fetch(path, put=value, timeout=WRITE_SECONDS)
        if response and response.status < 300:
            self.refusing.pop(host.full_name, None)
            return True
        self.refusing[host.full_name] = f"status {response.status}" if response else "no response"
        result.refusals.append((cargo, host, self.refusing[host.full_name]))
        return False

    def _follow(self, cargo: Cargo, host: Host, result: Round, look: Callable[[Host], bool | None]) -> None:
        """Each delivery has a thread, so that a server that hangs does not delay the others' times."""
        delivery = Delivery(cargo, host, time.monotonic())
        result.deliveries.append(delivery)

        def poll() -> None:
            while not (found := look(host)):
                delivery.is_absent = found is False
                if self._stopped.wait(0.25 if delivery.seconds < 3 else 1):
                    return
            delivery.arrived, delivery.is_absent = time.monotonic(), False

        threading.Thread(target=poll, daemon=True).start()


def _holds(host: Host, path: str, value: int) -> bool | None:
    """Whether the host returns the record; None if it gives no definite response."""
    response = host.fetch(path)
    if response is None or response.status not in (200, 404):
        return None
    return response.status == 200 and response.body == str(value).encode()
