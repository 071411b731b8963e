# SPDX-License-Identifier: Apache-2.0
"""The PostgreSQL source behind PgBouncer."""

import contextlib
import unittest

import psycopg
from harness import ExitCode, eventually
from harness.pgcluster import PgBouncer

from . import test_postgres_source
from .postgres_source import SourceFixture

SESSION_STATE = """
    SELECT pg_backend_pid(), ARRAY(SELECT name || '=' || setting FROM pg_settings), pg_my_temp_schema(),
        (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid())"""


class PoolerFixture(SourceFixture):
    def start_pooler(self, user, *lines, is_newest=True):
        self.pooler = PgBouncer(self.server, name=f"{self.name}-pooler")
        self.pooler.is_newest = is_newest
        database = f"postgres = host={self.server.folder} port={self.server.port} user={user}"
        self.pooler.more = "\n".join([*lines, "[databases]", database])
        self.pooler.start()
        self.addCleanup(self.pooler.stop)

    @property
    def url(self):
        return f"postgresql://bridge@127.0.0.1:{self.pooler.port}/postgres?sslmode=disable&gssencmode=disable"

    def configure(self, **settings):
        """Without a URL, the source connects through a session pooler."""
        if "url" not in settings:
            self.start_pooler("bridge", "pool_mode = session", "default_pool_size = 10")
            settings["url"] = self.url
        super().configure(**settings)


class PoolerTests(PoolerFixture, unittest.TestCase):
    direct = test_postgres_source.PostgresSourceTests
    stall_snapshot = direct.stall_snapshot
    test_exact_values_in_session_mode = direct.test_values_are_exact_and_equal_in_snapshot_and_stream
    test_a_migration_in_session_mode = direct.test_an_interrupted_snapshot_leaves_no_stale_row_and_blocks_no_migration
    test_a_takeover_in_session_mode = direct.test_a_second_bridge_waits_and_takes_over
    del direct

    def sessions(self, count):
        """The state of each server session, as the application finds it. Open transactions take one each."""
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(psycopg.connect(self.url)) for _ in range(count)]
            return sorted(client.execute(SESSION_STATE).fetchone() for client in clients)

    def test_a_transaction_pooler_is_refused_without_a_trace(self):
        self.create_owner()
        self.start_pooler(self.name, "default_pool_size = 2", "server_round_robin = 0")
        self.configure(url=self.url)
        before = self.sessions(2)
        result = self.runner.check()
        self.assertEqual(self.sessions(2), before)
        self.assertRegex(result.stdout, "failed  source in: .* transaction pooler")
        self.runner.start()
        eventually(lambda: "transaction pooler" in self.log(), "the refusal")
        self.runner.stop()
        self.assertEqual(self.sessions(2), before)
        self.assertEqual(self.traces(), [])

    def test_a_session_pooler_passes_the_check_and_keeps_its_settings(self):
        self.create_owner()
        self.start_pooler(self.name, "pool_mode = session", "default_pool_size = 5")
        self.configure(url=self.url)
        before = [settings for _, settings, *_ in self.sessions(5)]
        result = self.runner.check()
        self.assertEqual(result.returncode, ExitCode.SUCCESS, result.stdout)
        self.assertEqual([settings for _, settings, *_ in self.sessions(5)], before)

    def test_the_check_names_a_pooler_that_is_too_old_for_replication(self):
        self.create()
        self.start_pooler("bridge", "pool_mode = session", "default_pool_size = 5", is_newest=False)
        self.configure(url=self.url)
        self.assertIn("through PgBouncer 1.23 or later", self.runner.check().stdout)
