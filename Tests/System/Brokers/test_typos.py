# SPDX-License-Identifier: Apache-2.0
"""Misspelt settings are refused or reported, and delete no records."""

import unittest

import psycopg
from harness import ExitCode, eventually
from harness.brokers import Postgres

from . import suite


class TypoTests(suite.Fixture, unittest.TestCase):
    @classmethod
    def start_target(cls):
        cls.server = Postgres(cls.sandbox)
        cls.server.settings = {"wal_level": "logical", "fsync": "off"}
        cls.server.start()
        cls.addClassCleanup(cls.server.stop)

    def setUp(self):
        super().setUp()
        self.namespace(self.name, "register", "site")
        self.sql("CREATE TABLE $T (id int PRIMARY KEY, cents int, doc jsonb); ALTER TABLE $T REPLICA IDENTITY FULL")
        database = {"type": "postgres", "url": self.server.socket_url}
        self.source = database | {"table": self.name, "namespace": self.name, "key": "{json.id}"}
        self.sink = database | {"table": f"{self.name}_out", "namespaces": [self.name]}
        self.runner = self.bridge()
        eventually(self.drop_slots, "the removal of earlier tests' slots")

    def drop_slots(self):
        with psycopg.connect(self.server.socket_url, autocommit=True) as connection:
            connection.execute("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active")
            return not connection.execute("TABLE pg_replication_slots").fetchall()

    def sql(self, statement):
        with psycopg.connect(self.server.socket_url, autocommit=True) as connection:
            connection.execute(statement.replace("$T", self.name))

    def configure(self, kind, **settings):
        self.runner.settings[f"{kind}s"]["it"] = getattr(self, kind) | settings
        return self.runner

    def restart(self, kind, state="running", **settings):
        if self.runner.logs:
            self.runner.stop()
        self.configure(kind, **settings).start()
        self.runner.wait_for(state, "it")

    def await_warning(self, text, state="running"):
        """None waits for a status without warnings."""

        def is_shown():
            status = self.status("it")
            is_current = str(self.runner.process.pid) in status.get("process", "") and status["state"] == state
            return is_current and (text in str(status.get("warnings")) if text else not status.get("warnings"))

        eventually(is_shown, f"the warning {text}")

    def keys(self):
        return [key for key, _ in self.records(self.name, self.first)]

    def test_check_refuses_what_no_row_can_have(self):
        for settings, message in (
            ({"filter": {"cents": {"gt": 0}}}, "'gt' under 'cents' is not an operator"),
            ({"filter": {"$or": [{"doc": {"$not": {">": 0}}}]}}, "'>' under 'doc' is not an operator"),
            ({"delete_when": {"not": {"cents": 0}}}, "'cents' under 'not' is not an operator"),
            ({"filter": {"cnets": 0}}, "no column 'cnets'"),
            ({"filter": {"cents.gt": 0}}, "has no field 'gt'"),
            ({"key": "{json.id.x}"}, "has no field 'x'"),
            ({"value": "dco"}, "no column 'dco'"),
            ({"value": "doc", "columns": ["id"]}, "must include 'doc'"),
        ):
            with self.subTest(settings):
                result = self.configure("source", **settings).check()
                self.assertNotEqual(result.returncode, ExitCode.SUCCESS)
                self.assertIn(message, result.stdout + result.stderr)
        valid = {"doc.gt": 0, "doc.lines": {"$elemMatch": {"n": {"$gt": 0}}}, "$not": {"cents": 0}}
        self.assertEqual(self.configure("source", filter=valid, value="doc.a").check().returncode, ExitCode.SUCCESS)

    def test_a_mapping_that_excludes_every_row_keeps_the_mirror(self):
        self.sql("INSERT INTO $T VALUES (1, 100), (2, 200)")
        self.restart("source", filter={"cents": "100"})
        self.await_warning("excluded every row")
        self.restart("source")
        eventually(lambda: self.keys() == ["1", "2"], "the mirror")
        for typo in (
            {"filter": {"cents": "100"}},
            {"delete_when": {"doc.activ": {"$exists": False}}},
            {"key": "{json.id}/{json.doc.sku}"},
        ):
            self.restart("source", "retrying", **typo)
            self.await_warning("the old records are kept", "retrying")
            self.assertEqual(self.keys(), ["1", "2"])
        self.restart("source", filter={"cents": 100})
        eventually(lambda: self.keys() == ["1"], "the corrected filter")
        self.restart("source", filter={"cents": 0}, allow_no_match=True)
        eventually(lambda: self.keys() == [], "the intended removal")
        self.await_warning(None)

    def test_excluded_changes_are_a_warning_until_a_match(self):
        self.restart("source", filter={"cents": 1})
        eventually(lambda: "snapshot is complete" in self.runner.logs[-1].read_text(), "the snapshot")
        self.sql("INSERT INTO $T SELECT n, 2 FROM generate_series(1, 20) n")
        self.await_warning("excluded all 20")
        self.sql("UPDATE $T SET cents = 1 WHERE id = 1")
        self.await_warning(None)

    def test_a_field_that_no_value_has_is_a_warning(self):
        columns = {"cents": {"field": "price.cnets", "type": "integer"}, "note": "text"}
        columns["coupon"] = {"type": "text", "optional": True}
        warning = "has the field 'price.cnets' of the column 'cents';"
        self.assertNotIn("warning", self.configure("sink", columns=columns).check().stdout)
        self.restart("sink", columns=columns)
        self.put(self.name, "soup", {"price": {"cents": 450}, "note": None})
        self.await_warning(warning)
        self.assertIn(warning, self.runner.check().stdout)
        self.restart("sink", columns=columns)
        self.await_warning(warning)
        self.put(self.name, "tea", {"price": {"cnets": 1}})
        self.await_warning(None)

    def test_unknown_or_omitted_sites_and_a_constant_key_get_warnings(self):
        """This comes last, because the other tests name no site, which needs a mesh without shops."""
        # A centre with records of its own may be a shop, so it is not refused.
        self.first.http("PUT", f"/v1/records/{self.name}/own?site=hq", 1)
        shop = self.mesh.join("shop", "s1")
        shop.start("--mesh-seeds", self.first.address)
        self.addCleanup(shop.stop)
        eventually(lambda: b'"s1"' in self.first.http("GET", "/v1/sites").body, "the shop")
        eventually(lambda: "Mesh-Warning" in self.first.http("GET", f"/v1/records/{self.name}").headers, "its site")
        self.restart("source")
        for key in "123":
            self.sql(f"INSERT INTO $T VALUES ({key})")
            eventually(lambda key=key: key in self.keys(), "the row")
        self.runner.stop()
        self.assertEqual(self.runner.logs[-1].read_text().count("no site was given"), 1)
        self.assertNotIn("warning", self.configure("source", site="s1").check().stdout)
        self.runner.settings["sinks"]["out"] = self.sink | {"sites": ["hq", "s1", "s2"]}
        result = self.configure("source", site="sl").check()
        self.assertEqual(result.returncode, ExitCode.SUCCESS)
        self.assertIn("warning source it: the server knows no site 'sl'\n", result.stdout)
        self.assertIn("warning sink out: the server knows no site 's2'\n", result.stdout)
        self.source = {"type": "mqtt", "url": "mqtt://127.0.0.1:1", "topic": "#", "namespace": self.name}
        report = self.configure("source", key="json.id").check().stdout
        self.assertIn("warning source it: every message has the key 'json.id'", report)
