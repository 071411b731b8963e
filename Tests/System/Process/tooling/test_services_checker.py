# SPDX-License-Identifier: Apache-2.0
"""The checker of `cluster/chaos --services` reports each way in which a service can go wrong."""

import pytest
from services.checker import Print, check, check_replacements, longest_silence

NEW, COPY, SALE = Print("a", is_flagged=False), Print("a", is_flagged=True), ("a", 450)


@pytest.mark.parametrize(
    ("prints", "sales", "total", "kinds"),
    [
        ([NEW, COPY], [SALE], 450, []),
        ([COPY], [SALE], 450, []),
        ([NEW], [], 0, ["lost", "missummed"]),
        ([NEW], [SALE, SALE], 450, ["doubled"]),
        ([NEW], [SALE], 900, ["missummed"]),
        ([NEW], [SALE, ("b", 0)], 450, ["phantom"]),
        ([], [SALE], 450, ["unprinted"]),
        ([NEW, COPY, NEW], [SALE], 450, ["unflagged"]),
    ],
)
def test_each_violation_is_named(prints, sales, total, kinds):
    assert [one.partition(":")[0] for one in check({"a": 450}, prints, sales, total)] == kinds


def test_a_last_print_of_the_old_holder_does_not_hide_a_slow_replacement():
    seconds = longest_silence([Print("a", False, at) for at in (1, 10.5, 16, 17)], start=10, end=18)
    assert list(check_replacements([("pause", seconds), ("kill", 5)])) == [
        "slow: the service stood still for 5.5 s after pause"
    ]
