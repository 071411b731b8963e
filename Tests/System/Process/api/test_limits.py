# SPDX-License-Identifier: Apache-2.0
"""The limits of Limits.md at and one past their values, pages that end at a byte budget, and the request rate."""

import http.client
import json
import unittest
from contextlib import closing

from harness import Mesh, Sandbox, request

from ..tooling.node import Node
from ..tooling.till import MEMORY_KIBIBYTES, PATIENCE_SECONDS, selling

JSON = {"Content-Type": "application/json"}


def nested(depth):
    return b"[" * depth + b"]" * depth


def puts(count, namespace="plain", text=""):
    return [{"op": "put", "namespace": namespace, "key": f"{n:04}", "text": text} for n in range(count)]


class PromptNode(Node):
    def http(self, method, path, body=None, headers=None):
        return request(self.http_port, method, path, body, headers, PATIENCE_SECONDS)


class Limits(unittest.TestCase):
    """A till sells throughout."""

    @classmethod
    def setUpClass(cls):
        mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = server = PromptNode(mesh, "centre")
        for name, merge in (("menu", "register"), ("plain", "register"), ("objects", "fields"), ("counts", "counter")):
            mesh.namespace(server, name, merge)
        for number in range(18):
            mesh.namespace(server, f"n{number}", "register")
        server.ctl("index", "create", "n0", *(f"f{n}" for n in range(9)))
        server.ctl("index", "create", "n3", "--text=body")
        cls.enterClassContext(selling(server))

    def tearDown(self):
        self.assertLess(self.server.peak_kibibytes(), MEMORY_KIBIBYTES)

    def walk(self, name, limit, status, send):
        """`send(limit)` must succeed, and `send(limit + 1)` must get a problem document with this status."""
        with self.subTest(name):
            accepted, refused = send(limit), send(limit + 1)
            self.assertLess(accepted.status, 300, accepted.body[:300])
            self.assertEqual((refused.status, refused.json().get("status")), (status, status), refused.body[:300])

    def put(self, path, body=b"", headers=None):
        return self.server.http("PUT", f"/v1/records/{path}", body, headers)

    def batch(self, writes):
        return self.server.http("POST", "/v1/batch", {"writes": writes})

    def test_records(self):
        put, walk = self.put, self.walk
        walk("value", 65536, 413, lambda n: put("plain/value", b"x" * n))
        walk("key", 512, 400, lambda n: put("plain/" + "k" * n))
        walk("key components", 16, 400, lambda n: put("plain" + "/k" * n))
        walk("media type", 127, 400, lambda n: put("plain/type", headers={"Content-Type": "a/".ljust(n, "b")}))
        walk("nesting", 32, 400, lambda n: put("plain/deep", nested(n), JSON))
        walk("idempotency key", 128, 400, lambda n: put("plain/retry", headers={"Idempotency-Key": "i" * n}))
        walk("time to live", 3650, 400, lambda n: put(f"plain/ttl?ttl={n}d"))
        walk("object", 65536, 413, lambda n: put(f"objects/size{n}", b'{"a":"' + b"x" * (n - 8) + b'"}', JSON))
        walk("fields", 512, 413, lambda n: put(f"objects/count{n}", {f"f{i}": 1 for i in range(n)}))
        walk("field name", 255, 400, lambda n: put("objects/name", {"f" * n: 1}))

        def patched(size):
            put(f"objects/grown{size}", {"a": 1})
            patch = json.dumps({"b": "x" * (size - len('{"a":1,"b":""}'))}).encode()
            kind = {"Content-Type": "application/merge-patch+json"}
            return self.server.http("PATCH", f"/v1/records/objects/grown{size}", patch, kind)

        def increment(amount):
            path = f"/v1/records/counts/{amount}/increment"
            return self.server.http("POST", path, {"by": amount}, {"Idempotency-Key": str(amount)})

        walk("patched object", 65536, 413, patched)
        walk("amount", 2**53 - 1, 400, increment)

    def test_batches(self):
        def with_records(count):
            # A new object takes one record, and one for each field.
            sizes = (400, 400, count - 803)
            values = [{f"f{i}": 1 for i in range(size)} for size in sizes]
            return self.batch(
                [{"op": "put", "namespace": "objects", "key": f"{count}/{n}", "value": v} for n, v in enumerate(values)]
            )

        def padded(size):
            return self.server.http("POST", "/v1/batch", json.dumps({"writes": puts(1)}).encode().ljust(size))

        def with_depth(depth):
            return self.batch([{"op": "put", "namespace": "plain", "key": "d", "value": json.loads(nested(depth))}])

        self.walk("writes", 1000, 400, lambda n: self.batch(puts(n)))
        self.walk("namespaces", 16, 413, lambda n: self.batch([puts(1, f"n{i}")[0] for i in range(n)]))
        self.walk("records", 1024, 413, with_records)
        self.walk("values of 64 KiB", 14, 413, lambda n: self.batch(puts(n, text="x" * 65536)))
        self.walk("nesting", 29, 400, with_depth)
        self.walk("body", 3840 * 1024, 413, padded)

    def test_a_client_that_reads_only_after_sending_a_huge_body_gets_the_refusal(self):
        megabyte = b" " * 1_000_000
        for name, body in (("with a length", megabyte * 40), ("chunked", (megabyte for _ in range(40)))):
            with self.subTest(name), closing(http.client.HTTPConnection("127.0.0.1", self.server.http_port)) as client:
                client.request("POST", "/v1/batch", body)
                self.assertEqual(json.load(client.getresponse())["code"], "too_large")

    def test_requests(self):
        def get(path, headers=None):
            return self.server.http("GET", path, headers=headers)

        def feed(**members):
            return self.server.http("POST", "/v1/changes", {"namespaces": ["n1"], "follow": False, **members})

        def token(count):
            grants = [f"plain:r:{n}" for n in range(count)]
            return self.server.admin("POST", "/v1/tokens", {"name": f"t{count}", "allow": grants})

        walk = self.walk
        walk("target", 7168, 414, lambda n: get("/healthz?".ljust(n, "x")))
        walk("header", 8192, 431, lambda n: get("/healthz", {"Cookie": "c" * n}))
        # The client adds Host and Accept-Encoding.
        walk("headers", 64, 431, lambda n: get("/healthz", {f"X-{i}": "1" for i in range(n - 2)}))
        walk("head in KiB", 31, 431, lambda n: get("/healthz", {f"X-{i:02}": "v" * 1020 for i in range(n)}))
        walk("page", 1000, 400, lambda n: get(f"/v1/records/n1?limit={n}"))
        walk("wait", 30_000, 400, lambda n: self.put(f"plain/wait?wait={n}ms"))
        walk("copies", 16, 400, lambda n: self.put(f"plain/ack?ack=site:{n}&wait=1ms"))
        walk("feed namespaces", 64, 413, lambda n: get("/v1/changes?follow=false&namespace=" + ",".join(["n1"] * n)))
        walk("feed sites", 4096, 400, lambda n: feed(sites=[f"s{i}" for i in range(n)]))
        walk("document", 573_448, 413, lambda n: self.server.http("POST", "/v1/query/n0", b"{}".ljust(n)))
        walk("grants", 64, 400, token)
        sizes = (32 << 20, (32 << 20) + 1)
        self.assertEqual(
            [self.server.admin("POST", "/v1/content/begin", bytes(n)).status == 413 for n in sizes], [False, True]
        )
        self.assertIn("8192 bytes for one header", get("/healthz", {"Cookie": "c" * 9000}).json()["detail"])

    def test_queries(self):
        def query(**members):
            return self.server.http("POST", "/v1/query/n0", members)

        def index(**members):
            return self.server.admin("PUT", "/v1/indexes/n2", members)

        def names(count):
            return [f"f{n}" for n in range(count)]

        def statement(text, **members):
            return self.server.admin("PUT", "/v1/statements/limit", {"sql": text, **members})

        def conjunction(depth):
            return {"$and": [conjunction(depth - 1)]} if depth > 1 else {"f0": 1}

        def parameters(count):
            return statement("SELECT " + ", ".join("?" * count), parameters=names(count))

        select, walk = "SELECT 1 FROM n0", self.walk
        walk("path", 8, 400, lambda n: index(fields=[".".join(names(n))]))
        walk("name in a path", 256, 400, lambda n: index(fields=["f" * n]))
        walk("levels", 16, 400, lambda n: query(selector=conjunction(n)))
        walk("expression", 256, 400, lambda n: query(selector={"f0": {"$regex": "a" * n}}))
        walk("SQL", 20_000, 400, lambda n: self.server.admin("POST", "/v1/sql", {"sql": select.ljust(n - 1) + "x"}))
        walk("search words", 64, 400, lambda n: self.server.http("POST", "/v1/query/n3", {"text": " ".join(names(n))}))
        walk("named statement", 16 << 10, 400, lambda n: statement(select.ljust(n - 1) + "x"))
        walk("parameters", 32, 400, parameters)
        walk("indexed fields", 32, 400, lambda n: index(fields=names(n)))
        walk("text fields", 8, 400, lambda n: index(text=names(n)))
        walk("$in", 200, 400, lambda n: query(selector={"f0": {"$in": list(range(n))}}))
        walk("$or", 64, 400, lambda n: query(selector={"$or": [{"f0": i} for i in range(n)]}))
        walk("page", 1000, 400, lambda n: query(limit=n))
        walk("sort fields", 4, 400, lambda n: query(sort=names(n)))
        walk("selected fields", 64, 400, lambda n: query(fields=names(n)))
        walk("facets", 8, 400, lambda n: query(facets=names(n)))
        walk(
            "SQL time",
            30,
            400,
            lambda n: self.server.admin("POST", "/v1/sql", {"sql": "SELECT 1 FROM n0", "seconds": n}),
        )

    def test_pages_of_large_values_end_early_and_clients_read_them_all(self):
        keys = [f"big/{n:02}" for n in range(40)]
        for key in keys:
            self.put(f"n17/{key}", b"x" * 65536)
        pages, after = [], ""
        while after is not None:
            page = self.server.http("GET", f"/v1/records/n17?limit=1000{after}").json()
            pages.append([record["key"] for record in page["records"]])
            after = page.get("next") and f"&after={page['next']}"
        self.assertEqual(pages, [keys[:16], keys[16:32], keys[32:]])

        def keys_of(lines):
            return [json.loads(line)["key"] for line in lines.splitlines()]

        for limit in (35, 1000):
            stream = self.server.http(
                "GET", f"/v1/records/n17?limit={limit}", headers={"Accept": "application/x-ndjson"}
            )
            self.assertEqual(keys_of(stream.body), keys[:limit])
        self.assertEqual(keys_of(self.server.ctl("export", "n17").stdout), keys)
        self.assertEqual(self.server.ctl("list", "n17", "-o", "name").stdout.split(), keys)


