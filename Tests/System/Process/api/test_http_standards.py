# SPDX-License-Identifier: Apache-2.0
"""Query strings, preconditions, framing and CORS, as RFC 9110, RFC 9112 and the Fetch standard have them."""

import gzip
import http.client
import json
import socket
import unittest
from urllib.parse import urlencode

from harness import Mesh, Sandbox

ORIGIN = "http://menu.example:8080"


class Standards(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = mesh.join("centre")
        cls.server.start(f"--http-origins={ORIGIN}")
        mesh.namespace(cls.server, "menu", "register")
        cls.server.ctl("index", "create", "menu", "name")

    def raw_put(self, key, coding, body):
        head = f"PUT /v1/records/menu/{key} HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: {coding}\r\n\r\n"
        with socket.create_connection(("127.0.0.1", self.server.http_port), timeout=60) as client:
            client.sendall(head.encode() + body)
            with http.client.HTTPResponse(client) as response:
                response.begin()
                return response.status, json.load(response).get("code")

    def test_plus_is_a_space_in_a_query_but_not_in_a_path(self):
        for path, name in (("a%20b", "Tomato soup"), ("a+b", "Tomato+soup"), ("a%20c", "Stew")):
            self.server.http("PUT", f"/v1/records/menu/{path}", {"name": name})
        for parameters, keys in (
            ({"prefix": "a "}, ["a b", "a c"]),
            ({"prefix": "a+"}, ["a+b"]),
            ({"prefix": "a", "after": "a b"}, ["a c", "a+b"]),
            ({"name": "eq.Tomato soup"}, ["a b"]),
            ({"name": "eq.Tomato+soup"}, ["a+b"]),
        ):
            page = self.server.http("GET", "/v1/records/menu?" + urlencode(parameters)).json()
            self.assertEqual([record["key"] for record in page["records"]], keys, parameters)

    def test_preconditions_of_reads(self):
        self.server.http("PUT", "/v1/records/menu/tagged", 1)
        for path in ("/v1/records/menu/tagged", "/client.js"):
            tag = self.server.http("GET", path).headers["ETag"]
            for headers, status in (
                ({"If-Match": f'"stale", {tag}'}, 200),
                ({"If-Match": "*"}, 200),
                ({"If-Match": '"stale"'}, 412),
                ({"If-Match": f"W/{tag}"}, 412),
                ({"If-Match": '"stale"', "If-None-Match": tag}, 412),
                ({"If-None-Match": tag}, 304),
                ({"If-None-Match": '"stale"'}, 200),
            ):
                with self.subTest(path=path, headers=headers):
                    self.assertEqual(self.server.http("GET", path, headers=headers).status, status)

    def test_a_body_that_is_not_the_value_is_never_stored(self):
        def chunked(data):
            return b"%x\r\n%b\r\n0\r\n\r\n" % (len(data), data)

        path = "/v1/records/menu/whole"
        self.assertEqual(self.raw_put("whole", "Chunked", chunked(b"whole")), (201, None))
        with self.subTest("Content-Range"):
            self.assertEqual(self.server.http("PUT", path, b"ol", {"Content-Range": "bytes 2-3/5"}).status, 400)
        with self.subTest("transfer coding"):
            refusal = self.raw_put("whole", "gzip, chunked", chunked(gzip.compress(b"x")))
            self.assertEqual(refusal, (501, "not_implemented"))
        with self.subTest("chunk size"):
            self.assertEqual(self.raw_put("whole", "chunked", b"1\r\nx\r\nzz\r\n"), (400, "bad_request"))
        with self.subTest("content coding"):
            response = self.server.http("PUT", path, gzip.compress(b"x"), {"Content-Encoding": "gzip"})
            offers = [response.headers[name] for name in ("Accept-Encoding", "Accept-Patch")]
            self.assertEqual((response.status, offers), (415, ["identity", None]))
        self.assertEqual(self.server.http("GET", path).body, b"whole")

    def test_only_listed_origins_may_send_credentials(self):
        def preflight(origin):
            headers = {"Origin": origin, "Access-Control-Request-Method": "POST"}
            return self.server.http("OPTIONS", "/v1/batch", headers=headers).headers

        allowed = preflight(ORIGIN)
        self.assertEqual(allowed["Access-Control-Allow-Credentials"], "true")
        self.assertLessEqual({"Prefer", "Mesh-Origin"}, set(allowed["Access-Control-Allow-Headers"].split(", ")))
        self.assertIsNone(preflight("http://other.example")["Access-Control-Allow-Credentials"])
