# SPDX-License-Identifier: Apache-2.0
"""HTTP's rules for a body that is read as it arrives: in plain text, under TLS and through another partition."""

import http.client
import os
import socket
import ssl
import unittest
from contextlib import closing

from harness import Mesh, Sandbox, eventually
from partitions.fleet import Fleet

# Several times the server's buffer, and no multiple of a chunk.
CONTENT = os.urandom(1_000_001)
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
UPLOADS_MAX = 16


def status_of(client):
    with closing(http.client.HTTPResponse(client)) as response:
        response.begin()
        response.read()
        return response.status


class Plain(unittest.TestCase):
    query = ""

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.server = cls.start()

    @classmethod
    def start(cls, *flags):
        mesh = Mesh(cls.sandbox)
        server = mesh.join("centre")
        server.start(*flags)
        mesh.namespace(server, "photos", "register")
        return server

    def connect(self):
        return self.enterContext(socket.create_connection(("127.0.0.1", self.server.http_port), timeout=60))

    def path(self, namespace="photos"):
        return f"/v1/files/{namespace}/{self._testMethodName}{self.query}"

    def head(self, *headers, namespace="photos"):
        return "\r\n".join([f"PUT {self.path(namespace)} HTTP/1.1", "Host: 127.0.0.1", *headers, "", ""]).encode()

    def send(self, data):
        client = self.connect()
        client.sendall(data)
        return client

    def stored(self):
        return self.server.admin("GET", self.path())

    def test_continue_precedes_the_body(self):
        client = self.send(self.head(f"Content-Length: {len(CONTENT)}", "Expect: 100-continue"))
        self.assertEqual(client.recv(len(CONTINUE)), CONTINUE)
        client.sendall(CONTENT)
        self.assertEqual(status_of(client), 201)
        self.assertTrue(self.stored().body == CONTENT)

    def test_a_refusal_replaces_continue(self):
        expect = "Expect: 100-continue"
        for status, head in [
            (404, self.head("Content-Length: 9", expect, namespace="unknown")),
            (401, self.head("Content-Length: 9", expect, "Authorization: Bearer wrong")),
            (413, self.head(f"Content-Length: {(64 << 20) + 1}", expect)),
        ]:
            self.assertEqual(self.send(head).recv(12), b"HTTP/1.1 %d" % status)

    def test_a_refusal_reaches_a_client_that_sends_everything_first(self):
        client = self.send(self.head(f"Content-Length: {16 << 20}", namespace="unknown") + bytes(16 << 20))
        self.assertEqual(status_of(client), 404)
        client.sendall(self.head("Content-Length: 0"))
        self.assertEqual(status_of(client), 201)

    def test_a_chunked_body_and_a_pipelined_request(self):
        pieces = [CONTENT[:1], CONTENT[1:700_000], CONTENT[700_000:], b""]
        body = b"".join(b"%x\r\n%s\r\n" % (len(piece), piece) for piece in pieces)
        get = f"GET {self.path()} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n".encode()
        with self.send(self.head("Transfer-Encoding: chunked") + body + get).makefile("rb") as stream:
            responses = stream.read()
        self.assertEqual(responses[:12], b"HTTP/1.1 201")
        self.assertTrue(responses.endswith(b"\r\n\r\n" + CONTENT))

    def test_broken_framing_stores_nothing(self):
        client = self.send(self.head("Transfer-Encoding: chunked") + b"3\r\nabc\r\nnonsense\r\n")
        self.assertEqual(status_of(client), 400)
        self.assertEqual(self.stored().status, 404)

    def begin_upload(self):
        """Return a connection that has sent half of its body, or None if the server refuses it."""
        client = self.send(self.head("Content-Length: 8", "Expect: 100-continue"))
        if client.recv(len(CONTINUE)) != CONTINUE:
            return client.close()
        client.sendall(b"half")
        return client

    def test_disconnects_store_nothing_and_free_their_allowance(self):
        for _ in range(UPLOADS_MAX + 1):
            eventually(self.begin_upload, "room for an upload").close()
        self.assertEqual(self.stored().status, 404)

    def test_one_client_leaves_half_of_the_uploads_to_others(self):
        clients = [eventually(self.begin_upload, "room for an upload") for _ in range(UPLOADS_MAX // 2)]
        self.assertIsNone(self.begin_upload())
        self.assertEqual(self.server.admin("PUT", self.path(), b"other").status, 201)
        for client in clients:
            client.sendall(b"rest")
            self.assertEqual(status_of(client), 200)


class Encrypted(Plain):
    @classmethod
    def start(cls):
        new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt"
        cls.sandbox.run("/usr/bin/openssl", *new.split(), "-subj=/CN=test", "-addext=subjectAltName=IP:127.0.0.1")
        return super().start("--http-tls-certificate=tls.crt", "--http-tls-key=tls.key")

    def connect(self):
        context = ssl.create_default_context(cafile=self.sandbox.path / "tls.crt")
        return self.enterContext(context.wrap_socket(super().connect(), server_hostname="127.0.0.1"))


class Forwarded(Plain):
    query = "?site=shop"

    @classmethod
    def start(cls):
        fleet = cls.fleet = Fleet(cls.sandbox)
        hq = fleet.centres["hq"]
        fleet.mesh.namespace(hq, "photos", "register", "site")
        shop = fleet.add_shop("shop", hq)
        eventually(lambda: shop.http("PUT", "/v1/records/photos/first?ack=central", 1).status < 202, "the shop")
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")
        partitions = fleet.partitions(fleet.centres["p1"])
        (other,) = (fleet.centres[name] for name in ("p1", "p2") if partitions[name]["load"]["sites"] == 0)
        eventually(lambda: other.http("GET", "/v1/records/photos/first?site=shop").status == 200, "the owner")
        return other
