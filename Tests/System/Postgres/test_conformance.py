# SPDX-License-Identifier: Apache-2.0
"""The Swift tests that take a kind of store, among them RecordStoreSuite, on a real database."""

import unittest

from harness import SWIFT_TESTS, Sandbox
from harness.pgcluster import Database, url_of


class Conformance(unittest.TestCase):
    def test_the_suite_passes_on_postgresql(self):
        sandbox = self.enterContext(Sandbox())
        database = Database(sandbox)
        database.start()
        self.addCleanup(database.stop)
        database.configure("fsync", "off")
        selection = ["--testing-library", "swift-testing", "--filter", r"MeshRulesTests\..*\(kind:"]
        sandbox.env["HOLDFAST_TEST_POSTGRES"] = url_of(database)
        sandbox.env["HOLDFAST_SLOW_TESTS"] = "1"
        log = sandbox.path / "tests.log"
        status = sandbox.spawn(SWIFT_TESTS, *selection, log=log).wait()
        self.assertEqual(status, 0, "\n".join(line for line in log.read_text().splitlines() if line[:1] not in "◇✔"))
        self.assertGreater(int(database.sql("SELECT count(DISTINCT store) FROM holdfast.record")), 30)
