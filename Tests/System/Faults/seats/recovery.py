# SPDX-License-Identifier: Apache-2.0
"""A shop's only server sells almost every seat and is lost. A till keeps selling while its successor catches up."""

import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from chaos.cluster import HTTP_PORT, SITE, Cluster
from chaos.network import FAST
from holdfast import Site, increment, put

from .checker import Sale
from .show import judge, open_show
from .till import Till

RECOVERIES = ("replaced", "restored")
SLOW = replace(FAST, kbit=128, rtt=0.05)
# Each restart begins a log. Logs replicate in random order, so some seats almost always arrive before their sales.
DAYS = 4
SEATS_PER_BATCH = 4
UNSOLD_SEATS = 2
SALES_IN_FLIGHT = 8
CATCH_UP_SECONDS = 300


class Recovery:
    def __init__(self, cluster: Cluster, fault: str, seats: int) -> None:
        self._cluster = cluster
        self._fault = fault
        self._server = cluster.site[0]
        self._url = f"http://{self._server.ip}:{HTTP_PORT}"
        self._seats = [f"{number:04}" for number in range(seats)]

    def run(self, office: Site) -> list[str]:
        """Return the violations."""
        self._server.wait_until_caught_up()
        for day in range(DAYS):
            self._cluster.centre.stop()
            self._cluster.centre.start()
            open_show(self._cluster, office, self._fault, self._seats[day::DAYS])
        self._server.ctl("backup", "shop.backup")
        sold = self._seats[UNSOLD_SEATS:]
        for day in range(DAYS):
            self._sell_for_a_day(sold[len(sold) * day // DAYS : len(sold) * (day + 1) // DAYS])
        self._lose_server()
        sales = [Sale(f"advance/{seat}", seat, "sold") for seat in sold] + self._sell_again()
        return judge(self._cluster.hosts, self._fault, sales)

    def _sell_for_a_day(self, seats: list[str]) -> None:
        self._server.stop()
        self._server.start()
        batches = [seats[start : start + SEATS_PER_BATCH] for start in range(0, len(seats), SEATS_PER_BATCH)]
        with Site(self._url, self._cluster.token, patience=60) as site, ThreadPoolExecutor(SALES_IN_FLIGHT) as pool:
            list(pool.map(partial(self._sell_in_advance, site), batches))

    def _sell_in_advance(self, site: Site, seats: list[str]) -> None:
        writes = [increment("seats", f"{self._fault}/{seat}", -1, floor=0) for seat in seats]
        writes += [put("tickets", f"{self._fault}/advance/{seat}", {"seat": seat}) for seat in seats]
        assert site.batch(writes, ack="central", wait="20s").reached, "the centre did not confirm a sale"

    def _lose_server(self) -> None:
        server = self._server
        server.stop(signal.SIGKILL)
        shutil.rmtree(server.data)
        if self._fault == "replaced":
            self._cluster.centre.ctl("replace", f"{SITE}/{server.name}", f"--confirm={server.name}", "--out=new.ticket")
            server.ctl("join", "new.ticket", f"--data={server.data}")
        else:
            server.ctl("restore", "shop.backup", f"--data={server.data}")
        self._cluster.network.line.shape = SLOW
        server.start()

    def _sell_again(self) -> list[Sale]:
        """Offer seats from all over the hall, and the unsold ones, until each attempt has a final outcome."""
        seats = sorted({*self._seats[:UNSOLD_SEATS], *self._seats[:: -(len(self._seats) // DAYS**2 | 1)]})
        began = time.monotonic()
        site = Site(self._url, self._cluster.token, patience=1, timeout=0)
        with site, ThreadPoolExecutor(len(seats)) as pool:
            till = Till("till", self._fault, site, partial(self._cluster.network.at, self._server.ip))
            while time.monotonic() < began + CATCH_UP_SECONDS:
                list(pool.map(till.sell, seats))
                if all(sale.outcome != "unknown" for sale in till.sales.values()):
                    break
                time.sleep(0.2)
        count = sum(sale.outcome == "sold" for sale in till.sales.values())
        print(f"{self._fault}: {count} of {len(seats)} attempts sold; {time.monotonic() - began:.0f} s", flush=True)
        self._cluster.network.line.shape = FAST
        return list(till.sales.values())
