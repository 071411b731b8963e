# SPDX-License-Identifier: Apache-2.0
"""The conditions under which a limit is tried: a cap on time and memory, and a till that keeps selling."""

import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from harness import request

from .node import Node

PATIENCE_SECONDS: int = 10
MEMORY_KIBIBYTES: int = 512 << 10


@contextmanager
def selling(server: Node) -> Iterator[None]:
    """Write to `menu` during the block and once after it. Fail on a refused or late sale, or on too much memory."""
    grant = {"name": f"till-{uuid.uuid4().hex}", "allow": ["menu:w"]}
    token = {"Authorization": "Bearer " + server.admin("POST", "/v1/tokens", grant).json()["secret"]}
    stop = threading.Event()

    def sell() -> None:
        sale = request(server.http_port, "PUT", "/v1/records/menu/sale", {}, token, PATIENCE_SECONDS)
        assert sale.status < 300, sale.body

    def keep_selling() -> None:
        while not stop.wait(0.05):
            sell()

    with ThreadPoolExecutor(1) as threads:
        sales = threads.submit(keep_selling)
        try:
            yield
        finally:
            stop.set()
        sales.result()
    sell()
    assert server.peak_kibibytes() < MEMORY_KIBIBYTES
