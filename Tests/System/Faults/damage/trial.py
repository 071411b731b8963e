# SPDX-License-Identifier: Apache-2.0
"""Damages a shop server that is cut off from its centre, and judges the outcome as a client sees it."""

import re
import shutil
import signal
import sqlite3
from contextlib import closing
from random import Random

from harness import Mesh, Sandbox, Server, eventually

from .faults import FAULTS, Fault

UNSENT = 40
STOCK = "/v1/records/stock/tea"


def put(server: Server, path: str, text: str) -> None:
    response = server.http("PUT", f"/v1/records/{path}", text.encode(), {"Content-Type": "text/plain"})
    assert response.status in (200, 201), f"PUT {path}: {response.status} {response.body!r}"


def contents(server: Server) -> dict[str, str]:
    """Every value by NAMESPACE/KEY. A namespace that is unavailable is left out."""
    values: dict[str, str] = {}
    for namespace in ("orders", "menu"):
        response = server.http("GET", f"/v1/records/{namespace}?limit=1000")
        if response.status == 200:
            values |= {f"{namespace}/{record['key']}": record["text"] for record in response.json()["records"]}
    return values


def warnings(server: Server) -> str:
    return "\n".join(server.admin("GET", "/v1/status").json()["trouble"])


def wait_for_checkpoint(server: Server) -> None:
    """Empty the WAL. A server with ample space waits minutes for that, unless a backup begins."""

    def is_empty() -> bool:
        if shutil.disk_usage(server.data).free > 128 << 20:
            server.admin("GET", "/v1/backup")
        return (server.data / "mesh.sqlite-wal").stat().st_size == 0

    eventually(is_empty, "a checkpoint")


