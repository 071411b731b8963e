# SPDX-License-Identifier: Apache-2.0
"""What bulk transfers do to the other users of a shop's line, and how much of the line they use."""

import itertools
import os
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Protocol

from benchbed import Bed
from harness import eventually

from .fleet import Figures, Fleet, require
from .network import CENTRE, SHOP, TERMINAL, Network, Rates
from .releases import film
from .traffic import CardTerminal, LinkMeter, PlainCopy, free_goodput, milliseconds, sampled, summary

ECHO_INTERVAL = 0.2
ORDER_INTERVAL = 1
METER_INTERVAL = 2
ORDER_BYTES = 1000
"""The random bytes in an order of the backlog."""


class Transfer(Protocol):
    direction: str
    useful_bytes: int | None
    """None if all of the link's payload counts."""

    def __init__(self, fleet: Fleet, goodput: dict[str, float], seconds: float) -> None:
        """Prepares as much as a free line carries in that time."""

    def start(self) -> None: ...

    def is_complete(self) -> bool: ...

    def verify(self) -> None: ...


class Release:
    direction = "down"

    def __init__(self, fleet: Fleet, goodput: dict[str, float], seconds: float) -> None:
        self.fleet = fleet
        size = int(goodput[self.direction] * seconds)
        self.useful_bytes: int | None = size
        self.folder = film(fleet.bed, size)

    def start(self) -> None:
        self.release = self.fleet.publish("sign", self.folder)

    def is_complete(self) -> bool:
        return self.fleet.serves("sign", self.release)

    def verify(self) -> None:
        self.fleet.verify("sign", self.folder)


class Upload:
    """A client's file."""

    direction = "up"
    path = "/v1/files/files/video?site=shop"

    def __init__(self, fleet: Fleet, goodput: dict[str, float], seconds: float) -> None:
        self.fleet = fleet
        self.content = os.urandom(int(goodput[self.direction] * seconds))
        self.useful_bytes: int | None = len(self.content)

    def start(self) -> None:
        response = self.fleet.neighbour.admin("PUT", self.path, self.content)
        assert response.status < 300, response.body

    def is_complete(self) -> bool:
        return self.fleet.centre.admin("HEAD", self.path).status == 200

    def verify(self) -> None:
        assert self.fleet.centre.admin("GET", self.path).body == self.content, "the file differs"


class Backlog:
    """Single orders that the shop took while the centre was stopped. They flow as soon as the shop restarts."""

    direction = "up"
    useful_bytes: int | None = None

    def __init__(self, fleet: Fleet, goodput: dict[str, float], seconds: float) -> None:
        self.fleet = fleet
        # A commit adds about 200 bytes on the link.
        self.count = int(goodput[self.direction] * seconds / (ORDER_BYTES + 200))
        fleet.centre.stop()
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(self._write, range(self.count)))
        self._write("last")
        for server in fleet.shop:
            server.stop()
        fleet.start(CENTRE)

    def _write(self, key: object) -> None:
        response = self.fleet.gateway.admin("PUT", f"/v1/records/backlog/{key}", os.urandom(ORDER_BYTES).hex())
        assert response.status < 300, response.body

    def start(self) -> None:
        self.fleet.start(*SHOP)

    def is_complete(self) -> bool:
        return self.fleet.centre.admin("GET", "/v1/records/backlog/last?site=shop").status == 200

    def verify(self) -> None:
        def has_all() -> bool:
            # The first count is refused until its index is built.
            response = self.fleet.centre.admin("GET", "/v1/records/backlog?site=shop&total=true&limit=1")
            return response.status == 200 and response.json()["total"] == self.count + 1

        eventually(has_all, f"all {self.count + 1} orders at the centre")


def share_line(kinds: Sequence[type[Transfer]], rates: Rates, seconds: float, has_rival: bool = False) -> Figures:
    """Measures until the first transfer is complete, or for a third longer than it would take on a free line."""
    network = Network(rates)
    terminal, meter = CardTerminal(network), LinkMeter()
    with sampled(terminal.echo, 0.05) as idle:
        time.sleep(1)
    goodput = {
        "down": free_goodput(network, CENTRE, TERMINAL, rates.down_kbit),
        "up": free_goodput(network, TERMINAL, CENTRE, rates.up_kbit),
    }
    with Bed() as bed:
        fleet = Fleet(bed, network)
        transfers = [kind(fleet, goodput, seconds) for kind in kinds]
        numbers = itertools.count()

        def order() -> bool:
            number = next(numbers)
            path = f"/v1/records/orders/{number}?ack=central&wait=30s"
            return fleet.shop[number % 2].admin("PUT", path, {"sku": "soup", "quantity": 1}).status in (200, 201)

        rival = PlainCopy(network, CENTRE, TERMINAL) if has_rival else None
        if rival:
            # The release meets a queue that is already long, and so cannot learn the empty line's delay from it.
            time.sleep(5)
        for transfer in transfers:
            transfer.start()
        before, start = meter.read(), time.monotonic()
        with sampled(order, ORDER_INTERVAL) as orders, sampled(terminal.echo, ECHO_INTERVAL) as echoes:
            metered = start
            while time.monotonic() - start < seconds * 4 / 3 and not any(each.is_complete() for each in transfers):
                time.sleep(0.25)
                if time.monotonic() - metered > METER_INTERVAL:
                    meter.read()
                    metered = time.monotonic()
            during, end = meter.read(), time.monotonic()
        figures: Figures = {"added_delay_ms": milliseconds(median(echoes) - median(idle))}
        if rival:
            figures["rival_share"] = round(rival.rate(start, end) / goodput["down"], 3)
            rival.stop()
        meter.read()
        network.lift_limits()
        for transfer in transfers:
            require(transfer.is_complete, f"the {type(transfer).__name__.lower()}")
            transfer.verify()
        after = meter.read()
    for transfer in transfers:
        way = transfer.direction
        useful = min(1, transfer.useful_bytes / (after[way] - before[way])) if transfer.useful_bytes else 1
        figures[f"{way}_share"] = round(useful * (during[way] - before[way]) / (end - start) / goodput[way], 3)
        figures[f"free_{way}_bytes_per_s"] = round(goodput[way])
    return figures | {"seconds": round(end - start, 1), "echoes": summary(echoes), "orders": summary(orders)}
