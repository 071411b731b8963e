# SPDX-License-Identifier: Apache-2.0
"""What every client library must do. The drivers run side by side, so each fault is caused only once."""

import os
import random
import signal
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import Sandbox, eventually

from .driver import COMMANDS, Driver
from .shop import Shop, url, write

NAMES = os.environ.get("CONFORMANCE_DRIVERS", "").split() or list(COMMANDS)
COPIED = {"ack": "site:2", "wait": "20s"}
FILE = random.Random(1).randbytes(1_200_000)
# More than the six connections that a browser has to one server.
LIVE_QUERIES = [f"live-{number}" for number in range(8)]


class Conformance(unittest.TestCase):
    names = NAMES

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.shop = Shop(cls.sandbox)
        cls.shop.centre.stop()
        cls.a, cls.b = cls.shop.servers

    def setUp(self):
        self.shop.revive()

    def each(self, clients, step):
        """Run a step for all clients at once, and report each one's failure."""
        with ThreadPoolExecutor(len(self.names) * 3) as pool:
            for client, future in [(client, pool.submit(step, client)) for client in clients]:
                with self.subTest(driver=client.name, step=step.__name__):
                    future.result()

    def open(self, patience_ms=1000, timeout_ms=20_000, queue=False):
        """Start a client of each library. It is told only of the server `a`, and has used it."""
        clients = [Driver(name) for name in self.names]
        for client in clients:
            self.addCleanup(client.kill)

        def connect(client):
            options = {"patience_ms": patience_ms, "timeout_ms": timeout_ms}
            if queue and client.has_queue:
                options["queue"] = str(self.sandbox.path / f"{client.name}.queue")
            client.call("open", servers=[url(self.a)], token=self.shop.token, **options)
            eventually(lambda: "ok" in client.attempt("get", namespace="carts", key="marker"), "a first read")

        self.each(clients, connect)
        return clients

    def subscribe(self, clients):
        self.shop.batch(self.a, [write("put", "items/old", value={"cents": -5}), write("delete", "items/new")])

        def start(client):
            client.call("feed", id="feed", namespace="items")
            client.wait_for("feed", key="old")
            if client.has_live_queries:
                for name in LIVE_QUERIES:
                    client.call("live", id=name, namespace="items", field="cents", below=0)
                client.call("live", id="wrong", namespace="nosuch", field="cents", below=0)
                for name in LIVE_QUERIES:
                    client.wait_for(name, keys=["old"])

        self.each(clients, start)

    def change_items(self):
        writes = [write("delete", "items/old"), write("put", "items/new", value={"cents": -7})]
        self.shop.batch(self.b, [*writes, write("put", "items/dear", value={"cents": 900})], "local")

    def sees_changed_items(self, client):
        client.wait_for("feed", key="old", deleted=True)
        client.wait_for("feed", key="new", deleted=False)
        for name in LIVE_QUERIES if client.has_live_queries else []:
            client.wait_for(name, keys=["new"])

    def test_healthy(self):
        clients = self.open(patience_ms=20_000)
        for part in (range(600), range(600, 1010)):
            self.shop.batch(self.a, [write("put", f"carts/many/{n:04}", value=n) for n in part])
        self.shop.batch(self.a, [write("put", f"items/{9 - n}", value={"cents": n}) for n in range(9)])
        self.shop.batch(self.a, [write("delete", f"items/{key}") for key in ("old", "new")])
        for step in (self.records, self.refusals, self.paging, self.expiry, self.numbers, self.files, self.resumption):
            self.each(clients, step)

    def records(self, client):
        address = {"namespace": "carts", "key": f"{client.name}/a b+?#é"}
        path = f"carts/{client.name}/a%20b%2B%3F%23%C3%A9"
        written = client.call("put", **address, value={"soup": 2}, **COPIED)
        self.assertEqual((written["ack"], written["reached"]), ("site:2", True))
        self.assertFalse(client.call("put", **address, value={"soup": 2}, ack="central", wait="0ms")["reached"])
        self.assertEqual(self.shop.value(self.b, path), {"soup": 2})
        read = client.call("get", **address)
        self.assertEqual(read["value"], {"soup": 2})
        client.call("put", **address, value={"soup": 3}, match=read["etag"])
        self.assertEqual(client.refusal("put", **address, value={}, match=read["etag"]), "precondition_failed")
        self.shop.expect(path, {"soup": 3})
        client.call("delete", **address)
        self.shop.expect(path, None)
        self.assertIsNone(client.call("get", **address))

    def refusals(self, client):
        self.assertEqual(client.refusal("get", namespace="nosuch", key="a"), "unknown_namespace")
        seat = {"namespace": "stock", "key": f"seat/{client.name}"}
        client.call("increment", **seat, by=1, **COPIED)
        client.call("increment", **seat, by=-1, floor=0, **COPIED)
        self.assertEqual(client.refusal("increment", **seat, by=-1, floor=0), "floor")
        self.shop.expect(f"stock/seat/{client.name}", {"value": 0})
        if client.has_live_queries:
            client.call("live", id="wrong", namespace="nosuch", field="cents", below=0)
            client.wait_for("wrong", error="refused")

    def paging(self, client):
        self.assertEqual(client.call("list", namespace="carts", prefix="many/"), [f"many/{n:04}" for n in range(1010)])
        self.assertEqual(client.call("query", namespace="items", field="cents", below=5, limit=2), list("98765"))

    def expiry(self, client):
        client.call("put", namespace="carts", key=f"hold/{client.name}", value={}, ttl="1h", **COPIED)
        self.assertIn("Mesh-Expires", self.shop.http(self.b, "GET", f"/v1/records/carts/hold/{client.name}").headers)

    def numbers(self, client):
        prefix = f"receipt/{client.name}/"
        given = [
            client.call("put", namespace="orders", key=f"{prefix}{n}", value={}, series=client.name, **COPIED)[
                "numbers"
            ]
            for n in range(2)
        ]
        self.assertEqual([numbers[0]["number"] for numbers in given], [1, 2])
        self.assertEqual([record["numbers"] for record in self.shop.records(self.b, "orders", prefix)], given)

    def files(self, client):
        source, copy = (self.sandbox.path / f"{client.name}.{suffix}" for suffix in ("source", "copy"))
        source.write_bytes(FILE)
        address = {"namespace": "photos", "key": f"{self._testMethodName}/{client.name}"}
        client.call("put_file", **address, path=str(source), type="image/png")

        def stored():
            response = self.shop.http(self.b, "GET", f"/v1/files/photos/{address['key']}")
            return response.status == 200 and response

        response = eventually(stored, "the file", 20)
        self.assertEqual((response.headers["Content-Type"], response.body == FILE), ("image/png", True))
        copy.unlink(missing_ok=True)
        client.call("get_file", **address, path=str(copy))
        self.assertTrue(copy.read_bytes() == FILE)

    def resumption(self, client):
        before, after = f"before/{client.name}", f"after/{client.name}"
        self.shop.put(self.a, f"orders/{before}", 1)
        client.call("feed", id="first", namespace="orders")
        index = client.wait_for("first", key=before)
        marks = eventually(
            lambda: [one for one in client.events("first")[index:] if "checkpoint" in one], "a checkpoint"
        )
        self.shop.put(self.a, f"orders/{after}", 1)
        client.call("feed", id="second", namespace="orders", since=marks[0]["checkpoint"])
        client.wait_for("second", key=after)
        self.assertNotIn(before, [event.get("key") for event in client.events("second")])

    def test_paused_server(self):
        # Each role has its own clients, so that each meets the paused server.
        watchers, counters, payers = self.open(), self.open(), self.open(timeout_ms=3000)
        self.subscribe(watchers)
        self.shop.batch(self.a, [write("increment", f"stock/card/{name}", by=5000) for name in self.names])
        keys = {}

        def pay(client, **options):
            charge = write("increment", f"stock/card/{client.name}", by=-5000, floor=0)
            ticket = write("put", f"orders/ticket/{client.name}/1", value={})
            return client.attempt("batch", writes=[charge, ticket], **options)

        def during_pause(client):
            if client in watchers:
                self.sees_changed_items(client)
            elif client in counters:
                client.call("increment", namespace="stock", key=f"visits/{client.name}", by=1)
            else:
                reply = pay(client)
                self.assertEqual(reply.get("error"), "unknown", reply)
                keys[client.name] = reply["idempotency_key"]
                # The paused server may hold an earlier attempt, whose condition it could still accept.
                retry = {"match": '"0000"', "idempotency_key": f"earlier-{client.name}"}
                reply = client.attempt("put", namespace="carts", key="marker", value=2, **retry)
                self.assertEqual(reply.get("error"), "unknown", reply)

        def counts_once(client):
            def decision():
                reply = pay(client, idempotency_key=keys[client.name])
                return reply.get("error") != "unknown" and reply

            self.assertIn("ok", eventually(decision, "a definite outcome", 30))
            self.shop.expect(f"stock/card/{client.name}", {"value": 0})
            self.shop.expect(f"stock/visits/{client.name}", {"value": 1})
            self.expect_orders(f"ticket/{client.name}/", 1)

        with self.shop.paused(self.a):
            self.change_items()
            self.each(watchers + counters + payers, during_pause)
        self.shop.revive()
        self.each(payers, counts_once)

    def expect_orders(self, prefix, count):
        def counts():
            return [len(self.shop.records(server, "orders", prefix)) for server in self.shop.servers]

        eventually(lambda: counts() == [count, count], f"{count} orders under {prefix}, from {counts()}", 20)

    def test_killed_server(self):
        clients = self.open(patience_ms=5000)
        self.subscribe(clients)
        impatient = self.open(patience_ms=20_000, timeout_ms=6000)
        self.shop.batch(self.a, [write("increment", "stock/stranded", by=10)])
        sold = dict.fromkeys(self.names, 0)
        killed = threading.Event()

        def sell(client):
            remaining = 3
            while remaining:
                remaining -= killed.is_set()
                order = write("put", f"orders/sale/{client.name}/{sold[client.name]}", value={})
                client.call("batch", writes=[order, write("increment", f"stock/sold/{client.name}", by=1)])
                sold[client.name] += 1

        def kill():
            try:
                eventually(lambda: min(sold.values()) >= 5, "the first sales", 20)
                self.a.stop(signal.SIGKILL)
            finally:
                killed.set()

        def counts_once(client):
            self.shop.expect(f"stock/sold/{client.name}", {"value": sold[client.name]})
            self.expect_orders(f"sale/{client.name}/", sold[client.name])

        def finds_stock_unavailable(client):
            # A write on the connection to the killed server would leave a real doubt.
            eventually(lambda: "ok" in client.attempt("get", namespace="carts", key="marker"), "a failover")
            reply = client.attempt("increment", namespace="stock", key="stranded", by=-10, floor=0)
            self.assertEqual(reply.get("error"), "unavailable", reply)

        with ThreadPoolExecutor() as pool:
            fault = pool.submit(kill)
            self.each(clients, sell)
            fault.result()
        self.change_items()
        self.each(clients, self.sees_changed_items)
        self.each(clients, self.files)
        self.each(impatient, finds_stock_unavailable)
        self.shop.revive()
        self.shop.expect("stock/stranded", {"value": 10})
        self.each(clients, counts_once)

    def test_outage_and_killed_client(self):
        clients = self.open(patience_ms=500, timeout_ms=1000, queue=True)
        for server in self.shop.servers:
            server.stop(signal.SIGKILL)

        def during_outage(client):
            self.assertEqual(client.attempt("get", namespace="carts", key="marker").get("error"), "unavailable")
            bypass = {"queue": False} if client.has_queue else {}
            reply = client.attempt("put", namespace="carts", key=f"direct/{client.name}", value=1, **bypass)
            self.assertEqual(reply.get("error"), "unavailable", reply)
            for value in ("first", "second") if client.has_queue else ():
                key = f"queued/{client.name}"
                writes = [write("put", f"carts/{key}", value=value), write("increment", f"stock/{key}", by=1)]
                self.assertEqual(client.call("batch", writes=writes), {"queued": True})
            client.kill()

        def delivers_in_order(client):
            if client.has_queue:
                client.call("flush")
                self.shop.expect(f"stock/queued/{client.name}", {"value": 2})
                self.shop.expect(f"carts/queued/{client.name}", "second")
            self.shop.expect(f"carts/direct/{client.name}", None)

        self.each(clients, during_outage)
        self.shop.revive()
        self.each(self.open(patience_ms=20_000, queue=True), delivers_in_order)
