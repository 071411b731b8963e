# SPDX-License-Identifier: Apache-2.0
"""The PostgreSQL connectors' sessions: which host they choose, their timeouts, and the loss of their lock."""

import unittest
from http import HTTPStatus

import pytest
from harness import eventually
from harness.brokers import CONDA_PREFIX, Postgres

from .postgres_source import OVER_TWO_BATCHES, SourceFixture


@pytest.mark.skipif(not CONDA_PREFIX.exists(), reason="needs micromamba")
class SessionTests(SourceFixture, unittest.TestCase):
    is_newest = True  # transaction_timeout needs PostgreSQL 17.

    def test_source_and_sink_pass_over_a_replica(self):
        self.create()
        replica = Postgres(self.sandbox, self.tls, "replica")
        replica.copy_from(self.server)
        replica.start()
        self.addCleanup(replica.stop)
        url = f"postgresql://localhost:{replica.port},localhost:{self.server.port}/postgres"
        self.configure(url=url)
        sink = {"type": "postgres", "url": url, "namespaces": self.name, "schema": self.name, "table": "copies"}
        copier = self.bridge(f"{self.name}-sink", sinks={"out": sink | self.tls.settings})
        self.runner.start()
        copier.start()
        self.assert_mirrors()
        copier.wait_for("running", "out")
        self.assert_becomes(lambda: self.sql("SELECT count(*) FROM copies"), [(3,)])

    @pytest.mark.release
    def test_snapshot_outlasts_the_databases_timeouts(self):
        self.create(OVER_TWO_BATCHES)
        names = ("statement", "lock", "transaction", "idle_in_transaction_session", "idle_session")
        options = "%20".join(f"-c{name}_timeout%3D1s" for name in names)
        self.configure(url=f"{self.server.socket_url}&options={options}", ack="site:2")
        with self.connect() as connection, connection.transaction():
            connection.execute("UPDATE items SET cents = 2 WHERE id = 3")
            self.runner.start()
            eventually(lambda: "waits for open transactions" in self.log(), "the snapshot to wait")
            self.second.stop()  # The first batch then stalls.
        copies = "SELECT 1 FROM pg_stat_activity WHERE query LIKE 'COPY%' AND xact_start < now() - interval '2s'"
        eventually(lambda: self.sql(copies), "a snapshot that is older than the timeouts")
        self.start_meshd(self.second)
        self.assert_mirrors()

    def test_source_with_a_superseded_token_gives_up_its_batch_and_reads_it_again(self):
        self.create()
        self.follow()
        self.put("meshbridge", f"fence/{self.name}/in", 2**62)
        self.sql("UPDATE items SET cents = 2")
        eventually(lambda: "higher fencing token" in self.log(), "the refusal")
        self.assert_mirrors()
        self.dead_letters("in", 0)

    def test_source_runs_unfenced_if_its_token_allows_only_older_prefixes(self):
        self.create()
        self.configure()
        self.use_unfenced_token()
        self.runner.start()
        self.assert_mirrors()
        self.assertIn("without a fencing token", self.log())

    def test_fencing_token_guards_a_patch_and_needs_access_to_its_record(self):
        path = f"/v1/records/{self.namespace(self.name, 'fields')}/soup"
        self.put("meshbridge", self.name, 7)
        narrow = self.first.admin("POST", "/v1/tokens", {"name": self.name, "allow": [f"{self.name}:w"]}).json()

        def patch(token, **more):
            headers = {"Content-Type": "application/merge-patch+json", "Mesh-Fencing-Token": token, **more}
            return self.first.http("PATCH", path, {"cents": 1}, headers).status

        record = f"meshbridge/{self.name}"
        cases = {
            "stale number": (f"{record}=6", HTTPStatus.CONFLICT),
            "current number": (f"{record}=7", HTTPStatus.OK),
            "number too large": (f"{record}={2**64}", HTTPStatus.BAD_REQUEST),
            "no number": (f"{record}=", HTTPStatus.BAD_REQUEST),
            "no record": ("7", HTTPStatus.BAD_REQUEST),
            "slash after the number": ("=7/", HTTPStatus.BAD_REQUEST),
            "no key": ("meshbridge/=7", HTTPStatus.BAD_REQUEST),
            "unknown namespace": ("missing/a=7", HTTPStatus.NOT_FOUND),
        }
        for case, (token, status) in cases.items():
            self.assertEqual(patch(token), status, case)
        self.assertEqual(patch(f"{record}=7", Authorization=f"Bearer {narrow['secret']}"), 403)
