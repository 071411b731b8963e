# SPDX-License-Identifier: Apache-2.0
"""One order every four seconds, less what an identical server consumes at the same time without orders."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace

from benchbed import Bed, say
from load import ORDER

from .meters import Figures, usage
from .rounds import Plan, Report, start_counting
from .subjects import Site

SECONDS = float(os.environ.get("BENCH_SPACED_SECONDS", "1200"))
SPACED = replace(ORDER, interval=4)
EARLIER_ORDERS = 2000


class Shop(Site):
    """Its B-trees have several levels. It is measured from a restart, so no earlier order awaits a checkpoint."""

    def __init__(self, bed: Bed) -> None:
        super().__init__(bed, SPACED)
        ORDER.run(self.first.http_port, 16, requests=EARLIER_ORDERS)
        self.counter = self.count_allocations()

    def warm_up(self) -> None:
        ORDER.run(self.first.http_port, requests=1)

    def measure(self, orders: int, idle: bool) -> Figures:
        """Returns totals. In WAL mode, only a checkpoint modifies the database file."""
        database = self.first.data / "mesh.sqlite"
        modified = {database.stat().st_mtime_ns}
        with ExitStack() as stack, ThreadPoolExecutor() as pool:
            totals = start_counting(stack, self, self.counter)
            stack.enter_context(usage(self.pids(), totals))
            till = None if idle else pool.submit(SPACED.run, self.first.http_port, requests=orders)
            for _ in range(orders):
                time.sleep(SPACED.interval)
                modified.add(database.stat().st_mtime_ns)
            if till:
                till.result()
        return totals | {"checkpoints": len(modified) - 1}


def spaced_orders(plan: Plan) -> Report:
    orders = max(1, round(SECONDS / SPACED.interval))
    with ExitStack() as stack, ThreadPoolExecutor(2 * len(plan.builds)) as pool:
        shops = {
            (build, idle): Shop(stack.enter_context(Bed(programs)))
            for build, programs in plan.builds.items()
            for idle in (False, True)
        }
        time.sleep(SPACED.interval)
        totals = {(build, idle): pool.submit(shop.measure, orders, idle) for (build, idle), shop in shops.items()}
    report: Report = {}
    for build in plan.builds:
        busy, quiet = totals[build, False].result(), totals[build, True].result()
        report[build] = {name: (busy[name] - quiet[name]) / orders for name in busy}
        report[f"{build}_idle"] = {name: total / orders for name, total in quiet.items()}
        report[f"{build}_run"] = {"orders": orders, "checkpoints": busy["checkpoints"]}
        if busy["checkpoints"] < 2:
            say(f"spaced: {build} made fewer than two checkpoints, so its figures are low; raise BENCH_SPACED_SECONDS")
    return report
