# SPDX-License-Identifier: Apache-2.0
"""The checker of `cluster/chaos --seats` reports each way in which a show can go wrong."""

import unittest

from seats.checker import Sale, check


def verdict(outcomes, tickets, left=0):
    sales = [Sale(name, "A1", outcome) for name, outcome in zip("xy", outcomes.split(), strict=True)]
    return "; ".join(check(sales, [(name, "A1") for name in tickets], {"A1": left}))


class SeatsChecker(unittest.TestCase):
    def test_one_sale_and_one_refusal_pass(self):
        self.assertEqual(verdict("sold refused", "x"), "")

    def test_each_violation_is_named(self):
        self.assertIn("2 tickets", verdict("sold sold", "xy"))
        self.assertIn("y was refused, but has a ticket", verdict("refused refused", "y"))
        self.assertIn("y was sold, but has no ticket", verdict("sold sold", "x"))
        self.assertIn("0 tickets", verdict("refused refused", "", left=1))
        self.assertIn("counter is -1", verdict("sold refused", "x", left=-1))
        self.assertIn("still unknown", verdict("sold unknown", "x"))
