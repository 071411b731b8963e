# SPDX-License-Identifier: Apache-2.0
"""One run: faults follow each other while guests order, and the checker then reads the centre."""

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from itertools import cycle
from random import Random

from chaos.cluster import SITE, Cluster, Host, wait_for_equal_digests
from harness import eventually

from .checker import Print, check, check_replacements, longest_silence
from .faults import FAULTS, Holder
from .orders import MENU, Orders
from .pricing import Service

NAMESPACES = {"menu": "register", "requests": "log", "sales": "log"}
_GRANTS = ["_leases:w:pricing", "requests:r", "menu:r", "sales:a"]
_PATIENCE_SECONDS = 60


class Run:
    def __init__(self, cluster: Cluster, cleanup: ExitStack) -> None:
        self.prints: list[Print] = []
        self.replacements: list[tuple[str, float]] = []
        self._violations: list[str] = []
        self._cluster = cluster
        token = self._prepare()
        self._services = {host.name: Service(cluster, host, token, self.prints) for host in cluster.site}
        for service in self._services.values():
            service.start()
            cleanup.callback(service.kill)
        self.orders = Orders(cluster)

    def perform(self, orders: int, faults: Sequence[str], random: Random) -> list[str]:
        """Inject each fault at least once, and return the violations."""
        for number, fault in enumerate(cycle(random.sample(faults, len(faults)))):
            if number >= len(faults) and len(self.orders.confirmed) >= orders:
                break
            if not self._serves_all_guests():
                self._violations.append(f"unavailable: the service has not recovered before {fault}")
                break
            time.sleep(random.uniform(0.5, 2))
            self._inject(fault, random)
        self.orders.stop(_PATIENCE_SECONDS)
        return self._judge()

    def _prepare(self) -> str:
        """Create the menu, the index and the service's token, and return that."""
        centre, first = self._cluster.centre, self._cluster.site[0]
        centre.ctl("index", "create", "sales", "cents:number")
        for item, cents in MENU.items():
            assert first.admin("PUT", f"/v1/records/menu/{item}", {"cents": cents}).status < 300
        token: str = first.admin("POST", "/v1/tokens", {"name": "pricing", "allow": _GRANTS}).json()["secret"]

        def is_ready(host: Host) -> bool:
            return all(host.status_for_clients(f"/v1/records/menu/{item}", 10, token) == 200 for item in MENU)

        eventually(lambda: all(map(is_ready, self._cluster.site)), "the menu and the token to reach the site")
        return token

    def _inject(self, fault: str, random: Random) -> None:
        holder = eventually(self._holder, "the servers to agree on a holder")
        began = time.monotonic()
        with FAULTS[fault](holder):
            if not self._serves_all_guests():
                self._violations.append(f"unavailable: some orders are not printed during {fault}")
            time.sleep(random.uniform(0.5, 2))
            # Across a split, the old holder may go on printing, so only the other side's prints count.
            cut_off = holder.server.name if fault in ("split", "cable") else None
            seconds = longest_silence([one for one in self.prints if one.host != cut_off], began, time.monotonic())
        self.replacements.append((fault, seconds))
        where = f"service at {holder.service.host.name}, server {holder.server.name}"
        print(f"[{len(self.orders.confirmed):5} orders] {fault} ({where}): resumed after {seconds:.1f} s", flush=True)
        for service in self._services.values():
            if service.process.poll() is not None:
                self._violations.append(f"crashed: {service.log.name}: {service.log.read_text()[-500:]}")
                service.start()

    def _holder(self) -> Holder | None:
        named = {lease.get("holder") for host in self._cluster.site for lease in host.get("/v1/leases")["leases"]}
        servers = [host for host in self._cluster.site if named == {f"{SITE}/{host.name}"}]
        return Holder(self._cluster, self._services[self.prints[-1].host], servers[0]) if servers else None

    def _serves_all_guests(self) -> bool:
        """Wait until an order that each guest places from now on is printed."""
        earlier, start = set(self.orders.confirmed), len(self.prints)

        def guests() -> set[str]:
            return {one.order.partition("/")[0] for one in self.prints[start:] if one.order not in earlier}

        return _happens(lambda: len(guests()) == len(self._cluster.site))

    def _sales(self) -> list[tuple[str, int]]:
        return [(one["value"]["order"], one["value"]["cents"]) for one in self._cluster.centre.records("sales")]

    def _judge(self) -> list[str]:
        orders = self.orders.confirmed
        _happens(lambda: orders.keys() <= dict(self._sales()).keys())
        if not wait_for_equal_digests(self._cluster.hosts, _PATIENCE_SECONDS):
            self._violations.append("diverged: the servers' digests still differ")
        for service in self._services.values():
            service.kill()
        total = self._cluster.centre.admin("POST", "/v1/sql", {"sql": "SELECT sum(cents) FROM sales"}).json()
        found = [
            *check(orders, self.prints, self._sales(), total["rows"][0][0]),
            *check_replacements(self.replacements),
        ]
        return self._violations + self.orders.violations + found


def _happens(probe: Callable[[], bool]) -> bool:
    try:
        return eventually(probe, "the service", _PATIENCE_SECONDS)
    except AssertionError:
        return False
