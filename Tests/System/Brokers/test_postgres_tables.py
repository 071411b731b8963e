# SPDX-License-Identifier: Apache-2.0
"""The PostgreSQL sink's tables: typed columns, replacement, privileges and poolers."""

import re
import unittest
from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import psycopg
from harness import ExitCode, eventually
from harness.pgcluster import Database, PgBouncer, url_of

from . import suite
from .test_postgres import PostgresFixture

JSON = {"Content-Type": "application/json"}
# For each type: JSON that fits, what psycopg reads for it, and JSON that does not fit.
SAMPLES = {
    "text": ("12.50", "12.50", [r'"a\u0000"', "[1]"]),
    "boolean": ("false", False, ['"y"']),
    "smallint": ("-4.50e2", -450, ["32768"]),
    "integer": ('"450"', 450, ["4.5", "3000000000", '""']),
    "bigint": ("9223372036854775807", 2**63 - 1, ["9223372036854775808"]),
    "numeric": ("0.12345678901234567890123", Decimal("0.12345678901234567890123"), ['"NaN"', '"4,50"']),
    "numeric(4,2)": ("99.990", Decimal("99.99"), ["99.995", "100"]),
    "double precision": ("0.1", 0.1, ['"1e309"']),
    "date": ('"2024-02-29"', date(2024, 2, 29), ['"today"', '"01/02/2024"', '"2024-02-29T10:00:00Z"']),
    "timestamptz": (
        '"2026-03-01T12:00:00.000001+01:00"',
        datetime(2026, 3, 1, 11, 0, 0, 1, UTC),
        ['"2026-03-01T12:00:00"'],
    ),
    "uuid": (f'"{UUID(int=255)}"', UUID(int=255), ["255"]),
}
# Values at the edges of rounding. PostgreSQL decides what becomes of each.
EDGES = {
    "numeric(4,2)": ["3.3000000000000003", "4.505", "-4.505", "99.99499", "-99.995", "9.999", "1e-30", "99995e-3"],
    "numeric(2,2)": ["0", "0.994", "0.995", "0.0999", "1"],
    "numeric(1,0)": ["0.5", "9.49", "9.5"],
    "double precision": ["9007199254740993", "0.10000000000000001", "3e-324", "2e-324", "0e-400", "1.8e308"],
    "integer": ["4", "4.5"],
    "timestamptz": [
        "2026-03-01T12:00:00.1234567+01:00",
        "2026-03-01T12:00:00.0000005Z",
        "2026-12-31T23:59:59.999999999Z",
        *(f"2026-03-01T12:00:00.{'7' * digits}Z" for digits in (64, 200)),
    ],
}


