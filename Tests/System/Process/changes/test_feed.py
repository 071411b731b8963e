# SPDX-License-Identifier: Apache-2.0
"""The change feed as a connector uses it: event ids, progress, resets, retractions and origins."""

import datetime
import http.client
import json
import signal
import time
import unittest

from harness import Mesh, Sandbox, eventually

RECORDS = "/v1/records/"


class Consumer:
    """Follows the manual's description of POST /v1/changes."""

    def __init__(self, **request):
        self.request = request
        self.progress = {"scopes": {}}

    def body(self, **extra):
        return {**self.request, "progress": self.progress, **extra}

    def apply(self, page):
        self.progress["cursor"] = page["progress"]["cursor"]
        for scope, entries in page["progress"]["scopes"].items():
            merged = self.progress["scopes"].get(scope, {}) | entries
            self.progress["scopes"][scope] = {name: value for name, value in merged.items() if value is not None}
        return page["events"]

    def read(self, server, pages=None, headers=None, **extra):
        response = server.http("POST", "/v1/changes", self.body(follow=False, **extra), headers)
        assert response.status == 200, response.body
        return [event for line in response.body.splitlines()[:pages] for event in self.apply(json.loads(line))]

    def backlog(self, server):
        return server.http("POST", "/v1/changes/backlog", self.body()).json()


def summary(events):
    return [(event["type"], event.get("key"), event.get("text")) for event in events]


def lines(server, query):
    response = server.http("GET", f"/v1/changes?follow=false&{query}", headers={"Accept": "application/x-ndjson"})
    assert response.status == 200, response.body
    return [json.loads(line) for line in response.body.splitlines()]


def put_all(server, namespace, keys, value=1, site=None):
    keys = list(keys)
    for start in range(0, len(keys), 1000):
        writes = [{"op": "put", "key": str(key), "value": value} for key in keys[start : start + 1000]]
        batch = {"namespace": namespace, "writes": writes, **({"site": site} if site else {})}
        response = server.http("POST", "/v1/batch", batch, {"Prefer": "return=minimal"})
        assert response.status == 204, response.body


def check_expiry_after_an_absence(case, mesh, server):
    """Both feeds resume at a central server that has purged their last entry, and erased a key elsewhere."""
    mesh.namespace(server, "visits", "log")
    mesh.namespace(server, "guests", "log")
    put_all(server, "guests", ["ann", "bob"])
    guests = Consumer(namespaces=["guests"])
    case.assertEqual(len(guests.read(server)), 2)
    put_all(server, "visits", "a")
    put_all(server, "visits", "b")
    consumer = Consumer(namespaces=["visits"])
    case.assertEqual(len(consumer.read(server)), 2)
    checkpoint = lines(server, "namespace=visits")[-1]["checkpoint"]
    put_all(server, "visits", "c")
    server.ctl("namespace", "set", "visits", "--retain=1s", "--yes", f"--keys={mesh.keys}")
    eventually(lambda: server.http("GET", RECORDS + "visits").json()["records"] == [], "the expiry")
    server.ctl("erase", "guests", "ann", "--yes", "--wait=60", "--known-only", f"--keys={mesh.keys}")
    with case.subTest("the erased scope"):
        (page,) = map(json.loads, server.http("POST", "/v1/changes", guests.body(follow=False)).body.splitlines())
        case.assertEqual((page["events"], page.get("missed_removals")), ([], ["guests@all"]))
    with case.subTest("POST"):
        case.assertEqual(summary(consumer.read(server)), [("expiry", key, None) for key in "abc"])
        case.assertEqual(consumer.read(server), [])
    with case.subTest("GET"):
        removed = lines(server, f"namespace=visits&since={checkpoint}")[:-1]
        case.assertEqual([(line["key"], line["removal"]) for line in removed], [(key, "expired") for key in "abc"])


class OneServerTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = cls.mesh.join("centre")
        cls.server.start()

    def namespace(self, name, merge="register"):
        self.mesh.namespace(self.server, name, merge)
        return Consumer(namespaces=[name])

    def test_a_backlog_can_be_resumed_after_every_page(self):
        for merge in ("log", "register"):
            consumer = self.namespace(f"pages-{merge}", merge)
            put_all(self.server, f"pages-{merge}", range(700))
            keys = [event["key"] for event in consumer.read(self.server, pages=1)]
            put_all(self.server, f"pages-{merge}", range(700, 1400))
            self.assertEqual(consumer.backlog(self.server)["events"], 900)
            while events := consumer.read(self.server, pages=1):
                keys += [event["key"] for event in events]
            self.assertEqual(keys, [str(key) for key in range(1400)])
            self.assertEqual(consumer.backlog(self.server), {"v": 1, "events": 0})

    def test_a_connected_consumer_receives_new_writes(self):
        consumer = self.namespace("live")
        self.server.http("PUT", RECORDS + "live/old", 1)
        connection = http.client.HTTPConnection("127.0.0.1", self.server.http_port, timeout=60)
        self.addCleanup(connection.close)
        connection.request("POST", "/v1/changes", json.dumps(consumer.body(start="now")))
        response = connection.getresponse()
        self.assertEqual(consumer.apply(json.loads(response.readline())), [])
        self.server.http("PUT", RECORDS + "live/new", b"\xff")
        (event,) = consumer.apply(json.loads(response.readline()))
        self.assertEqual((event["key"], event["base64"], event["merge"]), ("new", "/w==", "register"))
        self.server.http("DELETE", RECORDS + "live/old")
        (event,) = consumer.apply(json.loads(response.readline()))
        self.assertEqual((event["key"], event["deleted"]), ("old", True))

    def test_a_paused_consumer_receives_everything(self):
        consumer = self.namespace("paused", "log")
        requests = [
            ("POST", "/v1/changes", json.dumps(consumer.body())),
            ("GET", "/v1/changes?namespace=paused", None, {"Accept": "application/x-ndjson"}),
        ]
        responses = []
        for request in requests:
            connection = http.client.HTTPConnection("127.0.0.1", self.server.http_port, timeout=10)
            self.addCleanup(connection.close)
            connection.request(*request)
            responses.append(connection.getresponse())

        def keys(response, count):
            found = []
            while len(found) < count:
                line = json.loads(response.readline())
                found += [event["key"] for event in line.get("events", [line]) if "key" in event]
            return found

        # These are several times the kernel's socket buffers.
        written = [str(key) for key in range(300)]
        for key in written:
            put_all(self.server, "paused", [key], "x" * 60_000)
        self.assertEqual([keys(response, len(written)) for response in responses], [written] * 2)
        put_all(self.server, "paused", ["last"])
        self.assertEqual([keys(response, 1) for response in responses], [["last"]] * 2)

    def test_cursors_survive_unrelated_overwrites(self):
        consumer = self.namespace("quiet")
        self.namespace("busy")
        self.server.http("PUT", RECORDS + "quiet/a", 1)
        put_all(self.server, "busy", range(1000))
        self.assertEqual(len(consumer.read(self.server)), 1)
        checkpoint = lines(self.server, "namespace=quiet")[-1]["checkpoint"]
        position = "-".join(checkpoint.split("-")[:2])

        def is_trimmed():
            put_all(self.server, "busy", range(1000), "x" * 800)
            return self.server.http("GET", f"/v1/changes?namespace=quiet&follow=false&since={position}").status == 410

        eventually(is_trimmed, "the cursor's row to be trimmed", 180)
        self.server.http("PUT", RECORDS + "quiet/b", 2)
        self.assertEqual(
            [line.get("key") for line in lines(self.server, f"namespace=quiet&since={checkpoint}")], ["b", None]
        )
        self.assertEqual(summary(consumer.read(self.server)), [("change", "b", "2")])

    def test_an_origin_is_reported_only_if_no_other_write_contributes(self):
        consumer = self.namespace("marked", "fields")
        patch = {"Content-Type": "application/merge-patch+json"}
        self.server.http("PUT", RECORDS + "marked/a", {"x": 1, "y": 1}, {"Mesh-Origin": "erp"})
        self.assertEqual([event.get("origin") for event in consumer.read(self.server)], ["erp"])
        self.assertEqual(lines(self.server, "namespace=marked")[0]["origin"], "erp")
        self.server.http("PATCH", RECORDS + "marked/a", {"x": 2}, patch)
        self.server.http("PATCH", RECORDS + "marked/a", {"y": 2}, patch | {"Mesh-Origin": "erp"})
        self.assertEqual([event.get("origin") for event in consumer.read(self.server)], [None])
        refused = self.server.http("PUT", RECORDS + "marked/a", {}, {"Mesh-Origin": "a b"})
        self.assertEqual(refused.json()["code"], "bad_origin")

    def test_a_wider_selection_loses_nothing(self):
        self.namespace("wide-a")
        self.namespace("wide-b")
        for path in ("wide-a/x/1", "wide-a/y/1", "wide-b/x/1"):
            self.server.http("PUT", RECORDS + path, 1)
        consumer = Consumer(namespaces=["wide-a"], prefix="x/")
        self.assertEqual(summary(consumer.read(self.server)), [("change", "x/1", "1")])
        (added,) = consumer.read(self.server, namespaces=["wide-a", "wide-b"])
        self.assertEqual(added["namespace"], "wide-b")
        self.server.http("PUT", RECORDS + "wide-b/x/2", 2)
        self.assertEqual(
            summary(consumer.read(self.server, prefix="")),
            [("reset", None, None), ("change", "x/1", "1"), ("change", "y/1", "1"), ("complete", None, None)],
        )
        self.assertEqual(summary(consumer.read(self.server, namespaces=["wide-b"])), [("change", "x/2", "2")])

    def test_a_token_receives_only_its_keys(self):
        consumer = self.namespace("secret")
        put_all(self.server, "secret", ["mine/1", "other/1"])
        token = self.server.admin("POST", "/v1/tokens", {"name": "app", "allow": ["secret:r:mine/"]}).json()["secret"]
        headers = {"Authorization": f"Bearer {token}"}
        self.assertEqual([event["key"] for event in consumer.read(self.server, headers=headers)], ["mine/1"])
        self.assertEqual(self.server.http("POST", "/v1/changes", {"namespaces": ["_mesh"]}, headers).status, 403)

    def test_malformed_requests_name_the_cause(self):
        for body, cause in [
            ({"namespace": "a"}, "'namespace'"),
            ({"start": "later"}, "'start'"),
            ({"progress": {"cursor": "7"}}, "cursor"),
            ({"progress": {"scopes": {"a": {}}}}, "scope"),
            ({"progress": {"scopes": {"a@all": {"1.1": "3w5e11264sgsf.0.3w5e11264sgsf"}}}}, "entry"),
        ]:
            response = self.server.http("POST", "/v1/changes", body)
            self.assertEqual(response.status, 400, body)
            self.assertIn(cause, response.json()["detail"])

    def test_a_misspelt_namespace_is_refused(self):
        response = self.server.http("POST", "/v1/changes", {"namespaces": ["ordrs"], "follow": False})
        self.assertEqual(response.json()["code"], "unknown_namespace")

    def test_lists_and_feeds_give_json_as_value(self):
        self.namespace("values")
        text = b'{\r\n "id": 340123450000000017\n}'
        self.server.http("PUT", RECORDS + "values/json", text, {"Content-Type": "application/json"})
        self.server.http("PUT", RECORDS + "values/text", b"17", {"Content-Type": "text/plain"})
        for records in (
            self.server.http("GET", RECORDS + "values").json()["records"],
            lines(self.server, "namespace=values"),
        ):
            self.assertEqual((records[0]["value"], records[0]["text"]), ({"id": 340123450000000017}, text.decode()))
            self.assertNotIn("value", records[1])


