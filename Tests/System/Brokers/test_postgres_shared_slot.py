# SPDX-License-Identifier: Apache-2.0
"""Two PostgreSQL sources on one slot. What happens to the table `extra` must not affect `items`."""

import json
import shutil
import signal
import unittest

import pytest
from harness import eventually

from .postgres_source import SourceFixture


class SharedSlotTests(SourceFixture, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.create()
        self.sql("CREATE TABLE extra (LIKE items INCLUDING ALL); INSERT INTO extra TABLE items")
        self.follow()
        # Another spelling of the URL must lead to the same slot.
        self.extra = self.source | {"table": "extra", "url": self.source["url"] + "?connect_timeout=20"}
        self.extra["namespace"] = self.namespace(f"{self.name}-extra", "register")

    def reload(self, **sources):
        count = self.log().count("reloaded")
        self.runner.settings["sources"] = {"in": self.source} | sources
        self.runner.file.write_text(json.dumps(self.runner.settings))
        self.runner.process.send_signal(signal.SIGHUP)
        eventually(lambda: self.log().count("reloaded") > count, "the reload")

    def add_extra(self):
        self.reload(extra=self.extra)
        self.await_snapshots(2)

    def assert_items_flow(self):
        self.sql("UPDATE items SET cents = cents + 1")
        self.assert_mirrors()

    def assert_extra_mirrors(self):
        def records():
            return {key: json.loads(text) for key, text in self.records(self.extra["namespace"])}

        rows = dict(self.sql("SELECT id::text, to_jsonb(extra) FROM extra"))
        eventually(lambda: records() == rows, "the records of extra")

    def assert_snapshots(self, items, extra):
        self.assertEqual([self.log().count(f" {name}: taking a snapshot") for name in ("in", "extra")], [items, extra])
        self.assertEqual(self.slot("count(*)"), 1)

    def test_a_snapshot_waits_only_for_the_writers_of_its_table(self):
        with self.connect() as connection, connection.transaction():
            connection.execute("UPDATE extra SET cents = 7")  # The table is not published yet.
            self.reload(extra=self.extra)
            eventually(lambda: "extra: retrying: the snapshot waits" in self.log(), "the snapshot to wait")
            self.sql("TRUNCATE items; INSERT INTO items VALUES (5, 5)")
            self.await_snapshots(2)
            self.assert_items_flow()
        self.assert_extra_mirrors()
        self.assert_items_flow()
        self.assert_snapshots(items=2, extra=1)

    def test_wal_that_cannot_be_decoded_costs_only_its_table_a_snapshot(self):
        """Before PostgreSQL 18, a change that is older than a named publication fails the stream."""
        with self.connect() as connection, connection.transaction():
            connection.execute("UPDATE items SET cents = 7")
            self.add_extra()
            fails = connection.info.server_version < 180000
        self.sql("UPDATE extra SET cents = 8")
        self.assert_extra_mirrors()
        self.assert_mirrors()
        self.assert_snapshots(items=1, extra=2 if fails else 1)

    def test_the_slot_waits_for_a_source_that_cannot_connect_but_not_for_a_removed_one(self):
        self.add_extra()
        self.kill()
        self.sql("UPDATE extra SET cents = 7")
        self.runner.settings["sources"]["extra"] = self.extra | {"password_file": f"{self.name}.token"}
        self.runner.start()
        self.assert_items_flow()
        self.assert_items_flow()
        self.reload(extra=self.extra)
        self.assert_extra_mirrors()
        self.assert_snapshots(items=1, extra=1)
        self.reload()
        self.await_confirmation("UPDATE extra SET cents = 8; UPDATE items SET cents = 8")
        self.reload(extra=self.extra)
        self.assert_extra_mirrors()
        self.assert_snapshots(items=1, extra=2)

    def test_a_source_that_the_active_process_lacks_does_not_stand_by_silently(self):
        other = self.bridge(f"{self.name}-other", sources={"extra": self.extra})
        other.settings["name"] = self.name
        other.start()
        eventually(lambda: "give both the same sources" in other.logs[-1].read_text(), "the advice")
        self.assert_items_flow()

    def test_a_restore_to_a_time_before_a_snapshot_is_noticed(self):
        data, backup = self.server.folder / "data", self.server.folder / "backup"
        self.kill()
        self.server.stop(signal.SIGINT)
        shutil.copytree(data, backup)
        self.server.start()
        self.sql("INSERT INTO items VALUES (4, 1)")
        self.source["snapshot"] = "again"
        self.runner.start()
        self.await_snapshots(2)
        self.kill()
        self.server.stop()
        shutil.rmtree(data)
        backup.rename(data)
        self.server.start()
        self.sql("BEGIN; INSERT INTO extra SELECT max(id) + generate_series(1, 500) FROM extra; COMMIT;" * 40)
        self.runner.start()
        self.assert_mirrors()
        self.assertIn("the database was restored", self.log())

    @pytest.mark.release
    def test_a_paused_source_delays_neither_the_other_nor_a_shutdown(self):
        self.add_extra()
        self.pause("extra")
        eventually(lambda: "paused" in self.log(), "the pause")
        self.sql("INSERT INTO extra SELECT generate_series(10, 2500), 1; DELETE FROM extra WHERE id > 20")
        self.assert_items_flow()
        self.server.stop(signal.SIGINT)
        self.server.start()
        self.assert_items_flow()
        self.first.ctl("bridge", "resume", f"{self.name}/extra")
        self.assert_extra_mirrors()
        self.assert_snapshots(items=1, extra=1)

    @pytest.mark.release
    def test_a_dropped_publication_and_a_locked_table_spare_another_source(self):
        self.add_extra()
        with self.connect() as connection, connection.transaction():
            self.sql("UPDATE extra SET cents = 6")
            connection.execute("LOCK extra")
            self.assert_items_flow()
        self.sql(f"DROP PUBLICATION meshbridge_{self.name}_extra; UPDATE extra SET cents = 7")
        self.assert_items_flow()
        self.assert_extra_mirrors()
        self.assert_snapshots(items=1, extra=2)

    @pytest.mark.release
    def test_a_slot_whose_wal_is_missing_is_replaced(self):
        self.add_extra()
        self.kill()
        self.sql("UPDATE extra SET cents = 7")
        self.sql("SELECT pg_switch_wal(); CHECKPOINT")
        (self.server.folder / "data/pg_wal" / self.slot("pg_walfile_name(restart_lsn)")).unlink()
        self.runner.start()
        self.assert_extra_mirrors()
        self.await_confirmation("UPDATE items SET cents = 7; UPDATE extra SET cents = 8")
        self.assert_items_flow()
        self.assert_extra_mirrors()

    @pytest.mark.release
    def test_publications_that_clash_lose_no_change(self):
        self.sql(
            """CREATE PUBLICATION clash FOR TABLE extra WITH (publish_via_partition_root);
            CREATE TABLE parent (LIKE items INCLUDING ALL) PARTITION BY RANGE (id);
            ALTER TABLE parent ATTACH PARTITION items DEFAULT"""
        )
        self.extra["publication"] = "clash"
        self.add_extra()
        for cents, table in enumerate(("parent", "items (id)")):
            self.sql(f"ALTER PUBLICATION clash SET TABLE extra, {table}; UPDATE extra SET cents = {cents}")
            self.assert_extra_mirrors()
            self.assert_items_flow()
        self.assertIn("hides the changes of in", self.log())
        self.assert_snapshots(items=1, extra=1)

    @pytest.mark.release
    def test_a_commit_that_awaits_a_replica_is_not_lost_by_a_snapshot(self):
        self.addCleanup(self.set_parameter, "synchronous_standby_names")
        self.set_parameter("synchronous_standby_names", "absent")
        waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        self.sql("CHECKPOINT")  # The checkpointer applies the setting.
        with self.connect() as connection:
            connection.pgconn.send_query(b"UPDATE extra SET cents = 7")
            eventually(lambda: self.sql(f"SELECT 1 {waiting}"), "the commit to wait")
            self.reload(extra=self.extra)
            eventually(lambda: "extra: retrying: the snapshot waits" in self.log(), "the snapshot to wait")
            self.sql(f"SELECT pg_cancel_backend(pid) {waiting}")
            while connection.pgconn.get_result():
                pass
        self.assert_extra_mirrors()
