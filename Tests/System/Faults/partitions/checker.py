# SPDX-License-Identifier: Apache-2.0
"""Judges a run from what clients did and saw. It computes each site's partition from the specification."""

import hashlib
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

# A site and a key.
Order = tuple[str, str]


def slot(site: str) -> int:
    return int.from_bytes(hashlib.blake2b(site.encode(), digest_size=32).digest()[:2], "big")


def slots(text: str) -> range:
    low, high = text.split("-")
    return range(int(low, 16), int(high, 16) + 1)


@dataclass(frozen=True)
class Observations:
    ranges: Mapping[str, str]
    """The range of each partition."""
    attempted: frozenset[Order]
    acknowledged: frozenset[Order]
    """The orders that the centre must hold."""
    held: Mapping[str, Counter[Order]]
    """The log entries on each partition."""
    links: Mapping[str, frozenset[str]]
    """The central sites that each running site is linked with."""
    streams: Mapping[str, Counter[Order]]
    """What each consumer of the whole fleet's feed received."""


def violations(seen: Observations) -> list[str]:
    """Return every broken promise; none if the run passed."""
    everywhere = sum(seen.held.values(), Counter[Order]())
    found = [*_coverage(seen), *_exactly_once(seen, "the centre", everywhere), *_shares(seen)]
    for name, stream in seen.streams.items():
        found += _exactly_once(seen, name, stream)
    return found if seen.acknowledged else [*found, "no order was acknowledged"]


def _coverage(seen: Observations) -> Iterator[str]:
    if sorted(number for text in seen.ranges.values() for number in slots(text)) != list(range(1 << 16)):
        yield f"the ranges {sorted(seen.ranges.values())} do not cover each slot once"


def _exactly_once(seen: Observations, where: str, counts: Counter[Order]) -> Iterator[str]:
    for what, orders in (
        ("lost", seen.acknowledged - counts.keys()),
        ("doubled", {order for order, count in counts.items() if count > 1}),
        ("invented", counts.keys() - seen.attempted),
    ):
        if orders:
            yield f"{where}: {len(orders)} orders {what}, such as {min(orders)}"


def _shares(seen: Observations) -> Iterator[str]:
    for partition, orders in seen.held.items():
        if foreign := {site for site, _ in orders if slot(site) not in slots(seen.ranges[partition])}:
            yield f"{partition} holds rows of {sorted(foreign)}, outside its range"
    for site, linked in seen.links.items():
        owners = {name for name, text in seen.ranges.items() if slot(site) in slots(text)}
        if linked != owners:
            yield f"{site} is linked with {sorted(linked)} instead of {sorted(owners)}"
