# SPDX-License-Identifier: Apache-2.0
"""Files: their routes, their hidden chunks, and how the chunks are freed."""

import hashlib
import http.client
import json
import os
import shutil
import signal
import socket
import time
import unittest
from contextlib import closing

import pytest
from harness import ExitCode, Mesh, Sandbox, eventually, find_bytes

CHUNK = 65536
SLOW_CHUNKS = 100  # Storing these takes long enough to be interrupted.
HEAD = "application/vnd.holdfast.file+json"
GRACE = "--files-grace=1"


def content(chunks=3):
    return os.urandom(chunks * CHUNK)


def stored_chunks(server, namespace):
    """Count the live chunks by the size of the signed export, which holds them in hexadecimal."""
    lines = server.admin("GET", f"/v1/export/{namespace}").body.splitlines()
    return sum(len(line) // (2 * CHUNK) for line in lines)


class FileTest(unittest.TestCase):
    name = "photos"

    def put(self, server, key, body, headers=None, status=201):
        response = server.http("PUT", f"/v1/files/{self.name}/{key}", body, headers)
        self.assertEqual(response.status, status, response.body)
        return response

    def get(self, server, key, headers=None):
        return server.http("GET", f"/v1/files/{self.name}/{key}", headers=headers)

    def wait_for_file(self, server, key, body):
        eventually(lambda: self.get(server, key).body == body, f"'{key}' at {server.name}")

    def wait_for_chunks(self, server, count):
        eventually(lambda: stored_chunks(server, self.name) == count, f"{count} chunks at {server.name}")

    def begin_upload(self, server, key, size):
        """Return the connection once the server has started to read the body."""
        client = self.enterContext(socket.create_connection(("127.0.0.1", server.http_port), 60))
        fields = f"Host: 127.0.0.1\r\nContent-Length: {size}\r\nExpect: 100-continue\r\n"
        client.sendall(f"PUT /v1/files/{self.name}/{key} HTTP/1.1\r\n{fields}\r\n".encode())
        self.assertIn(b" 100 ", client.recv(1000))
        return client


class OneServer(FileTest):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.mesh = Mesh(cls.sandbox)
        cls.server = cls.mesh.join("centre")
        cls.server.start(GRACE)

    def create(self, name, merge="register"):
        self.name = name
        self.mesh.namespace(self.server, name, merge)
        return self.server

    def token(self, grant):
        token = self.server.admin("POST", "/v1/tokens", {"name": grant.split(":")[1], "allow": [grant]})
        return {"Authorization": f"Bearer {token.json()['secret']}"}

    def test_every_size_returns_intact(self):
        server = self.create("sizes")
        for size in (0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 70 * CHUNK + 5):
            body, kind = os.urandom(size), 'text/html; charset="utf-8"'
            written = self.put(server, size, body, {"Content-Type": kind})
            read = self.get(server, size)
            self.assertEqual((read.body, read.headers["ETag"]), (body, written.headers["ETag"]))
            self.assertEqual(read.headers["Content-Type"], kind)
            self.assertEqual(read.headers["Content-Disposition"], "attachment")
            self.assertIn("sandbox", read.headers["Content-Security-Policy"])
            self.assertEqual(server.http("HEAD", f"/v1/files/sizes/{size}").headers["Content-Length"], str(size))
            head = server.http("GET", f"/v1/records/sizes/{size}").json()
            self.assertEqual(head["blake2b"], hashlib.blake2b(body, digest_size=32).hexdigest())

    def test_ranges_and_conditions(self):
        server, body = self.create("ranges"), content()
        tag = self.put(server, "a", body).headers["ETag"]
        for text, part in [("0-0", body[:1]), ("65535-131072", body[65535:131073]), ("-7", body[-7:]), ("0-", body)]:
            read = self.get(server, "a", {"Range": f"bytes={text}", "If-Range": tag})
            self.assertEqual((read.status, read.body), (206, part))
        self.assertEqual(self.get(server, "a", {"Range": f"bytes={len(body)}-"}).status, 416)
        self.assertEqual(self.get(server, "a", {"If-None-Match": tag}).status, 304)
        self.put(server, "a", b"new", {"If-Match": tag}, status=200)
        self.put(server, "a", b"late", {"If-Match": tag}, status=412)
        self.assertEqual(self.get(server, "a", {"Range": "bytes=1-", "If-Range": tag}).body, b"new")

    def test_only_heads_are_visible(self):
        server = self.create("visible")
        server.admin("PUT", "/v1/indexes/visible", {"fields": ["size:number"]})
        self.put(server, "a", content(120))
        self.assertEqual([one["key"] for one in server.http("GET", "/v1/records/visible").json()["records"]], ["a"])
        # These keys sort on both sides of the chunks.
        for key in ("!", "&"):
            self.put(server, key, content())
        for query in ("", "?limit=3", "?size=gt.0"):
            records = server.http("GET", f"/v1/records/visible{query}").json()["records"]
            self.assertCountEqual([one["key"] for one in records], "!&a")
        self.assertEqual(server.http("GET", "/v1/records/visible?prefix=%25").json()["records"], [])
        self.assertEqual(server.http("GET", "/v1/scopes/visible").json()["scopes"][0]["records"], 3)
        for feed in (
            server.http("GET", "/v1/changes?namespace=visible&follow=false"),
            server.http("POST", "/v1/changes", {"namespaces": ["visible"], "follow": False}),
        ):
            self.assertEqual(feed.body.count(b'"key":'), 3)
        self.assertIn("content of 3 files", server.ctl("export", "visible").stderr)

    def test_a_log_keeps_nothing_of_a_failed_or_repeated_upload(self):
        server, body = self.create("receipts", "log"), content()
        with self.begin_upload(server, "abandoned", 10 * CHUNK) as client:
            client.sendall(body)
        answers = [self.put(server, "a?series=r", body, {"Idempotency-Key": "1"}).json() for _ in range(2)]
        self.assertEqual(answers[0], answers[1])
        self.assertEqual(answers[0]["numbers"][0]["number"], 1)
        self.put(server, "a?series=r", content(), {"Idempotency-Key": "1"}, status=422)
        self.put(server, "a", content(), status=409)
        rivals = [self.begin_upload(server, "b", len(body)) for _ in range(3)]
        for client in rivals:
            client.sendall(body)
        self.assertCountEqual([client.recv(12)[9:] for client in rivals], [b"201", b"409", b"409"])
        server.admin("PUT", "/v1/schemas/receipts", {"properties": {"size": {"maximum": 10}}})
        self.put(server, "c", body, status=422)
        self.put(server, "c", b"small")
        self.assertEqual(stored_chunks(server, "receipts"), 6)
        server.ctl("namespace", "set", "receipts", "--retain=1s", "--yes", f"--keys={self.mesh.keys}")
        self.wait_for_chunks(server, 0)

    def test_limits(self):
        self.put(self.create("objects", "fields"), "a", b"x", status=409)
        server = self.create("limits")
        self.put(server, "a/" * 15 + "k" * 417, b"x")
        self.put(server, "k" * 448, b"x", status=400)
        self.put(server, "a", b"x", {"Content-Type": "t" * 128}, status=400)
        clients = [self.begin_upload(server, number, 1) for number in range(8)]
        self.put(server, "a", b"x", status=503)
        for client in clients:
            client.sendall(b"x")
            self.assertIn(b" 201 ", client.recv(1000))

    def test_a_token_reaches_only_its_own_files(self):
        server = self.create("private")
        limited, adder = self.token("private:w:mine/"), self.token("private:a")
        self.put(server, "other", b"secret", adder)
        self.put(server, "other", b"x", adder, status=412)
        self.put(server, "other", b"x", limited, status=403)
        self.put(server, "mine/a", b"own", limited)
        self.assertEqual(self.get(server, "other", limited).status, 403)
        head = server.http("GET", "/v1/records/private/other").json()
        self.assertEqual(self.get(server, f"mine/a?upload={head['upload']}", limited).status, 404)
        copied = server.http("PUT", "/v1/records/private/mine/a", head, limited | {"Content-Type": HEAD})
        self.assertEqual(copied.status, 400)
        for write, code in [
            ({"op": "put", "key": "b", "content_type": HEAD, "value": head}, "bad_content_type"),
            ({"op": "delete", "key": "%00file:c"}, "bad_key"),
        ]:
            refused = server.http("POST", "/v1/batch", {"namespace": "private", "writes": [write]})
            self.assertEqual(refused.json()["code"], code)
        self.assertEqual(self.get(server, "mine/a", limited).body, b"own")

    def test_chunks_are_freed_however_the_head_goes(self):
        server, kept = self.create("freed"), content(1)
        for key in ("replaced", "deleted", "overwritten", "expired?ttl=1s"):
            self.put(server, key, content())
        self.put(server, "replaced", kept, status=200)
        server.http("DELETE", "/v1/files/freed/deleted")
        server.http("PUT", "/v1/records/freed/overwritten", b"plain")
        self.wait_for_chunks(server, 1)
        self.assertEqual(self.get(server, "replaced").body, kept)
        self.assertEqual({self.get(server, key).status for key in ("deleted", "overwritten", "expired")}, {404})

    def test_a_refused_retry_stops_its_first_attempt(self):
        server, headers = self.create("final"), {"Idempotency-Key": "1", "If-None-Match": "*"}
        self.put(server, "a", b"taken")
        self.put(server, "a", b"late", headers | {"Mesh-Retry": "true"}, status=412)
        server.http("DELETE", "/v1/files/final/a")
        self.put(server, "a", b"late", headers, status=412)

    def test_meshctl_transfers_and_restores_files(self):
        server, body = self.create("restored"), content()
        (self.sandbox.path / "in.pdf").write_bytes(body)
        server.ctl("file", "put", "restored", "a", "in.pdf")
        self.put(server, "b", b"second")
        server.ctl("backup", "backup.tar")
        server.ctl("delete", "restored", "a")
        self.put(server, "b", b"changed", status=200)
        self.wait_for_chunks(server, 0)
        self.assertEqual(
            server.ctl("file", "get", "restored", "a", "out.pdf", check=False).returncode, ExitCode.NOT_FOUND
        )
        self.assertFalse((self.sandbox.path / "out.pdf").exists())
        for outcome in ("with 2 writes", "nothing to restore"):
            self.assertIn(outcome, server.ctl("restore", "backup.tar", "--namespace=restored", "--yes").stdout)
        server.ctl("file", "get", "restored", "a", "out.pdf")
        self.assertEqual((self.sandbox.path / "out.pdf").read_bytes(), body)
        self.assertEqual(self.get(server, "a").headers["Content-Type"], "application/pdf")
        self.assertEqual(server.ctl("file", "get", "restored", "b").stdout, "second")


class TwoServers(FileTest):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.first, self.second = self.mesh.join("first"), self.mesh.join("second")
        self.first.start(GRACE)
        self.mesh.namespace(self.first, self.name, "register")
        self.start(self.second)
        self.second.wait_until_caught_up()

    def start(self, server):
        server.start(GRACE, "--mesh-seeds", (self.second if server is self.first else self.first).address)

    def record_count(self, server):
        digests = server.admin("GET", "/v1/digest").json()["digests"]
        return sum(one["records"] for one in digests if one["scope"] == "photos@all")

    def pause_first_while_it_stores(self, key, body):
        """Stop the process once its peer has some chunks, which is long before the head."""
        known = self.record_count(self.first)
        client = self.begin_upload(self.first, key, len(body))
        client.sendall(body)
        while self.record_count(self.second) < known + 2:
            self.assertIsNone(self.first.process.poll())
        self.first.process.send_signal(signal.SIGSTOP)
        self.addCleanup(self.first.process.send_signal, signal.SIGCONT)
        return client

    def erase(self, *selection):
        self.first.ctl("erase", self.name, *selection, "--yes", f"--keys={self.mesh.keys}")

    def test_an_acknowledged_file_survives_its_writer_and_a_retry_adds_nothing(self):
        body, retry = content(20), {"Idempotency-Key": "1"}
        tag = self.put(self.first, "a?ack=site:2&wait=30s", body, retry).headers["ETag"]
        self.first.stop(signal.SIGKILL)
        self.assertEqual(self.get(self.second, "a", {"If-Match": tag}).body, body)
        self.assertEqual(self.put(self.second, "a", body, retry).headers["ETag"], tag)
        self.assertEqual(stored_chunks(self.second, self.name), 20)

    @pytest.mark.smoke
    def test_concurrent_uploads_are_siblings_until_one_is_chosen(self):
        bodies, repeated = [content(1), content(2)], content(4)
        self.second.stop()
        for server, body in zip((self.first, self.second), bodies, strict=True):
            if server is self.second:
                self.first.stop()
                self.start(server)
            self.put(server, "a", body)
            self.put(server, "retried", repeated, {"Idempotency-Key": "1"})
        self.start(self.first)
        self.wait_for_chunks(self.second, 11)
        [conflict] = self.second.http("GET", "/v1/conflicts").json()["conflicts"]
        heads = [json.loads(version["text"]) for version in reversed(conflict["versions"])]
        self.assertEqual([self.get(self.second, f"a?upload={head['upload']}").body for head in heads], bodies)
        for _ in range(2):
            headers = {"Content-Type": HEAD, "Idempotency-Key": "2"}
            self.assertEqual(self.second.http("PUT", "/v1/records/photos/a", heads[0], headers).status, 200)
        self.wait_for_chunks(self.first, 9)
        self.wait_for_file(self.first, "a", bodies[0])
        self.wait_for_file(self.first, "retried", repeated)

    def test_a_peer_frees_a_deleted_file_but_awaits_a_head_until_its_writer_is_revoked(self):
        self.put(self.first, "deleted", content())
        self.put(self.first, "a?ack=site:2&wait=30s", b"old")
        body = content(SLOW_CHUNKS)
        self.pause_first_while_it_stores("a", body)
        eventually(lambda: "Unreachable" in self.second.ctl("peers", check=False).stdout, "the writer to be missed")
        before = stored_chunks(self.second, self.name)
        self.second.http("DELETE", "/v1/files/photos/deleted")
        self.wait_for_chunks(self.second, before - 3)
        self.assertIn(self.get(self.second, "a").body, (b"old", body))
        self.assertEqual(stored_chunks(self.second, self.name), before - 3)
        self.second.ctl("revoke", "first", "--confirm=first", f"--keys={self.mesh.keys}")
        self.wait_for_chunks(self.second, SLOW_CHUNKS if self.get(self.second, "a").body == body else 0)

    def test_an_upload_survives_a_pause_and_a_crash_leaves_the_whole_file_or_no_chunk(self):
        body = content(SLOW_CHUNKS)
        client = self.pause_first_while_it_stores("paused", body)
        time.sleep(3.5)  # The server begins a new generation after a pause of this length.
        self.first.process.send_signal(signal.SIGCONT)
        self.assertIn(b" 201 ", client.recv(1000))
        self.wait_for_file(self.second, "paused", body)
        self.first.http("DELETE", "/v1/files/photos/paused")
        self.pause_first_while_it_stores("a", body)
        self.first.stop(signal.SIGKILL)
        self.start(self.first)
        self.wait_for_chunks(self.second, SLOW_CHUNKS if self.get(self.first, "a").body == body else 0)

    def test_a_snapshot_from_before_the_head_does_not_destroy_the_file(self):
        body, snapshot = content(SLOW_CHUNKS), self.sandbox.path / "snapshot"
        client = self.pause_first_while_it_stores("a", body)
        shutil.copytree(self.first.data, snapshot, ignore=shutil.ignore_patterns("*.sock"))
        self.first.process.send_signal(signal.SIGCONT)
        self.assertIn(b" 201 ", client.recv(1000))
        self.wait_for_file(self.second, "a", body)
        self.second.stop()
        self.first.stop()
        shutil.rmtree(self.first.data)
        snapshot.rename(self.first.data)
        self.start(self.first)
        before = stored_chunks(self.first, self.name)
        # Once this file is gone, the collector has also passed over the older orphan.
        self.put(self.first, "probe", content())
        self.first.http("DELETE", "/v1/files/photos/probe")
        self.wait_for_chunks(self.first, before)
        self.start(self.second)
        self.wait_for_file(self.first, "a", body)

    def test_a_revocation_brings_back_a_collected_file_or_reports_its_loss(self):
        def is_reported():
            return b"file_missing" in self.first.admin("GET", "/v1/status").body

        # With the default grace period, it leaves the collection to the writer.
        self.second.stop()
        self.second.start("--mesh-seeds", self.first.address)
        # The large file exceeds the 16 MiB that are retained for undo.
        large, small = content(274), content()
        self.put(self.first, "large", large)
        self.put(self.first, "small?ack=site:2&wait=30s", small)
        client = self.enterContext(closing(http.client.HTTPConnection("127.0.0.1", self.first.http_port, timeout=60)))
        client.request("GET", "/v1/files/photos/large")
        download = client.getresponse()
        self.second.http("DELETE", "/v1/files/photos/large")
        eventually(lambda: b"undo_dropped_total 0" not in self.first.admin("GET", "/metrics").body, "a trim")
        self.second.http("DELETE", "/v1/files/photos/small")
        self.wait_for_chunks(self.first, 0)
        with self.assertRaises(http.client.IncompleteRead) as caught:
            download.read()
        self.assertTrue(large.startswith(caught.exception.partial))

        since = "--since=2020-01-01T00:00:00Z"
        self.first.ctl("revoke", "second", "--confirm=second", "--erase", since, f"--keys={self.mesh.keys}")
        self.wait_for_file(self.first, "small", small)
        eventually(is_reported, "the health issue")
        self.assertEqual(self.get(self.first, "large").status, 503)
        self.first.http("DELETE", "/v1/files/photos/large")
        eventually(lambda: not is_reported(), "the end of the health issue")
        self.assertEqual(stored_chunks(self.first, self.name), 3)

    def test_erasure_removes_the_bytes(self):
        for key in ("alice-key", "guests/bob", "alice-key2"):
            self.put(self.first, f"{key}?ack=site:2&wait=30s", f"<{key}>".encode() * 20000)
        needles = ["<alice-key>", "guests/bob"]
        self.assertTrue(find_bytes(self.second.data, needles))
        self.erase("alice-key")
        self.erase("--prefix=guests/")
        self.first.ctl("erasures", "--wait=60")
        for server in (self.first, self.second):
            self.assertEqual(find_bytes(server.data, needles), {})
            self.assertEqual(self.get(server, "alice-key2").body, b"<alice-key2>" * 20000)
        self.put(self.first, "alice-key", b"again")
        self.wait_for_file(self.second, "alice-key", b"again")
