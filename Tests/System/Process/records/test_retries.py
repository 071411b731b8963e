# SPDX-License-Identifier: Apache-2.0
"""A request that two servers apply is one write, and a lost server's counter rights are recovered."""

import http.client
import json
import os
import signal
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import Mesh, Sandbox, Server, eventually

RECORDS = "/v1/records/"
# How many sales the site takes while a server is away. A cell lists 64.
SALES = int(os.environ.get("RETRY_SALES", "70"))


class SiteTestCase(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.one, self.two = self.mesh.join("one", "s1"), self.mesh.join("two", "s1")
        self.centre.start()
        for name, merge in [("carts", "register"), ("stock", "counter")]:
            self.mesh.namespace(self.centre, name, merge)
        self.start(self.one)
        self.start(self.two)
        for server in (self.one, self.two):
            eventually(lambda s=server: s.http("GET", RECORDS + "stock").status == 200, "the namespaces")
            # A new server defers the merging of retries.
            server.wait_until_caught_up()

    def start(self, server):
        peers = [other.address for other in (self.centre, self.one, self.two) if other is not server]
        server.start("--mesh-seeds", ",".join(peers))

    def add(self, server, key, by, query="", **options):
        return server.http(
            "POST", f"{RECORDS}stock/p/increment{query}", {"by": by, **options}, {"Idempotency-Key": key}
        )


class RetryTests(SiteTestCase):
    def send_without_waiting(self, method, path, body, key):
        connection = http.client.HTTPConnection("127.0.0.1", self.one.http_port, timeout=0.1)
        self.addCleanup(connection.close)
        headers = {"Idempotency-Key": key, "Content-Type": "application/json"}
        connection.request(method, RECORDS + path, json.dumps(body), headers)
        return connection

    def expect(self, path, expected):
        """Wait until all servers have the same versions of a key, and the expected value without siblings."""

        def agree():
            responses = [server.http("GET", RECORDS + path) for server in (self.one, self.two, self.centre)]
            values = [response.json() if response.status == 200 else None for response in responses]
            siblings = {response.headers.get("Mesh-Siblings", "0") for response in responses}
            tags = {response.headers.get("ETag") for response in responses}
            return values == [expected] * 3 and siblings == {"0"} and len(tags) == 1

        eventually(agree, f"{path} to be {expected} everywhere", 20)

    def wait_for_exchange(self):
        for namespace_path, body in [("carts/marker", 1), ("stock/marker/increment", {"by": 1})]:
            for server in (self.one, self.two):
                method = "PUT" if body == 1 else "POST"
                path = f"{RECORDS}{namespace_path}?ack=site:2&wait=30s"
                response = server.http(method, path, body, {"Idempotency-Key": server.name + namespace_path})
                self.assertTrue(response.json()["reached"])

    def test_a_paused_server_undoes_nothing_when_it_wakes_up(self):
        self.one.process.send_signal(signal.SIGSTOP)
        queued = [self.send_without_waiting("PUT", f"carts/{name}", "open", name) for name in ("paid", "deleted")]
        queued.append(self.send_without_waiting("POST", "stock/p/increment", {"by": -1}, "sale 0"))
        for name in ("paid", "deleted"):
            self.two.http("PUT", f"{RECORDS}carts/{name}", "open", {"Idempotency-Key": name})
        self.two.http("PUT", RECORDS + "carts/paid", "paid")
        self.two.http("DELETE", RECORDS + "carts/deleted")
        for sale in range(70):
            self.add(self.two, f"sale {sale}", -1)
        # Otherwise the server might read the retries from its link before the queued requests.
        self.two.stop(signal.SIGKILL)
        self.centre.stop(signal.SIGKILL)
        self.one.process.send_signal(signal.SIGCONT)
        for connection in queued:
            connection.sock.settimeout(30)
            self.assertIn(connection.getresponse().status, (200, 201))
        self.start(self.centre)
        self.start(self.two)
        self.wait_for_exchange()
        self.expect("carts/paid", "paid")
        self.expect("carts/deleted", None)
        self.expect("stock/p", {"value": -70})

    def test_a_server_that_committed_and_died_adds_nothing_when_it_returns(self):
        self.two.stop()
        self.centre.stop()
        self.one.http("PUT", RECORDS + "carts/t", "open", {"Idempotency-Key": "a"})
        self.add(self.one, "sale 0", -1)
        self.one.stop(signal.SIGKILL)
        self.start(self.two)
        self.two.http("PUT", RECORDS + "carts/t", "open", {"Idempotency-Key": "a"})
        self.two.http("PUT", RECORDS + "carts/t", "paid")
        self.add(self.two, "sale 0", -1)
        with ThreadPoolExecutor(8) as tills:
            statuses = tills.map(lambda sale: self.add(self.two, f"sale {sale}", -1).status, range(1, SALES))
            self.assertEqual(set(statuses), {200})
        self.start(self.centre)
        self.start(self.one)
        self.wait_for_exchange()
        self.expect("carts/t", "paid")
        self.expect("stock/p", {"value": -SALES})

    def test_a_neighbour_refuses_a_key_that_was_used_for_another_amount(self):
        self.assertTrue(self.add(self.one, "k", 5, "?ack=site:2&wait=30s").json()["reached"])
        response = self.add(self.two, "k", 6)
        self.assertEqual((response.status, response.json().get("code")), (422, "idempotency_mismatch"))


class RightsTests(SiteTestCase):
    def deliver_and_lose_the_server(self):
        for level in ("site:2", "central"):
            self.assertTrue(self.add(self.one, "delivery", 100, f"?ack={level}&wait=30s").json()["reached"])
        self.one.stop(signal.SIGKILL)
        self.assertEqual(self.add(self.two, "early", -100, floor=0).status, 503)

    def sell(self, server, amount):
        eventually(lambda: self.add(server, server.name, -amount, floor=0).status == 200, "the sale", 20)

    def test_a_revoked_servers_stock_can_be_sold(self):
        self.deliver_and_lose_the_server()
        self.centre.ctl("revoke", "s1/one", f"--keys={self.mesh.keys}", "--confirm=one")
        self.sell(self.two, 100)
        self.assertEqual(self.add(self.two, "one too many", -1, floor=0).status, 409)

    def test_a_replaced_servers_stock_can_be_sold_by_both_servers(self):
        self.deliver_and_lose_the_server()
        new, ticket = Server(self.sandbox, "new"), self.sandbox.path / "new.ticket"
        self.centre.ctl("replace", "s1/one", f"--keys={self.mesh.keys}", f"--out={ticket}", "--confirm=one")
        new.ctl("join", ticket, f"--data={new.data}")
        self.start(new)
        self.sell(new, 60)
        self.two.stop()
        self.start(self.two)
        self.sell(self.two, 40)
        self.assertEqual(self.add(self.two, "one too many", -1, floor=0).status, 409)
