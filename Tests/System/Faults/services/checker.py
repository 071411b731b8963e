# SPDX-License-Identifier: Apache-2.0
"""Judges a run from the orders, the printed tickets and the centre's sales. It shares no code with the product."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

REPLACEMENT_SECONDS_MAX = 5


@dataclass(frozen=True)
class Print:
    order: str
    is_flagged: bool
    at: float = 0
    host: str = ""


def check(
    orders: Mapping[str, int], prints: Sequence[Print], sales: Sequence[tuple[str, int]], total: int
) -> Iterator[str]:
    """`orders` has the price of each confirmed order, `sales` the centre's entries, and `total` its SQL sum."""
    counted = Counter(order for order, _ in sales)
    printed = {one.order for one in prints}
    unflagged = Counter(one.order for one in prints if not one.is_flagged)
    for order in orders:
        if counted[order] == 0:
            yield f"lost: {order} has no sale"
        if counted[order] > 1:
            yield f"doubled: {order} has {counted[order]} sales"
        if order not in printed:
            yield f"unprinted: {order}"
        if unflagged[order] > 1:
            yield f"unflagged: {order} was printed as new {unflagged[order]} times"
    for order, cents in sales:
        if orders.get(order) != cents:
            yield f"phantom: nobody ordered {order} for {cents}"
    if total != sum(orders.values()):
        yield f"missummed: the centre reports {total} instead of {sum(orders.values())}"


def longest_silence(prints: Sequence[Print], start: float, end: float) -> float:
    """Orders arrive all the time, so a time without prints is a time without a working holder."""
    times = sorted([start, end, *(one.at for one in prints if start < one.at < end)])
    return max(later - earlier for earlier, later in pairwise(times))


def check_replacements(replacements: Sequence[tuple[str, float]]) -> Iterator[str]:
    for fault, seconds in replacements:
        if seconds > REPLACEMENT_SECONDS_MAX:
            yield f"slow: the service stood still for {seconds:.1f} s after {fault}"
