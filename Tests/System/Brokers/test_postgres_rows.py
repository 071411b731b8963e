# SPDX-License-Identifier: Apache-2.0
"""A row that the PostgreSQL source cannot write stops only itself."""

import contextlib
import select
import signal
import socket
import socketserver
import threading
import unittest

import psycopg
import pytest
from harness import ExitCode, Sandbox, eventually
from harness.brokers import Certificates
from partitions.checker import slot
from partitions.fleet import Fleet

from .postgres_source import LARGE, OVER_TWO_BATCHES, SourceFixture

INTEGER_CENTS = {"properties": {"cents": {"type": "integer"}}}


class Renamer(socketserver.BaseRequestHandler):
    """Relays to `server.target`, and replaces `server.old` by `server.new` in requests."""

    def handle(self):
        with contextlib.suppress(OSError), socket.create_connection(self.server.target) as upstream:
            while data := (sender := select.select([self.request, upstream], [], [])[0][0]).recv(1 << 20):
                if sender is upstream:
                    self.request.sendall(data)
                else:
                    upstream.sendall(data.replace(self.server.old, self.server.new))


class RowFixture(SourceFixture):
    def warnings(self):
        return self.status("in").get("warnings") or {}


class BadRows(RowFixture, unittest.TestCase):
    def test_each_bad_row_has_one_letter_until_it_is_corrected_or_deleted(self):
        # Only the unselected primary key distinguishes the rows that lack an id.
        self.sql("CREATE TABLE items (n int PRIMARY KEY, id int UNIQUE, cents int, notes text)")
        self.sql("ALTER TABLE items REPLICA IDENTITY FULL")
        rows = """
            INSERT INTO items SELECT n, CASE WHEN n % 100 >= 15 THEN n END,
              CASE WHEN n % 100 NOT BETWEEN 15 AND 29 THEN 1 END, CASE WHEN n % 100 = 30 THEN repeat('x', 70000) END
            FROM generate_series({0}, {0} + 39) n"""
        good = "SELECT id, cents, notes FROM items WHERE id + cents IS NOT NULL AND notes IS NULL"
        self.sql(rows.format(0))
        self.configure(columns=["id", "cents", "notes"])
        self.first.admin("PUT", f"/v1/schemas/{self.name}", INTEGER_CENTS)
        self.runner.start()
        self.await_snapshots(1)
        self.sql(rows.format(100))
        self.assert_mirrors(good)
        ids = {letter["id"] for letter in self.dead_letters("in", 62)}
        self.kill()
        self.runner.start()
        self.sql("UPDATE items SET cents = cents + 1; DELETE FROM items WHERE n IN (0, 15, 130)")
        self.assert_mirrors(good)
        self.assertLess({letter["id"] for letter in self.dead_letters("in", 59)}, ids)
        self.sql("UPDATE items SET id = n, cents = 3, notes = NULL WHERE n <> 1")
        self.assert_mirrors(good)
        self.dead_letters("in", 1)
        self.assert_streamed()
        self.sql("TRUNCATE items")
        self.dead_letters("in", 0)

    @pytest.mark.release
    def test_a_row_that_exceeds_a_letter_needs_no_operator(self):
        self.create(2, ", notes text")
        self.sql("UPDATE items SET notes = repeat('x', 9 << 20) WHERE id = 1; CLUSTER items USING items_pkey")
        self.follow()
        self.assert_mirrors("SELECT * FROM items WHERE id = 2")
        [letter] = self.dead_letters("in", 1)
        self.assertIn("select fewer columns", letter["reason"])
        self.assertEqual(letter["parts"], 3)

    def test_a_letter_for_a_misspelt_namespace_clears(self):
        self.create(2, f", target text DEFAULT '{self.name}'")
        self.sql("ALTER TABLE items REPLICA IDENTITY FULL; UPDATE items SET target = 'misspelt' WHERE id = 1")
        self.follow(namespace="{json.target}")
        self.dead_letters("in", 1)
        self.sql("UPDATE items SET target = DEFAULT")
        self.dead_letters("in", 0)
        self.assertEqual([key for key, _ in self.records(self.name, self.first)], ["1", "2"])

    def test_rows_wait_for_a_token_that_may_write_them(self):
        def use_token(secret):
            file.write_text(secret)
            self.first.ctl("bridge", "reload", self.name)

        self.create(30)
        self.follow()
        file = self.sandbox.path / f"{self.name}.token"
        original = file.read_text()
        eventually(lambda: self.status("in"), "the status")
        grants = {"name": "reader", "allow": ["*:r", "meshbridge:w", "_mesh:r"]}
        use_token(self.first.admin("POST", "/v1/tokens", grants).json()["secret"])
        self.sql("UPDATE items SET cents = 5")
        eventually(lambda: f"use a token with {self.name}:w" in self.log(), "the refusal")
        use_token(original)
        self.assert_mirrors()
        self.assertNotIn("dead letter", self.log())

    def test_rows_wait_for_a_server_that_has_yet_to_learn_of_their_namespace(self):
        relay = self.enterContext(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Renamer))
        relay.daemon_threads = True
        relay.target = ("127.0.0.1", self.first.http_port)
        relay.old = f'"namespace":"{self.name}"'.encode()
        relay.new = relay.old.replace(b'"t', b'"x')
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        self.addCleanup(relay.shutdown)
        self.create()
        self.configure()
        self.runner.settings["mesh"]["url"] = [f"http://127.0.0.1:{relay.server_address[1]}"]
        self.runner.start()
        eventually(lambda: f"'x{self.count}'" in self.log(), "the refusal")
        self.assertNotIn("dead letter", self.log())
        relay.new = relay.old
        self.assert_mirrors()

    @pytest.mark.release
    def test_a_snapshot_continues_although_refusing_a_batch_takes_over_a_minute(self):
        self.create(OVER_TWO_BATCHES)
        self.sql("UPDATE items SET cents = NULL WHERE id <= 2001; CLUSTER items USING items_pkey")
        self.configure()
        self.first.admin("PUT", f"/v1/schemas/{self.name}", INTEGER_CENTS)
        self.first.stop()
        self.first.start("--mesh-seeds", self.second.address, "--http-rate", "25")
        self.addCleanup(self.first.stop)
        del self.runner.settings["mesh"]["url"][1:]
        self.runner.start()
        eventually(lambda: "is complete" in self.log() or "will restart" in self.log(), "the snapshot's end", 400)
        self.assertNotIn("will restart", self.log())
        self.assertEqual(self.runner.metric("dead_letters", "in"), 2001)

    @pytest.mark.release
    def test_rows_beyond_the_limit_of_letters_are_reported_and_recovered(self):
        self.create(1)
        self.follow()
        self.first.admin("PUT", f"/v1/schemas/{self.name}", INTEGER_CENTS)
        self.sql("INSERT INTO items SELECT generate_series(2, 10101)")
        eventually(lambda: "letter_limit" in self.warnings(), "the warning", 300)
        self.sql("UPDATE items SET cents = 5 WHERE id = 1")
        self.assert_mirrors("SELECT * FROM items WHERE id = 1")
        self.assertEqual(self.runner.metric("dead_letters", "in"), 10000)
        self.kill()
        self.runner.start()
        self.first.admin("DELETE", f"/v1/schemas/{self.name}")
        self.sql("DELETE FROM items WHERE id <= 5001")
        self.await_snapshots(2)
        self.assert_mirrors()
        self.dead_letters("in", 0)
        eventually(lambda: "letter_limit" not in self.warnings(), "the end of the warning")

    def test_invalid_bytes_stop_only_a_row_that_would_send_them(self):
        self.sql("CREATE DATABASE legacy ENCODING 'SQL_ASCII' LOCALE 'C' TEMPLATE template0")
        self.connect = lambda: psycopg.connect(
            self.server.socket_url, dbname="legacy", autocommit=True, client_encoding="UTF8"
        )
        self.sql("CREATE TABLE items (id text PRIMARY KEY, notes text, unselected text, cents int DEFAULT 1)")
        # The source must query the large values after an update, in one case by an invalid key.
        rows = r"""
            INSERT INTO items VALUES ('good{0}', 'café', E'caf\xe9'), ('value{0}', {1} || E'\xe9', ''),
              (E'key\xe9''{0}', {1}, '')"""
        query = "SELECT id, notes, cents FROM items"
        self.sql(rows.format(1, LARGE.format(300)))
        url = f"postgresql://localhost:{self.server.port}/legacy"
        self.follow(url=url, schema="public", columns=["id", "notes", "cents"])
        self.sql(rows.format(2, LARGE.format(300)))
        self.sql("UPDATE items SET cents = 2")
        self.assert_mirrors(f"{query} WHERE id LIKE 'good%'")
        reasons = {letter["reason"] for letter in self.dead_letters("in", 4)}
        self.assertEqual(reasons, {"the row has text that is not valid UTF-8"})
        self.sql(r"UPDATE items SET id = replace(id, E'\xe9', 'é'), notes = 'é'")
        self.assert_mirrors(query)
        self.dead_letters("in", 0)
        self.assert_streamed()