class Trial:
    """Two servers with a replicated history. Every case starts from a copy of it."""

    def __init__(self, sandbox: Sandbox, orders: int) -> None:
        mesh = Mesh(sandbox)
        self.centre, self.shop = mesh.join("centre"), mesh.join("till", "s1")
        self.centre.start()
        for name, merge in (("stock", "counter"), ("orders", "log"), ("menu", "register")):
            mesh.namespace(self.centre, name, merge)
        self.shop.start("--mesh-seeds", self.centre.address)
        eventually(lambda: self.shop.http("GET", "/v1/records/menu").status == 200, "the namespaces")
        self.replicated: dict[str, str] = {}
        self._write_history(orders)
        eventually(lambda: contents(self.centre) == contents(self.shop) == self.replicated, "replication")
        for server in (self.shop, self.centre):
            server.stop()
            shutil.copytree(server.data, server.data.with_suffix(".image"), ignore=shutil.ignore_patterns("*.sock"))

    def run(self, seed: int) -> int:
        """Run one case and return how many unreplicated writes were lost. Raises AssertionError if it fails."""
        for server in (self.shop, self.centre):
            server.stop(signal.SIGKILL)
            shutil.rmtree(server.data)
            shutil.copytree(server.data.with_suffix(".image"), server.data)
        fault, random = FAULTS[seed % len(FAULTS)], Random(seed)
        self.shop.start()
        unsent = {f"orders/unsent-{index}": random.randbytes(150).hex() for index in range(UNSENT)}
        for path, text in unsent.items():
            put(self.shop, path, text)
        self._damage(fault, random)
        self._check_while_cut_off(random)
        if fault.state == "running":
            # Cached pages can hide damage from a running server. It must survive its next start too.
            assert self.shop.stop() in (0, -signal.SIGTERM), "the server ended with an error"
            self.shop.start()
        # A sale before the refill must add to increments that are still missing here.
        sale = self.shop.http("POST", f"{STOCK}/increment", {"by": -1}, {"Idempotency-Key": "sale"})
        assert sale.status in (200, 201, 503), f"a sale: {sale.status} {sale.body!r}"
        self.centre.start("--mesh-seeds", self.shop.address)
        lost = self._check_healed(unsent)
        for server in (self.shop, self.centre):
            stock = server.http("GET", STOCK).json()["value"]
            assert stock == (30 if sale.status == 503 else 29), f"the counter is {stock} at {server.name}"
        assert fault.max_lost is None or lost <= fault.max_lost, f"{lost} writes lost, expected {fault.max_lost}"
        self.shop.stop()
        with closing(sqlite3.connect(self.shop.data / "mesh.sqlite")) as database:
            assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)], "SQLite finds corruption"
        return lost

    def _write_history(self, orders: int) -> None:
        random = Random(0)
        for index in range(10):
            key = {"Idempotency-Key": f"delivery-{index}"}
            assert self.shop.http("POST", f"{STOCK}/increment", {"by": 3}, key).status < 300
        writes = [{"op": "put", "key": f"item-{index}", "text": f"price {index}"} for index in range(100)]
        assert self.centre.http("POST", "/v1/batch", {"namespace": "menu", "writes": writes}).status < 300
        self.replicated |= {f"menu/{write['key']}": write["text"] for write in writes}
        eventually(lambda: contents(self.shop) == self.replicated, "the menu")
        for path in [f"orders/{index}" for index in range(orders)] + [f"menu/item-{index}" for index in range(20)]:
            # Some values span overflow pages.
            self.replicated[path] = random.randbytes(5000 if random.random() < 0.02 else 150).hex()
            put(self.shop, path, self.replicated[path])
        for index in range(10, 30):
            assert self.shop.http("DELETE", f"/v1/records/menu/item-{index}").status < 300
            del self.replicated[f"menu/item-{index}"]

    def _damage(self, fault: Fault, random: Random) -> None:
        path = self.shop.data / fault.file
        if fault.state != "running":
            self.shop.stop(signal.SIGKILL if fault.state == "killed" else signal.SIGTERM)
        elif fault.file == "mesh.sqlite":
            wait_for_checkpoint(self.shop)
        fault.apply(path, random)
        if fault.state != "running":
            self.shop.start()

    def _check_while_cut_off(self, random: Random) -> None:
        def check(path: str) -> None:
            response = eventually(lambda: self.shop.http("GET", f"/v1/records/{path}"), "an answer")
            assert response.status == 503 or response.body.decode() == self.replicated[path], (
                f"GET {path}: {response.status} {response.body[:200]!r}"
            )

        for path in random.sample(sorted(self.replicated), 60):
            check(path)
        stock = eventually(lambda: self.shop.http("GET", STOCK), "an answer")
        assert stock.status == 503 or stock.json()["value"] == 30, f"a partial counter is served: {stock.body!r}"

    def _check_healed(self, unsent: dict[str, str]) -> int:
        def converged() -> dict[str, str] | None:
            values = contents(self.shop)
            assert values.items() <= (self.replicated | unsent).items(), "a wrong or deleted value is served"
            return values if self.replicated.keys() <= values.keys() and values == contents(self.centre) else None

        eventually(lambda: "waits for peers" not in warnings(self.shop), "the refill")
        lost = len(unsent.keys() - eventually(converged, "both servers to hold the same records", 120).keys())
        report = warnings(self.shop)
        admitted = sum(map(int, re.findall(r"up to (\d+) writes", report)))
        assert lost <= admitted or "any writes" in report, f"{lost} writes lost, but status says {report!r}"
        if lost:
            self.shop.wait_for_log("writes_lost")
            assert " lost" in self.shop.ctl("check", check=False).stdout, "meshctl check hides the loss"
        assert self.shop.http("GET", "/v1/records/orders/never").status == 404, "an absent key is not 404"
        assert self.shop.http("GET", "/readyz").status == 200, "the server is not ready"
        put(self.shop, "orders/after", "paid")
        eventually(lambda: self.centre.http("GET", "/v1/records/orders/after").body == b"paid", "a new order")
        return lost