class TwoServerTests(unittest.TestCase):
    def setUp(self):
        self.mesh = Mesh(self.enterContext(Sandbox()))
        self.one, self.two = self.mesh.join("one"), self.mesh.join("two")
        self.one.start()
        self.mesh.namespace(self.one, "orders", "log", audience="site")
        self.mesh.namespace(self.one, "prices", "register")
        self.start(self.two)
        eventually(lambda: self.two.http("GET", RECORDS + "prices").status == 200, "the namespaces")

    def start(self, server):
        server.start("--mesh-seeds", (self.two if server is self.one else self.one).address)

    def wait_for(self, server, path, value=1):
        eventually(lambda: server.http("GET", RECORDS + path).body == str(value).encode(), f"{path} at {server.name}")

    def test_progress_of_many_sites_is_portable(self):
        for site in range(70):
            put_all(self.one, "orders", ["first"], site=f"s{site}")
        consumer = Consumer()
        ids = {event["id"] for event in consumer.read(self.one)}
        for site in range(70):
            put_all(self.one, "orders", ["second"], site=f"s{site}")
        eventually(lambda: len(Consumer().read(self.two)) == 140, "replication")
        events = consumer.read(self.two)
        self.assertEqual([event["key"] for event in events], ["second"] * 70)
        ids |= {event["id"] for event in events}
        self.assertEqual(len(ids), 140)
        self.assertEqual({event["id"] for event in Consumer().read(self.one)}, ids)
        self.assertEqual({line["id"] for line in lines(self.two, "namespace=orders") if "key" in line}, ids)
        self.assertEqual(consumer.read(self.one), [])

    def test_an_order_retried_at_a_disconnected_neighbour_is_one_event(self):
        consumer = Consumer()
        for server, other in ((self.one, self.two), (self.two, self.one)):
            other.stop(signal.SIGKILL)
            if server is self.two:
                self.start(server)
            self.assertEqual(server.http("PUT", RECORDS + "orders/1", 1, {"Idempotency-Key": "k"}).status, 201)
            server.http("PUT", f"{RECORDS}orders/{server.name}", 1)
            if server is self.one:
                first = consumer.read(server)[0]
        self.start(self.one)
        self.wait_for(self.one, "orders/two")
        self.wait_for(self.two, "orders/one")
        self.assertEqual([event["key"] for event in consumer.read(self.two)], ["two"])
        for server in (self.one, self.two):
            for events in (Consumer().read(server), lines(server, "namespace=orders")):
                self.assertEqual([event["id"] for event in events if event.get("key") == "1"], [first["id"]])

    def test_a_server_that_is_behind_delays_only_the_states(self):
        self.one.http("PUT", RECORDS + "prices/soup", 1)
        self.wait_for(self.two, "prices/soup")
        self.two.stop()
        self.one.http("PUT", RECORDS + "prices/soup", 2)
        self.one.http("PUT", RECORDS + "orders/1", 1)
        consumer = Consumer()
        self.assertEqual(len(consumer.read(self.one)), 2)
        self.one.stop()
        self.start(self.two)
        self.two.http("PUT", RECORDS + "prices/tea", 3)
        self.two.http("PUT", RECORDS + "orders/2", 1)
        self.assertEqual(summary(consumer.read(self.two)), [("change", "2", "1")])
        self.start(self.one)
        self.wait_for(self.two, "prices/soup", 2)
        self.wait_for(self.two, "orders/1")
        self.assertEqual(summary(consumer.read(self.two)), [("change", "tea", "3")])

    def test_a_revocation_retracts_entries_and_restores_values_under_new_ids(self):
        self.two.http("PUT", RECORDS + "orders/good", 1)
        self.one.http("PUT", RECORDS + "prices/soup", 1)
        self.wait_for(self.two, "prices/soup")
        self.wait_for(self.one, "orders/good")
        consumer = Consumer()
        good, price = consumer.read(self.one)
        since = int(time.time()) + 1
        eventually(lambda: time.time() > since, "the next second")
        self.two.http("PUT", RECORDS + "orders/forged", 1)
        self.two.http("PUT", RECORDS + "prices/soup", 0)
        self.wait_for(self.one, "orders/forged")
        self.wait_for(self.one, "prices/soup", 0)
        self.assertEqual(len(consumer.read(self.one)), 2)
        stamp = datetime.datetime.fromtimestamp(since, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        self.one.ctl("revoke", "hq/two", f"--keys={self.mesh.keys}", f"--since={stamp}", "--confirm=two")

        events = consumer.read(self.one)
        orders, prices = ([event for event in events if event["namespace"] == name] for name in ("orders", "prices"))
        self.assertEqual([event["type"] for event in orders], ["retraction", "reset", "change", "complete"])
        self.assertEqual(
            [orders[0][name] for name in ("author", "life", "sequence")], [good["author"], good["life"], 1]
        )
        self.assertEqual(orders[2]["id"], good["id"])
        restored = [event for event in prices if event["type"] == "change"][-1]
        self.assertEqual((restored["text"], restored["etag"]), ("1", price["etag"]))
        self.assertNotEqual(restored["id"], price["id"])
        self.assertEqual(consumer.read(self.one), [])
