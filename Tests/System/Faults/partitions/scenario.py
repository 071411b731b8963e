# SPDX-License-Identifier: Apache-2.0
"""Partitions an ordinary centre and splits a partition again, while every shop takes orders."""

import base64
import os
import signal
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack

from harness.brokers.bridge import Bridge

from .checker import Observations, Order, slot, slots, violations
from .clients import FeedConsumer, Till, Webhook
from .fleet import Fleet, linked_centres

ORDER_SECONDS = 180
SETTLE_SECONDS = 90


class Scenario:
    """`fleet` must be new. The last split leaves `partitions` partitions, at least two."""

    def __init__(
        self, fleet: Fleet, sites: int, partitions: int, pause: float = 0.1, say: Callable[[str], None] = print
    ) -> None:
        self.fleet, self.pause, self.say = fleet, pause, say
        self.sites = [f"shop{number}" for number in range(1, sites + 1)]
        self.names = [f"p{number}" for number in range(1, partitions + 2)]
        self.tills: dict[str, Till] = {}
        self.lost: str | None = None

    def run(self) -> Observations:
        fleet, first, last = self.fleet, self.names[:-2], self.names[-2:]
        self._open_shops()
        with ExitStack() as stack:
            consumer = FeedConsumer(lambda: fleet.centres.values())
            webhook = stack.enter_context(Webhook())
            stack.callback(webhook.shutdown)
            clients: list[FeedConsumer | Till] = [consumer, *self.tills.values()]
            for client in clients:
                client.start()
                stack.callback(client.stopping.set)
            bridge = self._start_bridge(webhook)
            self._take_orders()

            self.say(f"partitioning hq into {', '.join(first)}")
            fleet.begin_split("hq", first)
            self._repoint(bridge)
            self._take_orders()
            fleet.finish_split("hq")
            self._take_orders()
            fleet.storage.disturb(self._take_orders)

            ranges = self._ranges()
            busiest = max(first, key=lambda name: sum(slot(site) in slots(ranges[name]) for site in self.sites))
            self.say(f"splitting {busiest} into {', '.join(last)}")
            fleet.begin_split(busiest, last)
            self._repoint(bridge)
            self._take_orders()
            self._lose_shop(next(site for site in self.sites if slot(site) in slots(ranges[busiest])))
            fleet.finish_split(busiest)
            self._take_orders()

            for till in self.tills.values():
                till.stopping.set()
            for till in self.tills.values():
                till.join()
            seen = self._settle(lambda: {"the feed": Counter(consumer.received[:]), "meshbridge": webhook.received})
            bridge.stop()
            return seen

    def _open_shops(self) -> None:
        centre = self.fleet.centres["hq"]
        self.fleet.mesh.namespace(centre, "orders", "log", "site", "site")
        self.fleet.mesh.namespace(centre, "meshbridge", "register", "site")
        for site in self.sites:
            self.tills[site] = Till(site, self.fleet.add_shop(site, centre), self.pause)
        for shop in self.fleet.shops.values():
            shop.wait_for_log("meshd: ready")

    def _start_bridge(self, webhook: Webhook) -> Bridge:
        (self.fleet.sandbox.path / "secret").write_text("whsec_" + base64.b64encode(os.urandom(32)).decode())
        sink: dict[str, object] = {"type": "webhook", "namespaces": ["orders"], "secret_file": "secret"}
        sink["url"] = f"http://127.0.0.1:{webhook.server_port}/"
        bridge = Bridge("sales", [self.fleet.centres["hq"]], {"orders": sink})
        bridge.start()
        return bridge

    def _repoint(self, bridge: Bridge) -> None:
        """Give the bridge the new servers' URLs. It keeps its token and its progress."""
        bridge.stop()
        bridge.settings["mesh"]["url"] = [f"http://127.0.0.1:{one.http_port}" for one in self.fleet.centres.values()]
        bridge.start()

    def _take_orders(self) -> None:
        """Wait until the centre has confirmed further orders of every running shop."""
        confirmed = {site: till.acknowledged["central"] for site, till in self.tills.items() if site != self.lost}
        goals = {site: len(orders) + 3 for site, orders in confirmed.items()}
        deadline = time.monotonic() + ORDER_SECONDS
        while waiting := [site for site, goal in goals.items() if len(confirmed[site]) < goal]:
            assert time.monotonic() < deadline, f"the centre confirms no orders of {', '.join(waiting)}"
            time.sleep(0.1)

    def _lose_shop(self, site: str) -> None:
        """Its confirmed orders then exist only at the centre, and it cannot supply them again."""
        self.say(f"destroying {site}")
        self.lost = site
        self.fleet.shops[site].stop(signal.SIGKILL)

    def _ranges(self) -> dict[str, str]:
        listed = self.fleet.partitions(next(iter(self.fleet.centres.values())))
        return {name: one["range"] for name, one in listed.items()}

    def _settle(self, streams: Callable[[], dict[str, Counter[Order]]]) -> Observations:
        deadline = time.monotonic() + SETTLE_SECONDS
        while True:
            seen = Observations(
                ranges=self._ranges(),
                attempted=frozenset(order for till in self.tills.values() for order in till.attempted),
                acknowledged=frozenset(
                    order
                    for site, till in self.tills.items()
                    for level, orders in till.acknowledged.items()
                    for order in orders
                    if level == "central" or site != self.lost
                ),
                held={name: self.fleet.storage.orders(name, server) for name, server in self.fleet.centres.items()},
                links={site: linked_centres(shop) for site, shop in self.fleet.shops.items() if site != self.lost},
                streams=streams(),
            )
            if not violations(seen) or time.monotonic() > deadline:
                return seen
            time.sleep(0.5)
