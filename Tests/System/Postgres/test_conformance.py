# SPDX-License-Identifier: Apache-2.0
"""The Swift tests that take a kind of store, among them RecordStoreSuite, on a real database."""

import os
import unittest

from harness import BIN, Sandbox
from harness.pgcluster import Database, url_of

TESTS = os.environ.get("HOLDFAST_SWIFT_TESTS", BIN / "holdfastPackageTests.xctest")


class Conformance(unittest.TestCase):
    def test_the_suite_passes_on_postgresql(self):
        sandbox = self.enterContext(Sandbox())
        database = Database(sandbox)
        database.start()
        self.addCleanup(database.stop)
        database.configure("fsync", "off")
        selection = ["--testing-library", "swift-testing", "--filter", r"MeshRulesTests\..*\(kind:"]
        sandbox.env["HOLDFAST_TEST_POSTGRES"] = url_of(database)
        log = sandbox.path / "tests.log"
        status = sandbox.spawn(TESTS, *selection, log=log).wait(600)
        self.assertEqual(status, 0, "\n".join(line for line in log.read_text().splitlines() if line[:1] not in "◇✔"))
        self.assertGreater(int(database.sql("SELECT count(DISTINCT store) FROM holdfast.record")), 30)
