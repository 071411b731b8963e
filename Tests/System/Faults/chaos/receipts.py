# SPDX-License-Identifier: Apache-2.0
"""The rules for receipt numbers, which both checkers of cluster/chaos apply. They do no I/O."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

Number = tuple[str, int]


def numbers(document: Mapping[str, Any]) -> tuple[Number, ...]:
    """Read the series and numbers of a record, or of the response to a write."""
    return tuple((one["series"], one["number"]) for one in document.get("numbers", ()) if one)


def check_series(by_key: Mapping[str, Iterable[Number]]) -> Iterator[str]:
    """Each series must count from 1, with every number on exactly one key."""
    series: dict[str, dict[int, list[str]]] = defaultdict(lambda: defaultdict(list))
    for key, issued in by_key.items():
        for name, number in issued:
            series[name][number].append(key)
    for name, keys in series.items():
        if min(keys) < 1:
            yield f"{name} starts at {min(keys)}"
        for number in range(1, max(keys) + 1):
            if len(keys[number]) != 1:
                yield f"number {number} of {name} is on {' and '.join(keys[number]) or 'no key'}"