class DeadShard(RowFixture, unittest.TestCase):
    """The centre has two shards, and the table has rows for a site of each."""

    LIVE, DEAD = (next(f"s{n}" for n in range(50) if slot(f"s{n}") >> 15 == half) for half in (0, 1))

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.tls = Certificates(cls.sandbox)
        fleet = Fleet(cls.sandbox)
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")
        cls.mesh = fleet.mesh
        cls.first, cls.second = cls.servers = list(fleet.centres.values())
        cls.namespace("meshbridge", "register", "site")
        cls.start_target()
        cls.count = 0

    def setUp(self):
        super().setUp()
        self.sql("CREATE TABLE items (shop text, id int, cents int, PRIMARY KEY (shop, id))")
        self.insert(1, 20)
        self.follow(audience="site", site="{json.shop}")

    def insert(self, first, last, before=""):
        shops = f"unnest(ARRAY['{self.DEAD}', '{self.LIVE}']) shop"
        self.sql(f"{before} INSERT INTO items SELECT shop, n, 1 FROM {shops}, generate_series({first}, {last}) n")

    def assert_site_mirrors(self, site):
        self.assert_mirrors(f"SELECT * FROM items WHERE shop = '{site}'", f"?site={site}")

    def assert_catches_up(self, snapshots):
        self.await_snapshots(snapshots)
        self.assert_site_mirrors(self.DEAD)
        eventually(lambda: "shard" not in self.warnings(), "the end of the warning")
        self.assertNotIn("dead letter", self.log())

    def test_its_sites_catch_up_although_the_bridge_was_killed(self):
        self.second.stop(signal.SIGKILL)
        for statement in ("DELETE FROM items WHERE id < 5", "UPDATE items SET cents = 2"):
            self.sql(statement)
            self.assert_site_mirrors(self.LIVE)
        eventually(lambda: "partition p2" in self.warnings().get("shard", ""), "the report")
        self.assert_streamed()
        self.kill()
        self.start_meshd(self.second)
        self.runner.start()
        self.assert_catches_up(2)

    def test_an_erasure_says_that_it_cannot_reach_the_letters(self):
        self.sql("INSERT INTO items VALUES ('no site', 1, 1)")
        self.dead_letters("in", 1)
        self.kill()
        # The first shard serves the feed of the centre's own site, which has the letters.
        self.first.stop(signal.SIGKILL)
        eventually(lambda: self.second.http("GET", f"/v1/records/{self.name}?site={self.LIVE}").status == 503, "p1")
        erase = ["erase", self.name, "1", "--dry-run"]
        self.assertIn("repeat this later for the letters", self.second.ctl(*erase, f"--site={self.DEAD}").stderr)
        refusal = self.second.ctl(*erase, "--site=hq", check=False)
        self.assertEqual(refusal.returncode, ExitCode.ERROR)
        self.assertRegex(refusal.stderr, "partition p1 .* Nothing was erased")

    def test_a_snapshot_completes_without_it(self):
        self.second.stop(signal.SIGKILL)
        self.insert(10, 30, before="TRUNCATE items;")
        self.await_snapshots(2)
        self.assert_site_mirrors(self.LIVE)
        self.start_meshd(self.second)
        self.assert_catches_up(3)

    @pytest.mark.release
    def test_a_frozen_shard_misses_more_rows_than_there_can_be_letters(self):
        self.second.process.send_signal(signal.SIGSTOP)
        try:
            self.insert(21, 11000)
            eventually(lambda: "partition p2" in self.log(), "the report", 180)
            self.assert_site_mirrors(self.LIVE)
        finally:
            self.second.process.send_signal(signal.SIGCONT)
        self.assert_catches_up(2)
