# SPDX-License-Identifier: Apache-2.0
"""Selects the tests that run against a second version of a target."""

import unittest

from . import suite


def select(tests, sensitive):
    """Return all tests with --long or -k, and otherwise those with the given names."""
    if suite.KILL_ROUNDS > 1 or unittest.defaultTestLoader.testNamePatterns:
        return tests
    by_name = {test.id().rpartition(".")[2]: test for group in tests for test in group}
    return unittest.TestSuite(by_name[name] for name in sensitive)
