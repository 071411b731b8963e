# SPDX-License-Identifier: Apache-2.0
"""The shops' tills sell seats with a floor, and after each operation try to sell the latest ones again."""

import time
import uuid
from collections import Counter
from collections.abc import Mapping

from .checker import Violation
from .fleet import CONNECTION_ERRORS, Failure, Fleet
from .language import SERVERS, SHOPS
from .model import Disk, Expect
from .values import SEAT_NAMESPACE

SEATS = 64
RESALES = 3
SOLD, SOLD_OUT, UNKNOWN = 200, 409, 503


class BoxOffice:
    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        self._offered: Counter[str] = Counter()
        self._sold: dict[str, list[tuple[str, str]]] = {shop: [] for shop in SHOPS}
        """Each seat with an order of the same server and step. The model knows whether that has survived."""

    def open(self) -> None:
        for shop in SHOPS:
            self._insist("c1", shop, {f"seat-{number}": 1 for number in range(SEATS)})

    def sell(self, name: str, order: str) -> None:
        """The sale may fail, because the server that holds the seat's right can be offline."""
        shop = SERVERS[name]
        if shop in SHOPS:
            seat = f"seat-{self._offered[shop]}"
            self._offered[shop] += 1
            if self._change(name, shop, {seat: -1}, f"seat-{order}") == SOLD:
                self._sold[shop].append((seat, order))

    def resell(self, disk: Disk) -> None:
        model = self._fleet.model
        for seat, order in self._sold.get(disk.site, [])[-RESALES:]:
            is_taken = order in model.records and model.expect(disk, model.records[order]) is Expect.PRESENT
            if is_taken and self._change(disk.name, disk.site, {seat: -1}, uuid.uuid4().hex) == SOLD:
                raise Failure(Violation("oversold", f"{disk.name} sells {seat} again, which went with {order}"))

    def close(self) -> None:
        """In a shop whose servers all run, each must be able to sell."""
        if self._offered and not any(self._sold.values()):
            raise Failure(Violation("unavailable", "no till has sold a seat"))
        model = self._fleet.model
        for disk in model.online:
            if disk.site in SHOPS and all(other.online for other in model.members(disk.site)):
                self._insist(disk.name, disk.site, {f"last-{disk.name}": 8})
                self._insist(disk.name, disk.site, {f"last-{disk.name}": -1})

    def _insist(self, name: str, shop: str, amounts: Mapping[str, int]) -> None:
        request = uuid.uuid4().hex
        deadline = time.monotonic() + self._fleet.patience
        while (status := self._change(name, shop, amounts, request)) != SOLD:
            if time.monotonic() > deadline:
                raise Failure(Violation("unavailable", f"{name} answers {status} to the increments {amounts}"))
            time.sleep(0.2)

    def _change(self, name: str, shop: str, amounts: Mapping[str, int], request: str) -> int:
        writes = [
            {"op": "increment", "namespace": SEAT_NAMESPACE, "key": key, "by": by, "floor": 0}
            for key, by in amounts.items()
        ]
        server = self._fleet.nodes[name].active
        try:
            response = server.http("POST", f"/v1/batch?site={shop}", {"writes": writes}, {"Idempotency-Key": request})
        except CONNECTION_ERRORS:
            return UNKNOWN
        if response.status not in (SOLD, SOLD_OUT, UNKNOWN):
            raise Failure(Violation("refused", f"{name} answers {response.body!r} to the increments {amounts}"))
        return response.status
