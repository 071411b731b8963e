# SPDX-License-Identifier: Apache-2.0
"""A new, restored or rebuilt server works while its peers hold more than it does."""

import json
import os
import shutil
import sqlite3
import time
import unittest
from contextlib import closing
from http import HTTPStatus

import pytest
from damage.trial import warnings
from harness import ExitCode, Mesh, Sandbox, eventually, free_port

pytestmark = pytest.mark.early

RECORDS = "/v1/records/"
GRACE_SECONDS = 10
# A counter cell lists its last 64 increments.
MANY = 66


def names(prefix, count):
    return [f"{prefix} {number}" for number in range(count)]


def lose(server, *statements):
    """Remove rows of a stopped server. The changed pages fail their checksums, so it rebuilds."""
    with closing(sqlite3.connect(server.data / "mesh.sqlite")) as database, database:
        for statement in statements:
            assert database.execute(statement).rowcount > 0, statement


class SiteTestCase(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.site = [self.mesh.join(name, "s1") for name in ("one", "two")]
        self.centre.start()
        for name, merge in [("orders", "log"), ("stock", "counter")]:
            self.mesh.namespace(self.centre, name, merge, audience="site", writers="site")
        self.start(*self.site)
        self.converge(self.centre, *self.site)
        # Of two servers that took the same increment, the one with the higher ID cancels its copy.
        self.low, self.high = sorted(self.site, key=self.node_id)
        self.high_id = self.node_id(self.high)

    def node_id(self, server):
        return server.admin("GET", "/v1/status").json()["id"]

    def start(self, *servers):
        for server in servers:
            peers = [other.address for other in (self.centre, *self.site) if other is not server]
            server.start("--mesh-seeds", ",".join(peers))

    def stop(self, *servers):
        for server in servers:
            server.stop()

    def converge(self, *servers):
        def digests(server):
            scopes = server.admin("GET", "/v1/digest").json()["digests"]
            prefixes = ("_mesh", "_tokens", "st", "or", "cards")
            return {s["scope"]: s["root"] for s in scopes if s["scope"].startswith(prefixes)}

        def agree():
            first, *others = map(digests, servers)
            is_waiting = any("waits for peers" in warnings(s) or list(s.data.glob("*-catching-up")) for s in servers)
            return first and all(other == first for other in others) and not is_waiting

        eventually(agree, "the servers to converge")

    def back_up(self, server):
        path = self.sandbox.path / f"{server.name}.tar"
        server.ctl("backup", path)
        return path

    def restore(self, server, backup):
        shutil.rmtree(server.data)
        server.ctl("restore", backup, "--data", server.data)


class Counters(SiteTestCase):
    def sell(self, server, keys, item="tea"):
        for key in keys:
            response = server.http("POST", f"{RECORDS}stock/{item}/increment", {"by": -1}, {"Idempotency-Key": key})
            self.assertEqual(response.status, 200, response.body)

    def sell_at_both(self, keys):
        """Leave duplicates that both cells list, and that the higher server has yet to cancel."""
        self.stop(self.centre, self.low)
        self.sell(self.high, keys)
        self.stop(self.high)
        self.start(self.low)
        self.sell(self.low, keys)
        self.start(self.high)
        self.expect(-len(keys))

    def expect(self, value):
        self.converge(*self.site)
        values = [server.http("GET", RECORDS + "stock/tea").json() for server in self.site]
        self.assertEqual(values, [{"value": value}] * 2)

    def cells(self, operator):
        authors = f"SELECT id FROM author WHERE lower(hex(node)) {operator} '{self.high_id}'"
        return f"DELETE FROM record WHERE key = 'tea' AND author IN ({authors})"

    def test_duplicates_count_once_after_their_receipts_and_the_other_cell_were_lost(self):
        self.sell_at_both(names("retried", 7))
        self.stop(*self.site)
        lose(self.high, "DELETE FROM idempotency", self.cells("!="))
        self.start(self.high)
        self.sell(self.high, names("refilling", MANY))
        self.start(self.low)
        self.expect(-7 - MANY)
        self.sell(self.high, ["refilled"])
        self.expect(-8 - MANY)
        self.assertRegex(self.high.admin("GET", "/metrics").body.decode(), r"retries_reconciled_total\S* 7\b")

    def test_a_duplicate_counts_once_after_both_servers_got_the_other_cell_from_the_centre(self):
        self.stop(self.centre, *self.site)
        for server in self.site:
            self.start(server)
            self.sell(server, ["retried", *names(server.name, MANY)])
            self.stop(server)
        self.start(self.centre)
        for server in (self.low, self.high, self.low):
            self.start(server)
            self.converge(self.centre, server)
            self.stop(server)
        self.start(*self.site)
        total = {"value": -1 - 2 * MANY}
        for server in self.site:
            eventually(lambda s=server: s.http("GET", RECORDS + "stock/tea").json() == total, "the correction")

    def test_a_restored_server_does_not_cancel_a_duplicate_again(self):
        self.sell_at_both(names("retried", 7))
        backup = self.back_up(self.high)
        self.sell(self.high, names("after the backup", MANY))
        self.expect(-7 - MANY)
        self.stop(*self.site)
        self.restore(self.high, backup)
        self.start(self.high)
        self.sell(self.high, ["restored"])
        self.start(self.low)
        self.expect(-8 - MANY)
        self.sell(self.high, ["caught up"])
        self.expect(-9 - MANY)

    def test_a_receipt_does_not_stand_for_a_lost_write(self):
        def order():
            return self.high.http("PUT", RECORDS + "orders/1", b"paid", {"Idempotency-Key": "order"}).status

        self.sell(self.high, ["replicated"])
        self.converge(self.centre, *self.site)
        self.stop(self.centre, self.low)
        self.sell(self.high, ["retried here", "retried there"])
        self.assertEqual(order(), 201)
        self.stop(self.high)
        lose(self.high, self.cells("="), "DELETE FROM record WHERE key = '1'")
        self.start(self.low)
        self.sell(self.low, ["retried there"])
        self.stop(self.low)
        self.start(self.centre, self.high)
        self.high.wait_for_log("writes_lost")
        self.start(self.low)
        self.expect(-2)
        self.sell(self.high, ["retried here"])
        self.expect(-3)
        self.assertEqual(order(), 201)
        self.assertEqual(self.high.http("GET", RECORDS + "orders/1").body, b"paid")

    def test_replicated_and_overwritten_writes_are_not_reported_as_lost(self):
        self.sell(self.high, names("before the restart", 5))
        self.stop(self.high)
        self.start(self.high)
        self.converge(self.centre, *self.site)
        self.sell(self.high, ["after the restart"])
        self.converge(self.centre, *self.site)
        self.stop(self.high)
        lose(self.high, self.cells("="))
        self.start(self.high)
        self.high.wait_for_log("database_rebuilt")
        self.expect(-6)
        self.assertNotIn("lost", warnings(self.high))


class Holes(SiteTestCase):
    def test_tombstones_are_purged_and_checkpoints_work_after_an_overwritten_record_was_lost(self):
        self.mesh.namespace(self.centre, "status", "register", audience="all", writers="central")
        for version in range(3):
            self.centre.http("PUT", RECORDS + "status/door", version)
            self.converge(self.centre, *self.site)
        for server in (self.high, self.centre):
            self.stop(server)
            lose(server, "DELETE FROM record WHERE key = 'door' AND sequence = 2")
            self.start(server)
            server.wait_for_log("database_rebuilt")
            eventually(lambda s=server: self.resumes(s), f"{server.name} to accept a checkpoint")
            self.converge(self.centre, *self.site)
        self.assertNotIn("lost", warnings(self.centre))

        def live_records():
            scopes = self.centre.admin("GET", "/v1/digest").json()["digests"]
            return next(s["records"] for s in scopes if s["scope"] == "status@all")

        self.centre.http("DELETE", RECORDS + "status/door")
        self.assertEqual(live_records(), 1)
        self.centre.ctl("namespace", "set", "status", "--retain=1s", "--yes", f"--keys={self.mesh.keys}")
        eventually(lambda: live_records() == 0, "the purge of the tombstone")

    def resumes(self, server):
        """Whether a feed that has read everything from another server can continue at this one."""
        path, headers = "/v1/changes?follow=false&namespace=status", {"Accept": "application/x-ndjson"}
        last = self.low.http("GET", path, headers=headers).body.splitlines()[-1]
        return server.http("GET", f"{path}&since={json.loads(last)['checkpoint']}", headers=headers).status == 200


class Exports(SiteTestCase):
    def test_an_export_of_all_sites_is_refused_although_no_record_is_left(self):
        self.stop(self.centre, self.low)
        self.assertEqual(self.high.http("PUT", RECORDS + "orders/lost", 1).status, 201)
        self.stop(self.high)
        lose(self.high, "DELETE FROM record WHERE key = 'lost'")
        self.start(self.high)
        # The refill has no time limit, and lasts until a peer returns.
        for command in ("export", "list"):
            result = self.high.ctl(command, "orders", "--site=*", check=False)
            self.assertNotEqual(result.returncode, ExitCode.SUCCESS)
            self.assertIn("orders@site/s1 is being repaired", result.stderr)


class Acknowledgements(SiteTestCase):
    def setUp(self):
        super().setUp()
        self.mesh.namespace(self.centre, "status", "register", audience="site", writers="site")
        self.converge(self.centre, *self.site)

    def put(self, server, key, query=""):
        return server.http("PUT", f"{RECORDS}status/{key}?{query}", time.monotonic_ns())

    def pending(self, server, key, level):
        """Write while the level is out of reach, and return the URL to poll."""
        response = self.put(server, key, f"ack={level}&wait=0ms")
        self.assertEqual(response.status, 202, response.body)
        return response.json()["ask"]

    def assert_reached(self, server, url):
        response = server.http("GET", url + "&wait=8s")
        self.assertEqual(response.status, 200, response.body)

    def test_a_replica_that_lost_overwritten_records_acknowledges_old_and_new_writes(self):
        self.stop(self.centre, self.high)
        url = self.pending(self.low, "door", "site:2")
        self.start(self.high)
        self.converge(*self.site)
        for _ in range(3):
            self.assertTrue(self.put(self.low, "door", "ack=site:2&wait=8s").json()["reached"])
        self.stop(self.high)
        lose(self.high, "DELETE FROM record WHERE key = 'door'")
        self.start(self.high)
        self.converge(*self.site)
        self.assertTrue(self.put(self.low, "light", "ack=site:2&wait=8s").json()["reached"])
        self.assert_reached(self.low, url)

    def test_an_author_counts_itself_only_for_the_writes_that_it_has(self):
        self.stop(self.centre, self.low)
        lost, kept = (self.pending(self.high, key, "site:2") for key in ("lost", "kept"))
        self.stop(self.high)
        lose(self.high, "DELETE FROM record WHERE key = 'lost'")
        self.start(self.high)
        self.assertEqual(self.high.http("GET", lost).status, 503)
        self.start(self.low)
        self.converge(*self.site)
        self.assert_reached(self.high, kept)
        self.assertIn(self.high.http("GET", lost).status, (404, 503))

    def test_a_retry_is_confirmed_by_the_successors_of_its_lost_records(self):
        def send(method, key, body, name, wait="8s"):
            return self.high.http(method, f"{RECORDS}{key}?ack=site:2&wait={wait}", body, {"Idempotency-Key": name})

        # Each key's successor is written before the rebuild, or after it and so in a later log.
        writes = [("PUT", f"status/{key}", 1) for key in ("before", "after")]
        writes += [("POST", f"stock/{key}/increment", {"by": -1}) for key in ("before", "after")]
        for name in ("first", "second"):
            for write in writes:
                self.assertTrue(send(*write, f"{name} {write[1]}").json()["reached"])
        self.stop(self.centre, self.low)
        # A write that no peer has leaves a hole for good, so the frontiers of its scope show nothing.
        for write in [("PUT", "status/lost", 1), ("POST", "stock/lost/increment", {"by": -1})]:
            self.assertEqual(send(*write, write[1], "0ms").status, 202)
        self.stop(self.high)
        lose(self.high, "DELETE FROM record WHERE key = 'lost' OR gone IS NOT NULL")
        self.start(self.low, self.high)
        self.converge(*self.site)
        for write in writes[1::2]:
            self.assertTrue(send(*write, f"third {write[1]}").json()["reached"])
        for write in writes:
            with self.subTest(write[1]):
                waiting = send(*write, f"first {write[1]}", "0ms")
                self.assertEqual((waiting.status, waiting.headers["Mesh-Replayed"]), (202, "true"))
                self.assert_reached(self.high, waiting.json()["ask"])
                self.assertTrue(send(*write, f"first {write[1]}").json()["reached"])
        self.assertEqual(self.low.http("GET", RECORDS + "stock/after").json(), {"value": -3})

    def batch(self, server, name, keys, query, namespace="status", mode="key", fields="ab"):
        writes = [{"namespace": namespace, "op": "put", "key": key, "value": dict.fromkeys(fields, 1)} for key in keys]
        headers = {"Idempotency-Key": name} | ({"Mesh-Idempotency": mode} if mode else {})
        return server.http("POST", f"/v1/batch?{query}", {"writes": writes}, headers)

    def test_a_key_only_retry_of_an_overwritten_write_is_confirmed_at_each_server(self):
        self.assertTrue(self.batch(self.high, "sale", ["door"], "ack=site:2&wait=8s").json()["reached"])
        self.assertTrue(self.put(self.high, "door", "ack=site:2&wait=8s").json()["reached"])
        for server in self.site:
            for keys in (["door"], ["door", "light"]):
                response = self.batch(server, "sale", keys, "ack=central&wait=8s")
                self.assertEqual((response.status, response.headers["Mesh-Replayed"]), (200, "true"))

    def test_a_retry_is_not_confirmed_if_the_successor_of_a_record_is_lost(self):
        self.mesh.namespace(self.centre, "cards", "fields", audience="site", writers="site")
        self.converge(self.centre, *self.site)
        requests = {
            "intact": {"keys": ["kept-0"]},
            "batch": {"keys": ["kept-1", "lost-1"], "mode": None},
            "key-only batch": {"keys": ["kept-2", "lost-2"]},
            "key-only write": {"keys": ["lost-3"]},
            "other keys": {"keys": ["lost-4"]},
            "fields": {"keys": ["object"], "namespace": "cards"},
            "intact fields": {"keys": ["wide"], "namespace": "cards", "fields": "abcdef"},
            "intact with other keys": {"keys": ["kept-3"]},
        }
        self.stop(self.centre, self.low)
        self.high.http("PUT", RECORDS + "cards/object", {"a": 0, "b": 0})
        for name, request in requests.items():
            self.assertEqual(self.batch(self.high, name, query="ack=central&wait=0ms", **request).status, 202)
        for number in range(1, 5):
            self.put(self.high, f"lost-{number}")
        for value in ({"a": 2, "b": 1}, {"a": 2, "b": 2}):
            self.high.http("PUT", RECORDS + "cards/object", value)
        self.stop(self.high)
        lose(
            self.high,
            "DELETE FROM record WHERE key LIKE 'lost-%' AND gone IS NULL",
            "DELETE FROM record WHERE key = 'object' AND sequence = (SELECT max(sequence) - 1 FROM record "
            "WHERE key = 'object')",
        )
        # A neighbour would receive the replaced records, and return them.
        self.start(self.centre, self.high)
        self.converge(self.centre, self.high)
        self.assertEqual(self.centre.http("GET", RECORDS + "status/lost-3?site=s1").status, 404)
        self.assertEqual(self.centre.http("GET", RECORDS + "cards/object?site=s1").json(), {"b": 2})
        for name in ("other keys", "intact with other keys"):
            requests[name]["keys"].append("extra")
        for name, request in requests.items():
            with self.subTest(name):
                response = self.batch(self.high, name, query="ack=central&wait=8s", **request)
                self.assertEqual(response.headers["Mesh-Replayed"], "true")
                self.assertEqual(response.status, 200 if name.startswith("intact") else 202)

    def test_a_neighbour_does_not_confirm_a_retry_of_an_object_that_it_has_in_part(self):
        modes = {"intact": None, "partial": None, "intact-key-only": "key", "partial-key-only": "key"}

        def send(server, key, level):
            return self.batch(server, key, [key], f"ack={level}&wait=8s", namespace="cards", mode=modes[key])

        self.mesh.namespace(self.centre, "cards", "fields", audience="site", writers="site")
        self.converge(self.centre, *self.site)
        self.stop(self.centre)
        for key in modes:
            self.assertTrue(send(self.high, key, "site:2").json()["reached"])
        self.stop(*self.site)
        first_fields = "SELECT max(sequence) - 1 FROM record WHERE key LIKE 'partial%' GROUP BY key"
        lose(self.low, f"DELETE FROM record WHERE key LIKE 'partial%' AND sequence IN ({first_fields})")
        self.start(self.centre, self.low)
        self.converge(self.centre, self.low)
        for key in modes:
            with self.subTest(key):
                self.assertEqual(send(self.low, key, "central").status, 200 if key.startswith("intact") else 202)

    def test_a_restored_server_confirms_a_retry_of_a_wide_object_that_a_peer_has_returned(self):
        def send(mode):
            return self.batch(self.high, str(mode), [str(mode)], "ack=site:2&wait=8s", "cards", mode, "abcdef")

        self.mesh.namespace(self.centre, "cards", "fields", audience="site", writers="site")
        self.converge(self.centre, *self.site)
        backup = self.back_up(self.high)
        for mode in (None, "key"):
            self.assertTrue(send(mode).json()["reached"])
        self.stop(self.high)
        self.restore(self.high, backup)
        self.start(self.high)
        self.converge(self.centre, *self.site)
        for mode in (None, "key"):
            response = send(mode)
            self.assertEqual((response.status, response.headers["Mesh-Replayed"]), (200, "true"))

    def test_a_key_only_retry_is_not_confirmed_if_the_tombstone_that_it_found_is_lost(self):
        def delete(wait):
            headers = {"Idempotency-Key": "delete", "Mesh-Idempotency": "key"}
            return self.high.http("DELETE", f"{RECORDS}status/door?ack=site:2&wait={wait}", headers=headers)

        self.stop(self.centre, self.low)
        self.put(self.high, "door")
        self.high.http("DELETE", RECORDS + "status/door")
        self.assertEqual(delete("0ms").status, 202)
        self.stop(self.high)
        lose(self.high, "DELETE FROM record WHERE key = 'door'")
        self.start(*self.site)
        self.converge(*self.site)
        self.assertTrue(self.put(self.high, "light", "ack=site:2&wait=8s").json()["reached"])
        self.assertEqual(delete("8s").status, 202)

    def test_a_file_that_lost_a_chunk_is_not_confirmed(self):
        self.stop(self.centre, self.low)
        upload = self.high.http("PUT", "/v1/files/status/photo?ack=site:2&wait=0ms", os.urandom(300_000))
        self.stop(self.high)
        lose(self.high, "DELETE FROM record WHERE rowid = (SELECT min(rowid) FROM record WHERE length(bytes) > 60000)")
        self.start(self.low, self.high)
        self.converge(*self.site)
        self.assertIn(self.high.http("GET", upload.json()["ask"] + "&wait=8s").status, (404, 503))

    def test_a_restored_server_leaves_a_poll_open_until_it_has_caught_up(self):
        backup = self.back_up(self.high)
        self.stop(self.centre)
        url = self.pending(self.high, "door", "central")
        self.assertTrue(self.put(self.high, "light", "ack=site:2&wait=8s").json()["reached"])
        self.stop(*self.site)
        self.restore(self.high, backup)
        self.start(self.high)
        self.assertEqual(self.high.http("GET", url).status, 503)
        self.start(self.low, self.centre)
        self.converge(self.centre, *self.site)
        self.assert_reached(self.high, url)

    def test_the_centre_acknowledges_writes_that_were_overwritten_while_it_was_down(self):
        self.stop(self.centre)
        # One of the two is the gateway, and relays for the other.
        polls = [(server, self.pending(server, server.name, "central")) for server in self.site * 3]
        self.converge(*self.site)
        self.start(self.centre)
        self.converge(self.centre, *self.site)
        for server, url in polls:
            self.assert_reached(server, url)

    def test_a_write_is_acknowledged_after_author_and_replica_have_restarted(self):
        self.stop(self.centre, self.high)
        urls = [self.pending(self.low, key, "site:2") for key in ("door", "light")]
        self.start(self.high)
        self.converge(*self.site)
        self.stop(*self.site)
        self.start(*self.site)
        for url in urls:
            self.assert_reached(self.low, url)


class Access(SiteTestCase):
    def setUp(self):
        super().setUp()
        self.valid, self.revoked = (self.create_token(self.low, name) for name in ("valid", "revoked"))
        self.converge(self.centre, *self.site)

    def create_token(self, server, name):
        return server.admin("POST", "/v1/tokens", {"name": name, "allow": ["*:w"]}).json()["secret"]

    def revoke(self):
        self.assertLess(self.low.admin("DELETE", "/v1/tokens/revoked").status, 300)
        self.converge(self.centre, *self.site)

    def status(self, server, token):
        headers = {"Authorization": f"Bearer {token}", "Idempotency-Key": str(time.monotonic_ns())}
        return server.http("POST", RECORDS + "stock/tea/increment", {"by": 1}, headers).status

    def assert_undecided(self, server):
        statuses = [self.status(server, token) for token in (self.valid, self.revoked, "unknown")]
        statuses += [server.http("GET", RECORDS + name).status for name in ("stock", "unknown")]
        statuses += [server.http("GET", f"{RECORDS}stock?scan=true{site}").status for site in ("", "&site=*")]
        self.assertEqual(statuses, [503] * 7)

    def wait_for_decisions(self, server):
        def is_decided():
            valid, revoked = (self.status(server, token) for token in (self.valid, self.revoked))
            self.assertIn(valid, (200, 503))
            self.assertIn(revoked, (401, 503))
            return (valid, revoked, server.http("GET", RECORDS + "unknown").status) == (200, 401, 404)

        eventually(is_decided, f"{server.name} to decide requests")

    @pytest.mark.smoke
    def test_a_server_whose_database_was_removed_waits_for_a_peer(self):
        self.revoke()
        self.stop(self.centre, *self.site)
        (self.high.data / "mesh.sqlite").unlink()
        self.start(self.high)
        self.assert_undecided(self.high)
        self.start(self.low)
        self.wait_for_decisions(self.high)

    def test_new_servers_wait_for_a_peer_that_is_not_new(self):
        self.revoke()
        self.stop(self.centre, *self.site)
        new = [self.mesh.join(name, "s1") for name in ("three", "four")]
        self.site += new
        self.start(*new)
        # A token that was made here needs no confirmation, and shows when the two have met.
        own = {"Authorization": f"Bearer {self.create_token(new[0], 'own')}"}
        for server in new:
            eventually(lambda s=server: s.http("GET", "/v1/namespaces", headers=own).status == 200, "the token")
            self.assert_undecided(server)
            self.assertIn(b"never reached the centre", server.http("GET", "/readyz").body)
        self.start(self.centre)
        for server in new:
            self.wait_for_decisions(server)
            eventually(lambda s=server: s.http("GET", "/readyz").status == 200, "the end of the first fill")

    def test_a_new_server_that_restarts_before_it_has_caught_up_accepts_its_tokens(self):
        new = self.mesh.join("three", "s1")
        new.start()
        marker = new.data / "mesh.sqlite-catching-up"
        content = marker.read_bytes()
        self.stop(new)
        self.start(new)
        self.converge(self.centre, new)
        self.stop(new, self.centre, *self.site)
        # The server stopped just before it would have removed the marker.
        marker.write_bytes(content)
        new.start()
        self.assertEqual([self.status(new, token) for token in (self.valid, "unknown")], [200, 503])

    def test_a_centre_that_has_lost_its_database_is_not_ready_until_a_shop_has_filled_it(self):
        eventually((self.centre.data / "has-peers").exists, "the centre to note its peers")
        self.stop(self.centre, *self.site)
        for file in self.centre.data.glob("mesh.sqlite*"):
            file.unlink()
        self.centre.start()
        self.assertEqual(self.centre.http("GET", "/readyz").status, 503)
        self.start(*self.site)
        eventually(lambda: self.centre.http("GET", "/readyz").status == 200, "the first fill")

    def test_a_server_that_is_cut_off_serves_unless_it_has_lost_tokens(self):
        backup = self.back_up(self.high)
        self.revoke()
        self.stop(self.centre, *self.site)
        self.restore(self.high, backup)
        lose(self.low, "DELETE FROM record WHERE key LIKE 'revoked/%'")
        # On new addresses the two cannot find each other.
        for server in self.site:
            server.address = f"127.0.0.1:{free_port()}"
        self.low.start()
        self.high.start()
        self.assertEqual(self.status(self.high, "unknown"), 503)
        eventually(lambda: self.status(self.high, self.valid) == 200, "the restored server to stop waiting")
        self.assertEqual(self.high.http("GET", "/readyz").status, 200)
        self.assertEqual(self.status(self.low, self.revoked), 503)
        self.assertEqual(self.low.http("GET", "/readyz").status, 503)
        self.stop(self.high)
        self.start(self.centre)
        self.wait_for_decisions(self.low)

    def test_a_restored_server_does_not_accept_a_token_that_was_revoked_since(self):
        backup = self.back_up(self.high)
        self.revoke()
        self.stop(self.centre, *self.site)
        self.restore(self.high, backup)
        began = time.monotonic()
        self.start(self.high)
        status = self.status(self.high, self.revoked)
        self.assertTrue(status == 503 or time.monotonic() - began >= GRACE_SECONDS, status)
        self.stop(self.high)
        self.start(self.low, self.high)
        self.wait_for_decisions(self.high)


class OnlyServer(unittest.TestCase):
    def setUp(self):
        sandbox = self.enterContext(Sandbox())
        self.mesh, self.backup = Mesh(sandbox), sandbox.path / "backup.tar"
        self.centre = self.mesh.join("centre")
        self.centre.start()
        self.mesh.namespace(self.centre, "menu", "register")
        self.token = self.centre.admin("POST", "/v1/tokens", {"name": "app", "allow": ["*:w"]}).json()["secret"]
        self.centre.http("PUT", RECORDS + "menu/tea", 1)
        self.centre.ctl("backup", self.backup)

    def test_a_restored_server_without_peers_waits_for_nobody(self):
        self.centre.stop()
        shutil.rmtree(self.centre.data)
        self.centre.ctl("restore", self.backup, "--data", self.centre.data)
        self.centre.start()
        cases = {
            "known token and namespace": ("menu", self.token, HTTPStatus.OK),
            "unknown token": ("menu", "unknown", HTTPStatus.UNAUTHORIZED),
            "unknown namespace": ("unknown", self.token, HTTPStatus.NOT_FOUND),
        }
        for case, (namespace, token, status) in cases.items():
            response = self.centre.http("GET", RECORDS + namespace, None, {"Authorization": f"Bearer {token}"})
            self.assertEqual(response.status, status, case)

    def test_a_retry_finds_its_log_entry_without_a_receipt(self):
        def order(key):
            return self.centre.http("PUT", RECORDS + "orders/1", b"paid", {"Idempotency-Key": key}).status

        self.mesh.namespace(self.centre, "orders", "log")
        self.assertEqual(order("first"), 201)
        self.centre.stop()
        lose(self.centre, "DELETE FROM idempotency")
        self.centre.start()
        self.assertEqual((order("first"), order("second")), (201, 409))

    def test_a_restore_into_a_closed_namespace_names_the_cause(self):
        self.centre.http("PUT", RECORDS + "menu/tea", 2)
        for command, cause in [("retire", "is retired.*namespace create --change"), ("drop", "was dropped")]:
            self.centre.ctl("namespace", command, "menu", f"--keys={self.mesh.keys}", "--confirm=menu")
            result = self.centre.ctl("restore", self.backup, "--namespace=menu", "--yes", check=False)
            self.assertEqual(result.returncode, ExitCode.ERROR)
            self.assertRegex(result.stderr, cause)
