# SPDX-License-Identifier: Apache-2.0
"""What the tests of the PostgreSQL store share."""

import itertools
import json
import unittest

from harness import Mesh, Sandbox, eventually
from harness.pgcluster import Centre, Database, Proxy, url_of

NDJSON = {"Accept": "application/x-ndjson"}
numbers = itertools.count(1)


def put(server, path, value, query=""):
    """Write with retries, as a client should. The idempotency key makes the write count once."""
    headers = {"Idempotency-Key": f"{path}={value}"}

    def attempt():
        response = server.http("PUT", f"/v1/records/{path}{query}", value, headers)
        assert response.status in (200, 201, 202, 404, 503), response.body
        return response.status in (200, 201)

    eventually(attempt, f"the write of {path}")


def contents(server, namespace, query=""):
    """Every value of a namespace as sorted (key, value) pairs; None while the server cannot list it."""
    response = server.http("GET", f"/v1/records/{namespace}{query}", headers=NDJSON)
    if response.status != 200:
        return None
    lines = [json.loads(line) for line in response.body.splitlines()]
    return sorted((line["key"], line["value"]) for line in lines if "key" in line)


def digests(server):
    return server.http("GET", "/v1/digest").json().get("digests")


def issues(server):
    return [issue["code"] for issue in server.admin("GET", "/v1/status").json()["issues"]]


class StoreTest(unittest.TestCase):
    """The tests of a class share one database, each under its own store number."""

    @classmethod
    def setUpClass(cls):
        cls.database = Database(cls.enterClassContext(Sandbox()))
        cls.database.start()
        cls.addClassCleanup(cls.database.stop)

    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)

    def centre(self, url=None, standbys=0, name="hq"):
        return Centre(self.mesh.join(name), url or url_of(self.database), next(numbers), standbys, lease=3)

    def define(self, server):
        self.mesh.namespace(server, "menu", "register")
        self.mesh.namespace(server, "orders", "log", audience="site")

    def serve(self, url=None, standbys=0):
        """A running centre with the namespaces menu and orders, and its lease holder."""
        centre = self.centre(url, standbys)
        centre.start()
        self.define(centre.hosts[0])
        return centre, centre.hosts[0]

    def shop(self, centre, name="shop", sealed=False):
        shop = self.mesh.join(name, "s1", sealed=sealed)
        shop.start("--mesh-seeds", centre.seeds)
        return shop

    def proxy(self):
        proxy = Proxy(self.database.port)
        self.addCleanup(proxy.close)
        return proxy

    def rows(self, centre, condition, database=None):
        statement = f"SELECT count(*) FROM holdfast.record WHERE store = {centre.number} AND {condition}"
        return int((database or self.database).sql(statement))

    def expect(self, server, namespace, pairs, query=""):
        try:
            eventually(lambda: contents(server, namespace, query) == sorted(pairs), f"{namespace} at {server.name}")
        except AssertionError:
            self.assertEqual(contents(server, namespace, query), sorted(pairs), server.log.read_text())

    def assert_unavailable(self, response):
        self.assertEqual((response.status, response.json().get("code")), (503, "storage"), response.body)
