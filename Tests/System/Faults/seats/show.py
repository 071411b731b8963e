# SPDX-License-Identifier: Apache-2.0
"""One show: the centre loads its seats, the WAN fails, and both tills try to sell every seat."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Any

from chaos.cluster import HTTP_PORT, SITE, Cluster, Host, wait_for_equal_digests
from holdfast import Site

from .checker import Sale, check
from .faults import FAULTS
from .till import RECIPE, Till

SALES_IN_FLIGHT = 24
HEAL_SECONDS = 120
BATCH_WRITES = 1000


class Show:
    def __init__(self, cluster: Cluster, fault: str, seats: int) -> None:
        self._cluster, self._fault = cluster, fault
        self._seats = [f"{number:04}" for number in range(seats)]

    def run(self, office: Site) -> list[str]:
        """Return the violations."""
        cluster = self._cluster
        open_show(cluster, office, self._fault, self._seats)
        with ExitStack() as stack:
            stack.enter_context(cluster.network.partition(cluster.centre.ip, [host.ip for host in cluster.site]))
            sales = self._sell([self._till(host, stack) for host in cluster.site])
        # A new link spares the run the back-off of the old one.
        cluster.centre.stop()
        cluster.centre.start()
        hosts = [host for host in cluster.hosts if self._fault != "lost" or host is not cluster.site[0]]
        return judge(hosts, self._fault, sales)

    def _till(self, host: Host, stack: ExitStack) -> Till:
        """The till shares its server's network, so a split LAN also separates it from the other server."""
        site = stack.enter_context(Site(f"http://{host.ip}:{HTTP_PORT}", self._cluster.token, patience=1, timeout=0))
        return Till(f"till-{host.name}", self._fault, site, partial(self._cluster.network.at, host.ip))

    def _sell(self, tills: list[Till]) -> list[Sale]:
        def sales() -> list[Sale]:
            return [sale for till in tills for sale in till.sales.values()]

        def tally() -> str:
            counts = Counter(sale.outcome for sale in sales())
            return f"{counts['sold']} sold, {counts['refused']} refused, {counts['unknown']} unknown"

        began, pairs = time.monotonic(), [(till, seat) for seat in self._seats for till in tills]
        with ThreadPoolExecutor(SALES_IN_FLIGHT) as pool:
            attempts = [pool.submit(till.sell, seat) for till, seat in pairs]
            attempts[len(attempts) // 5].result()
            with FAULTS[self._fault](self._cluster):
                for attempt in attempts:
                    attempt.result()
                first = tally()
            deadline = time.monotonic() + HEAL_SECONDS
            while any(sale.outcome == "unknown" for sale in sales()) and time.monotonic() < deadline:
                list(pool.map(lambda pair: pair[0].sell(pair[1]), pairs))
                time.sleep(0.2)
        print(f"{self._fault}: {first}; in the end {tally()}; {time.monotonic() - began:.0f} s", flush=True)
        return sales()


def open_show(cluster: Cluster, office: Site, show: str, seats: list[str]) -> None:
    for start in range(0, len(seats), BATCH_WRITES):
        RECIPE["open_show"](office, show, seats[start : start + BATCH_WRITES], site=SITE)
    assert wait_for_equal_digests(cluster.hosts, HEAL_SECONDS), "the seats did not reach the site"


def judge(hosts: list[Host], show: str, sales: list[Sale]) -> list[str]:
    """Return the violations at the servers, once they have converged."""

    def read(host: Host, namespace: str, member: str) -> list[tuple[str, Any]]:
        records = host.pages(f"/v1/records/{namespace}?site={SITE}&prefix={show}/&limit=1000", "records")
        return [(record["key"].partition("/")[2], record["value"][member]) for record in records]

    assert wait_for_equal_digests(hosts, HEAL_SECONDS), "the servers did not converge"
    return [
        f"{show}: at {host.name}, {violation}"
        for host in hosts
        for violation in check(sales, read(host, "tickets", "seat"), dict(read(host, "seats", "value")))
    ]
