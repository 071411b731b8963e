# SPDX-License-Identifier: Apache-2.0
"""The PostgreSQL sink, read with psycopg."""

import json
import signal
import unittest

import psycopg
import suite
from harness import eventually
from harness.brokers import Postgres


class PostgresTests(suite.ExactlyOnceSuite, unittest.TestCase):
    @classmethod
    def start_target(cls):
        cls.server = Postgres(cls.sandbox, cls.tls)
        cls.server.start()
        cls.addClassCleanup(cls.server.stop)

    def sql(self, statement):
        with psycopg.connect(self.server.socket_url, autocommit=True) as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def sink(self, *namespaces):
        self.sql(f"CREATE SCHEMA {self.name}")
        url = f"postgresql://localhost:{self.server.port}/postgres"
        place = {"schema": self.name, "table": 'the "records"', "namespaces": namespaces}
        return {"type": "postgres", "url": url} | place | self.tls.settings

    @property
    def table(self):
        return f'{self.name}."the ""records"""'

    def events(self):
        try:
            rows = self.sql(f"SELECT id, namespace, key, value, raw, content_type FROM {self.table}")
        except psycopg.errors.UndefinedTable:
            return []
        return [
            suite.Event(id, namespace, key, value if raw is None else json.loads(raw) if "json" in type else raw)
            for id, namespace, key, value, raw, type in rows
        ]

    def refuse_large(self, sink):
        bridge = self.bridge(f"{self.name}-setup", sinks={"out": sink})
        bridge.start()
        bridge.wait_for("running", "out")
        bridge.stop()
        self.sql(f"ALTER TABLE {self.table} ADD CONSTRAINT small CHECK (length(value::text) < 1000)")
        return lambda: self.sql(f"ALTER TABLE {self.table} DROP CONSTRAINT small")

    def test_new_snapshot_repairs_the_table_and_keeps_log_entries(self):
        menu, orders = self.namespace(self.name, "register"), self.namespace(f"{self.name}-log", "log")
        self.put(menu, "soup", 1)
        self.put(menu, "stew", 2)
        self.put(orders, "order", 3)
        sink = self.sink(menu, orders)
        bridge = self.bridge(sinks={"out": sink})
        bridge.start()
        self.assert_becomes(self.state, {"soup": 1, "stew": 2, "order": 3})
        bridge.stop()
        self.sql(f"UPDATE {self.table} SET key = 'stray-' || key, value = '0' WHERE key <> 'soup'")
        sink["snapshot"] = "second"
        bridge.start()
        self.assert_becomes(self.state, {"soup": 1, "stew": 2, "order": 3, "stray-order": 0})
        bridge.stop()
        self.sql(f"DROP TABLE {self.table}")
        bridge.start()
        self.assert_becomes(self.state, {"soup": 1, "stew": 2, "order": 3})

    def test_standby_takes_over(self):
        orders = self.namespace(self.name, "log")
        sink = self.sink(orders)
        active, standby = (self.bridge(f"{self.name}-{name}", sinks={"out": sink}) for name in "ab")
        self.put(orders, "first", 1)
        active.start()
        self.assert_becomes(self.state, {"first": 1})
        standby.start()
        standby.wait_for("standby", "out")
        active.stop(signal.SIGKILL)
        self.put(orders, "second", 2)
        self.assert_becomes(self.state, {"first": 1, "second": 2})
        self.assert_becomes(lambda: standby.metric("events_total", "out"), 1)

    def test_site_filter_and_retraction_by_a_revocation(self):
        orders = self.namespace(self.name, "log", "site")
        till = self.mesh.join("till", site="shop")
        till.start("--mesh-seeds", self.first.address)
        self.addCleanup(till.stop, signal.SIGKILL)
        bridge = self.bridge(sinks={"out": self.sink(orders) | {"sites": ["shop"]}})
        bridge.start()
        self.put(orders, "of-hq", 0)
        eventually(lambda: till.http("PUT", f"/v1/records/{orders}/forged", 1).status == 201, "the till's write")
        self.assert_becomes(self.state, {"forged": 1})
        self.first.ctl(
            "revoke",
            "shop/till",
            "--since",
            "2020-01-01T00:00:00Z",
            "--erase",
            "--confirm=till",
            f"--keys={self.mesh.keys}",
        )
        self.assert_becomes(self.state, {})
