# SPDX-License-Identifier: Apache-2.0
"""A till's latency on a shop's disk, while its server does bulk work in another, indexed namespace."""

import os
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from benchbed import Bed, memory_mib, product_rows
from harness import Server, eventually
from load import ORDER, Load, get

from .meters import Figures
from .rounds import Plan, Report
from .subjects import Site

PRODUCTS: int = int(os.environ.get("BENCH_RECORDS", "200000"))
STOCK: int = 20_000
SECONDS: float = 15
PATIENCE: float = 1800
# No request recurs soon, so no cached response serves it. The intervals differ, so that the requests do not align.
TILL: dict[str, Load] = {
    "put": replace(ORDER, interval=0.037),
    "get": replace(get("/v1/records/stock/{keyindex}", expect='"{keyindex}', keys=STOCK), interval=0.023),
    "query": replace(get("/v1/records/menu?kind=in.(k3,x{sequence})&order=price", expect="dish193"), interval=0.029),
}


class Shop:
    """The till's server, and a second one that runs only to supply the catch-up."""

    def __init__(self, bed: Bed) -> None:
        self.site: Site = Site(bed, ORDER, servers=2, slow_disk=True)
        self.server: Server = self.site.first
        self.source: Server = self.site.servers[1]
        for name in ("menu", "stock", "products"):
            bed.mesh.namespace(self.server, name, "register")
        self.server.ctl("index", "create", "menu", "kind", "price:number")
        self.server.ctl("index", "create", "products", "name", "price:number")
        self.site.fill("menu", ((f"dish{n}", {"kind": f"k{n % 10}", "price": n}) for n in range(200)))
        self.site.fill("stock", ((f"{n:010}", f"{n:010}" * 30) for n in range(STOCK)))
        self.site.send("PUT", "/v1/records/orders/first?ack=site:2", "linked")
        self.server.stop()
        self.importer(self.source, lowest_price=0)()
        self.source.process.send_signal(signal.SIGSTOP)
        self.server.start("--mesh-seeds", self.source.address)
        for load in TILL.values():
            load.run(self.server.http_port, requests=10)

    def importer(self, server: Server, lowest_price: int) -> Callable[[], None]:
        rows = product_rows(self.site.bed.folder, PRODUCTS, lowest_price)

        def run() -> None:
            self.site.bed.meshctl("import", "products", rows, "--key=sku", f"--data={server.data}")
            self.await_products(server, lowest_price)

        return run

    def await_products(self, server: Server, lowest_price: int) -> None:
        """Bulk work ends when the index has all of it."""

        def indexed() -> bool:
            try:
                response = server.http("GET", f"/v1/records/products?price=gte.{lowest_price}&total=true&limit=1")
            except TimeoutError:
                return False
            return response.status == 200 and response.json()["total"] == PRODUCTS

        last = f"/v1/records/products/{PRODUCTS - 1:08}"
        eventually(lambda: server.http("GET", last).status == 200, "the last product", PATIENCE)
        eventually(indexed, "the index", PATIENCE)

    def catch_up(self) -> None:
        self.source.process.send_signal(signal.SIGCONT)
        self.await_products(self.server, lowest_price=0)
        self.source.stop()

    def report(self, deadline: float) -> None:
        while time.monotonic() < deadline:
            filters = f"name=ilike.*size*&price=lt.{time.monotonic_ns()}"
            response = self.server.http("GET", f"/v1/records/products?{filters}&facets=name,price&total=true")
            # A report that reaches its time limit has loaded the server too.
            if response.json().get("total") != PRODUCTS and b"time limit" not in response.body:
                raise RuntimeError(f"a report failed: {response.body[:300]!r}")

    def two_reports(self) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.report, [time.monotonic() + SECONDS] * 2))

    def measure(self, work: Callable[[], None]) -> Figures:
        runs = {name: load.start(self.server.http_port, seconds=PATIENCE) for name, load in TILL.items()}
        start = time.monotonic()
        try:
            work()
        finally:
            for run in runs.values():
                run.stop()
        figures = {"seconds": time.monotonic() - start, "peak_mib": memory_mib(self.server.process.pid, "VmHWM")}
        for name, run in runs.items():
            result = run.result()
            assert result.p50_us is not None and result.p99_us is not None
            figures |= {f"{name}_p50_ms": result.p50_us / 1000, f"{name}_p99_ms": result.p99_us / 1000}
        return figures


def tills_beside_bulk(plan: Plan) -> Report:
    report: Report = {}
    for build, programs in plan.builds.items():
        with Bed(programs) as bed:
            shop = Shop(bed)
            phases = {"catch_up": shop.measure(shop.catch_up)}
            phases["idle"] = shop.measure(partial(time.sleep, SECONDS))
            phases["reports"] = shop.measure(shop.two_reports)
            phases["import"] = shop.measure(shop.importer(shop.server, lowest_price=10_000))
        for phase, figures in phases.items():
            ratios = {f"{name}_to_idle": figures[f"{name}_p99_ms"] / phases["idle"][f"{name}_p99_ms"] for name in TILL}
            report[f"{build}_{phase}"] = figures | ratios
    return report
