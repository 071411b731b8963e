# SPDX-License-Identifier: Apache-2.0
"""What a server spends on an import that changes a field outside the index in every product."""

import time
from functools import partial

from benchbed import BIN, Bed, product_rows
from harness import eventually
from load import Result, get

from .bulk import ROWS, require_rows
from .meters import AllocationCounter
from .rounds import Comparison, Plan, Report
from .subjects import Site, Subject

PATIENCE: float = 1800


class Reprice(Subject):
    def __init__(self, bed: Bed, indexed: bool) -> None:
        self.site: Site = Site(bed, get("/healthz"))
        self.indexed: bool = indexed
        self.lowest_stock: int = 1000
        self.start_ms: int = 0
        if indexed:
            self.site.first.ctl("index", "create", "rec", "name", "price:number")
            eventually(self.index_is_current, "the index")

    def pids(self) -> list[int]:
        return self.site.pids()

    def warm_up(self) -> None:
        """The second import fills the history of superseded records."""
        for _ in range(2):
            self.prepare()
            self.run(0)

    def prepare(self) -> None:
        self.lowest_stock += 50
        self.rows = product_rows(self.site.bed.folder, ROWS, lowest_stock=self.lowest_stock)
        self.start_ms = time.time_ns() // 1_000_000

    def run(self, seconds: float) -> Result:
        start = time.monotonic()
        self.site.bed.meshctl("import", "rec", self.rows, "--key=sku", f"--data={self.site.first.data}")
        if self.indexed:
            eventually(self.index_is_current, "the index", PATIENCE)
        return Result(ROWS, time.monotonic() - start)

    def index_is_current(self) -> bool:
        """A query waits for the writes that precede it."""
        try:
            return self.site.first.http("GET", "/v1/records/rec?price=eq.0&limit=1").status == 200
        except TimeoutError:
            return False

    def verify(self) -> None:
        stock = int(self.site.send("GET", f"/v1/records/rec/{ROWS - 1:08}").json()["stock"])
        if stock < self.lowest_stock:
            raise RuntimeError(f"the last product still has the stock {stock}")
        # The index of 0.4.0, as a second build, lacks the time of a write.
        if self.indexed and self.site.first.programs == BIN:
            changed = f"/v1/records/rec?_written_ms=gte.{self.start_ms}&total=true&limit=1"
            require_rows(self.site.send("GET", changed).json()["total"])

    def count_allocations(self) -> AllocationCounter:
        counter = self.site.count_allocations()
        if self.indexed:
            eventually(self.index_is_current, "the index", PATIENCE)
        return counter


def repricing(plan: Plan) -> Report:
    """The side `small` has no index."""
    report = Comparison(partial(Reprice, indexed=True), {}, small=partial(Reprice, indexed=False))(plan)
    if "holdfast_to_other" in report and report["other"]["device_bytes"]:
        report["holdfast_to_other"]["bytes"] = report["holdfast"]["device_bytes"] / report["other"]["device_bytes"]
    return report