class TableTests(PostgresFixture, unittest.TestCase):
    assert_becomes = suite.SinkSuite.assert_becomes

    @classmethod
    def start_target(cls):
        cls.server = Database(cls.sandbox, cls.tls)
        cls.server.start()
        cls.addClassCleanup(cls.server.stop)

    def refused_keys(self, count):
        return {letter["subject"].partition("/")[2] for letter in self.dead_letters("out", count)}

    def test_typed_columns_hold_values_or_refuse_them(self):
        orders = self.namespace(self.name, "log")
        columns, expected, misfits = {}, [], set()
        for number, (kind, (fitting, read, others)) in enumerate(SAMPLES.items()):
            columns[f"c{number}"] = {"field": f"a.f{number}", "type": kind}
            misfits |= {f"{number:02}-{index}" for index in range(len(others))}
            for index, text in enumerate([*others, fitting]):
                self.put(orders, f"{number:02}-{index}", f'{{"a":{{"f{number}":{text}}}}}'.encode(), JSON)
            expected.append(tuple(read if other == kind else None for other in SAMPLES))
        bridge = self.start_sinks(out=self.sink(orders) | {"columns": columns})
        self.assert_becomes(lambda: self.rows(", ".join(columns)), expected)
        self.assertEqual(self.refused_keys(len(misfits)), misfits)
        self.assertEqual(bridge.check().returncode, ExitCode.SUCCESS)

    def test_typed_columns_round_as_postgresql_does(self):
        orders = self.namespace(self.name, "log")
        columns, expected, misfits = {}, {}, set()
        for number, (kind, texts) in enumerate(EDGES.items()):
            columns[f"c{number}"] = kind
            for index, text in enumerate(texts):
                key = f"{number}-{index}"
                self.put(orders, key, {f"c{number}": text})
                try:
                    [(expected[key],)] = self.sql(f"SELECT '{text}'::{kind}::text")
                except psycopg.DataError:
                    misfits.add(key)
        self.start_sinks(out=self.sink(orders) | {"columns": columns})
        self.assert_becomes(lambda: dict(self.rows(f"key, concat({', '.join(columns)})")), expected)
        self.assertEqual(self.refused_keys(len(misfits)), misfits)
        # The bridge must refuse them itself, because PostgreSQL's error would stop the filling of a new column.
        for letter in self.dead_letters("out", len(misfits)):
            self.assertIn("does not fit", letter["reason"])

    def test_added_column_is_filled_from_the_stored_rows(self):
        orders = self.namespace(self.name, "log")
        for key, value in {"a": {"cents": 1}, "b": {"cents": 2, "raw": "\0"}, "c": {"cents": 4.5}}.items():
            self.put(orders, key, value)
        sink = self.sink(orders)
        bridge = self.start_sinks(out=sink)
        self.assert_becomes(lambda: len(self.rows("key")), 3)
        bridge.stop()
        self.sql(f"UPDATE {self.table} SET key = 'archived' WHERE key = 'a'")
        sink["columns"] = {"cents": "integer"}
        bridge.start()
        self.assert_becomes(lambda: self.rows("key, cents"), [("archived", 1), ("b", 2), ("c", None)])
        self.assertIn("does not fit integer", str(eventually(lambda: self.status("out").get("gap"), "the gap")))
        bridge.stop()
        sink["columns"] = {"cents": "numeric"}
        self.assertIn("is integer, not numeric", bridge.check().stdout)
        self.sql(f"ALTER TABLE {self.table} DROP cents")
        bridge.start()
        self.assert_becomes(lambda: self.rows("cents"), [(1,), (2,), (4.5,)])

    def test_failed_cast_in_a_constraint_is_a_dead_letter(self):
        orders = self.namespace(self.name, "log")
        self.start_sinks(out=self.sink(orders))
        self.sql(f"ALTER TABLE {self.table} ADD CHECK ((value->>'cents')::int > 0)")
        for key, cents in {"fraction": 4.5, "huge": 3_000_000_000, "good": 1}.items():
            self.put(orders, key, {"cents": cents})
        eventually(lambda: ("good",) in self.rows("key"), "the last row")
        self.assertEqual(self.rows("key"), [("good",)])
        self.assertEqual(self.refused_keys(2), {"fraction", "huge"})

    def test_idle_sinks_refill_the_table_that_they_share(self):
        orders, menu = self.namespace(self.name, "log"), self.namespace(f"{self.name}-menu", "register")
        self.put(orders, "order", 1)
        self.put(menu, "soup", 2)
        sink = self.sink(orders)
        bridge = self.start_sinks(orders=sink, menu=sink | {"namespaces": [menu]})

        def assert_filled():
            eventually(lambda: self.rows("key") == [("order",), ("soup",)], "the rows of both sinks")

        assert_filled()
        self.sql(f"DROP TABLE {self.table}")
        assert_filled()
        self.sql(f"""
            ALTER TABLE {self.table} RENAME TO earlier;
            CREATE TABLE {self.table} (LIKE {self.name}.earlier INCLUDING ALL)""")
        assert_filled()
        bridge.stop()
        # Release 0.2.0 kept no notes on its tables.
        self.sql(f"DELETE FROM {self.name}.meshbridge_progress WHERE sink LIKE '#%'; DROP TABLE {self.table}")
        bridge.start()
        assert_filled()
        self.sql(f"DROP TABLE {self.table}; CREATE TABLE {self.table} (LIKE {self.name}.earlier)")
        self.assertIn("needs the primary key", bridge.check().stdout)

    def test_truncation_is_a_gap_but_a_rewrite_is_not(self):
        orders = self.namespace(self.name, "log")
        bridge = self.start_sinks(out=self.sink(orders))
        for key, command, expected in [("a", "VACUUM FULL", "a"), ("b", "VACUUM FULL", "ab"), ("c", "TRUNCATE", "c")]:
            self.assertNotIn("was emptied", bridge.logs[-1].read_text())
            self.sql(f"{command} {self.table}")
            self.put(orders, key, 1)
            self.assert_becomes(lambda: self.rows("key"), list(zip(expected)))
        self.assertIn("was emptied", bridge.logs[-1].read_text())
        self.assertIn("was emptied", str(eventually(lambda: self.status("out").get("gap"), "the gap")))

    def test_restored_dump_repeats_nothing(self):
        orders = self.namespace(self.name, "log")
        self.put(orders, "first", 1)
        bridge = self.start_sinks(out=self.sink(orders))
        self.assert_becomes(lambda: self.rows("key"), [("first",)])
        bridge.stop()
        self.server.tool("pg_dump", "--format=custom", f"--schema={self.name}", "--file=dump", "postgres")
        self.server.tool("pg_restore", "--clean", "--dbname=postgres", "dump")
        self.put(orders, "second", 2)
        bridge.start()
        self.assert_becomes(lambda: self.rows("key"), [("first",), ("second",)])
        self.assert_becomes(lambda: bridge.metric("events_total", "out"), 1)

    def test_check_names_the_statements_that_a_start_needs(self):
        orders = self.namespace(self.name, "log")
        sink = self.sink(orders)
        self.deny(sink)
        bridge = self.bridge(sinks={"out": sink})

        def follow_advice(start):
            result = bridge.check()
            self.assertNotEqual(result.returncode, ExitCode.SUCCESS)
            self.assertIn(f"must run: {start}", result.stdout)
            self.sql(re.search("must run: (.*;)", result.stdout)[1])
            self.assertEqual(bridge.check().returncode, ExitCode.SUCCESS)

        follow_advice("GRANT USAGE")
        self.sql(f"REVOKE CREATE ON SCHEMA {self.name} FROM {self.name}")
        follow_advice("GRANT CREATE")
        self.sql(f"DROP SCHEMA {self.name}")  # This fails if a check has created anything.
        follow_advice("CREATE SCHEMA")
        bridge.start()
        bridge.wait_for("running", "out")
        bridge.stop()
        self.sql(f"REASSIGN OWNED BY {self.name} TO CURRENT_USER; GRANT USAGE ON SCHEMA {self.name} TO {self.name}")
        sink["columns"] = {"cents": "integer"}
        follow_advice("GRANT SELECT")
        self.put(orders, "order", {"cents": 450})
        bridge.start()
        self.assert_becomes(lambda: self.rows("cents"), [(450,)])

    def test_only_a_session_pooler_is_accepted(self):
        orders = self.namespace(self.name, "log")
        pooler = PgBouncer(self.server)
        pooler.start()
        self.addCleanup(pooler.stop)
        bridge = self.bridge(sinks={"out": {"type": "postgres", "url": url_of(pooler), "namespaces": [orders]}})
        for rotates in (1, 0):
            pooler.restart(f"server_round_robin = {rotates}")
            with psycopg.connect(url_of(pooler)) as one, psycopg.connect(url_of(pooler)) as other:
                for connection in (one, other):
                    connection.execute("SELECT 'a session each'")
            self.assertIn("transaction pooler", bridge.check().stdout)
        self.put(orders, "order", 1)
        bridge.start()
        eventually(lambda: "transaction pooler" in bridge.logs[-1].read_text(), "the refusal")
        pooler.restart("pool_mode = session", "default_pool_size = 2")
        self.assert_becomes(lambda: bridge.metric("events_total", "out"), 1)
        # The check's second connection now has to wait.
        self.assertEqual(bridge.check().returncode, ExitCode.SUCCESS)
