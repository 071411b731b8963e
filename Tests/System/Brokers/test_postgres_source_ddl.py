# SPDX-License-Identifier: Apache-2.0
"""Which changes to a table's definition cost the PostgreSQL source a snapshot."""

import json
import unittest

import pytest
from harness import ExitCode, eventually

from .postgres_source import LARGE, SourceFixture


def partition(number):
    return f"CREATE TABLE part{number} PARTITION OF items {bounds(number)};"


def attach(number):
    return f"ALTER TABLE items ATTACH PARTITION part{number} {bounds(number)};"


def bounds(number):
    return f"FOR VALUES FROM ({number * 10}) TO ({number * 10 + 10})"


class TableTests(SourceFixture, unittest.TestCase):
    def create_partitioned(self, more=""):
        self.sql(f"CREATE TABLE items (id int PRIMARY KEY, cents int {more}) PARTITION BY RANGE (id)")
        self.sql(partition(0) + "INSERT INTO items VALUES (1, 100)")

    def change_while_down(self, *transactions):
        self.kill()
        for transaction in transactions:
            self.sql(transaction)
        self.runner.start()
        self.assert_mirrors()

    def test_new_partitions_need_a_snapshot_only_if_they_bring_rows(self):
        self.create_partitioned()
        self.follow()
        self.sql(partition(1) + "INSERT INTO items VALUES (10, 1)")
        self.assert_mirrors()
        self.change_while_down(
            f"CREATE TABLE part2 PARTITION OF items {bounds(2)} PARTITION BY RANGE (id)",
            "CREATE TABLE leaf PARTITION OF part2 DEFAULT",
            "CREATE TABLE part3 (LIKE items INCLUDING ALL);" + attach(3),  # This is what pg_partman does.
            "UPDATE items SET id = 20 WHERE id = 1",
        )
        self.sql("INSERT INTO items VALUES (30, 1)")
        self.assert_mirrors()
        self.assert_streamed()
        # The table returns to the partitions that it had during the snapshot.
        self.change_while_down("DROP TABLE part1, part2, part3")
        self.await_snapshots(2)
        self.sql("CREATE TABLE part4 (LIKE items); INSERT INTO part4 VALUES (40, 1);" + attach(4))
        self.assert_mirrors()

    @pytest.mark.release
    def test_rows_that_bypass_the_stream_cause_a_snapshot(self):
        self.create_partitioned()
        self.follow()
        histories = (
            ["ALTER TABLE items DETACH PARTITION part0", "DELETE FROM part0", "VACUUM part0", attach(0)],
            [partition(1) + "ALTER TABLE items DETACH PARTITION part1; INSERT INTO part1 VALUES (10);" + attach(1)],
            ["ALTER TABLE part1 SET UNLOGGED", "UPDATE items SET cents = 2", "ALTER TABLE part1 SET LOGGED"],
            [
                partition(2).replace("TABLE", "UNLOGGED TABLE"),
                "INSERT INTO items VALUES (20)",
                "ALTER TABLE part2 SET LOGGED",
            ],
            [
                "CREATE TABLE part3 (LIKE items) PARTITION BY RANGE (id)",
                "CREATE TABLE leaf PARTITION OF part3 DEFAULT; INSERT INTO leaf VALUES (30)",
                attach(3),
            ],
            ["ALTER TABLE items DETACH PARTITION part3 CONCURRENTLY"],
            [
                partition(4) + "INSERT INTO items VALUES (40)",
                "ALTER TABLE items DETACH PARTITION part4; DELETE FROM part4",
                "VACUUM part4",
                attach(4),
            ],
        )
        for count, transactions in enumerate(histories, 2):
            self.change_while_down(*transactions)
            self.await_snapshots(count)

    def test_a_rewrite_needs_a_snapshot_only_if_it_can_change_values(self):
        self.create()
        self.sql("CREATE TABLE other (id int PRIMARY KEY); CREATE PUBLICATION shared FOR TABLE items")
        self.follow(publication="shared")
        for statement in (
            "ALTER PUBLICATION shared ADD TABLE other; INSERT INTO other VALUES (9)",
            "VACUUM FULL items",
            "ALTER TABLE items ALTER cents SET DEFAULT 5",
            "CLUSTER items USING items_pkey",
            "ALTER PUBLICATION shared SET TABLE items",
        ):
            self.sql(statement)
            self.sql("UPDATE items SET cents = cents + 1")
            self.assert_mirrors()
        self.assert_streamed()
        self.sql("ALTER TABLE items ALTER cents TYPE int USING cents * 2")
        self.assert_mirrors()

    def test_a_filter_outside_the_key_works_with_the_default_identity_of_a_partition(self):
        self.create_partitioned(", notes text DEFAULT 'short'")
        self.sql("ALTER TABLE part0 REPLICA IDENTITY FULL")
        self.follow(filter={"cents": {"$gt": 0}, "notes": {"$gt": ""}})
        self.put(self.name, "19", {"own": 1})
        for statement in (
            partition(1) + f"INSERT INTO items SELECT generate_series(10, 14), 1, {LARGE.format(400)}",
            "INSERT INTO items VALUES (19, 0); UPDATE items SET cents = id % 2 * 5 WHERE id < 19",
            "UPDATE items SET id = 15 WHERE id = 11; DELETE FROM items WHERE id IN (12, 13)",
            "UPDATE items SET cents = 7 WHERE id = 10; UPDATE items SET id = 16, cents = 0 WHERE id = 15",
        ):
            self.sql(statement)
            self.assert_mirrors("SELECT * FROM items WHERE cents > 0", others={"19": {"own": 1}})
        self.assert_streamed()
        self.dead_letters("in", 0)

    def test_sources_that_share_keys_need_the_filter_in_the_identity(self):
        self.create_partitioned()
        self.configure(filter={"cents": 1}, key="a/{json.id}")
        other = self.source | {"filter": {"cents": 2}}
        self.runner.settings["sources"]["other"] = other
        self.assertIn("The replica identity lacks cents", self.runner.check().stdout)
        other["key"] = "b/{json.id}"
        self.assertEqual(self.runner.check().returncode, ExitCode.SUCCESS)
        other["key"] = "b/{json.cents}/{json.id}"
        self.sql("ALTER TABLE part0 REPLICA IDENTITY FULL")
        self.assertIn("stops the source until its replica identity has cents", self.runner.check().stdout)

    def test_an_inheriting_table_is_named_and_stays_writable(self):
        self.create()
        self.sql("CREATE TABLE kid () INHERITS (items); INSERT INTO kid VALUES (9, 1)")
        self.follow()
        warning = f"not mirrored with it: {self.name}.kid"
        eventually(lambda: warning in json.dumps(self.status("in")), "the warning")
        self.sql("UPDATE items SET cents = 5")
        self.assert_mirrors("SELECT * FROM ONLY items")
        self.assertIn(warning, self.runner.check().stdout)
        self.kill()
        self.sql("ALTER TABLE kid ADD PRIMARY KEY (id)")
        self.runner.settings["sources"]["kid"] = self.source | {"table": "kid"}
        self.runner.start()
        self.assert_mirrors()
        self.assertNotIn(warning, self.runner.check().stdout)