class RequestRate(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        mesh = Mesh(cls.sandbox)
        cls.server = mesh.join("centre")
        cls.server.start("--http-rate=3")
        mesh.namespace(cls.server, "menu", "register")

    def token(self, name):
        self.server.ctl("token", "create", f"--name={name}", "--allow=menu:w", f"--out={name}")
        return {"Authorization": "Bearer " + (self.sandbox.path / name).read_text().strip()}

    def exhaust(self, headers):
        """Return the first refusal."""
        for _ in range(1000):
            response = self.server.http("GET", "/v1/records/menu", headers=headers)
            if response.status == 429:
                return response
        self.fail("no request was refused")

    def test_one_client_is_refused_and_others_are_served(self):
        greedy, modest = self.token("greedy"), self.token("modest")
        refusal = self.exhaust(greedy)
        self.assertEqual((refusal.json()["code"], refusal.headers["Retry-After"]), ("rate_limited", "1"))
        self.assertEqual(self.server.http("GET", "/v1/records/menu", headers=modest).status, 200)
        self.exhaust({"Authorization": "Bearer wrong"})
        for _ in range(10):
            self.assertEqual(self.server.http("GET", "/livez").status, 200)
            self.assertEqual(self.server.admin("GET", "/v1/records/menu").status, 200)
        self.assertRegex(self.server.admin("GET", "/metrics").body.decode(), r"http_rate_over_limit\S* [1-9]")

    def test_meshctl_waits_and_repeats(self):
        self.token("loader")
        remote = (f"--url=http://127.0.0.1:{self.server.http_port}", "--token-file=loader")
        rows = "".join(f"{n},{'x' * 1000}\n" for n in range(5000))
        (self.sandbox.path / "rows.csv").write_text("sku,name\n" + rows)
        self.server.ctl("import", "menu", "rows.csv", "--key=sku", *remote)
        self.assertEqual(len(self.server.ctl("list", "menu", "-o", "name", *remote).stdout.split()), 5000)
