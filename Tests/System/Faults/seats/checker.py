# SPDX-License-Identifier: Apache-2.0
"""Judges one server's tickets and counters against what the tills were told. It does no I/O."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

Outcome = Literal["sold", "refused", "unknown"]


@dataclass(frozen=True)
class Sale:
    name: str
    seat: str
    outcome: Outcome


def check(sales: Sequence[Sale], tickets: Sequence[tuple[str, str]], counters: Mapping[str, int]) -> Iterator[str]:
    """A ticket is the name of a sale and its seat."""
    stored, by_seat = set(tickets), Counter(seat for _, seat in tickets)
    for sale in sales:
        has_ticket = (sale.name, sale.seat) in stored
        if sale.outcome == "unknown":
            yield f"the outcome of {sale.name} is still unknown"
        elif has_ticket != (sale.outcome == "sold"):
            yield f"{sale.name} was {sale.outcome}, but has {'a' if has_ticket else 'no'} ticket"
    for seat in sorted({sale.seat for sale in sales} | by_seat.keys()):
        if by_seat[seat] != 1 or counters.get(seat) != 0:
            yield f"seat {seat} has {by_seat[seat]} tickets, and its counter is {counters.get(seat)}"
