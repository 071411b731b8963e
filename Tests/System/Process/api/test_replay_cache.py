# SPDX-License-Identifier: Apache-2.0
"""A cached response equals the uncached one, and both request parsers read a request alike.

A connection that begins with an empty line is read by SwiftNIO's parser and bypasses the cache, so it is the reference.
"""

import http.client
import re
import socket
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus

import pytest
from harness import Mesh, Sandbox, eventually
from harness.clock import start_with_clock_file
from harness.namespaces import isolated

ORIGIN = "http://menu.example"
VARIANT_STATUSES = {
    "no token": HTTPStatus.OK,
    "token": HTTPStatus.OK,
    "cookie": HTTPStatus.OK,
    "HEAD": HTTPStatus.OK,
    "If-None-Match": HTTPStatus.NOT_MODIFIED,
    "If-Match": HTTPStatus.OK,
    "allowed origin": HTTPStatus.OK,
    "gzip": HTTPStatus.OK,
}


def message(path, *headers, method="GET"):
    return "\r\n".join([f"{method} {path} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode()


def connect(server):
    return socket.create_connection(("127.0.0.1", server.http_port), timeout=30)


def exchange(connection, request):
    """Return the status, the headers except Date, and the body."""
    connection.sendall(request)
    with http.client.HTTPResponse(connection, method=request.split()[0].decode()) as response:
        response.begin()
        return response.status, [pair for pair in response.getheaders() if pair[0] != "Date"], response.read()


def reference(server, request):
    with connect(server) as connection:
        return exchange(connection, b"\r\n" + request)


def transcript(server, data):
    """Send all input, and return all output without its dates."""
    with connect(server) as connection, connection.makefile("rb") as output:
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        return re.sub(rb"Date: .*\n", b"", output.read())


class Case(unittest.TestCase):
    def start(self, *flags):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.keys = f"--keys={self.mesh.keys}"
        self.centre = self.mesh.join("centre")
        self.centre.start(f"--http-origins={ORIGIN}", *flags)
        self.centre.wait_until_caught_up()
        self.mesh.namespace(self.centre, "menu", "register")
        self.put("menu/soup", b"leek")
        self.use(self.centre)

    def use(self, server):
        self.server = server
        self.connection = self.enterContext(connect(server))
        exchange(self.connection, message("/v1/records/menu/none"))

    def put(self, path, value):
        self.assertLess(self.centre.admin("PUT", f"/v1/records/{path}", value).status, 300)

    def token(self, name, *allow, **more):
        secret = self.centre.admin("POST", "/v1/tokens", {"name": name, "allow": allow, **more}).json()["secret"]
        return f"Authorization: Bearer {secret}"

    def metric(self, name="http_cache_hits_total"):
        lines = self.server.admin("GET", "/metrics").body.decode().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f"mesh_{name} "))

    def hits(self, requests):
        before = self.metric()
        for request in requests:
            exchange(self.connection, request)
        return self.metric() - before

    def warm(self, *requests):
        eventually(lambda: self.hits(requests) == len(requests), "every response to be cached")

    def compare(self, *requests):
        """Check each request three times, because the second response may enter the cache. Return the statuses."""
        statuses = []
        for request in requests:
            responses = [exchange(self.connection, request) for _ in range(3)]
            self.assertEqual(responses, [reference(self.server, request)] * 3, request)
            statuses.append(responses[0][0])
        return statuses

    def statuses(self, requests):
        """Like `compare`, for requests and statuses by name."""
        return dict(zip(requests, self.compare(*requests.values()), strict=True))

    def becomes(self, request, status):
        eventually(lambda: reference(self.server, request)[0] == status, f"{status} for {request}")
        self.assertEqual(self.compare(request), [status])

    def variants(self, path, token):
        """Requests for one resource that can all be cached, by their names in VARIANT_STATUSES."""
        tag = dict(reference(self.server, message(path))[1])["ETag"]
        return {
            "no token": message(path),
            "token": message(path, token),
            "cookie": message(path, f"Cookie: mesh_token={token.split()[-1]}"),
            "HEAD": message(path, token, method="HEAD"),
            "If-None-Match": message(path, token, f"If-None-Match: {tag}"),
            "If-Match": message(path, token, f"If-Match: {tag}"),
            "allowed origin": message(path, token, f"Origin: {ORIGIN}"),
            "gzip": message(path, token, "Accept-Encoding: gzip"),
        }


class Responses(Case):
    def test_records_follow_writes_erasure_revocation_and_drops(self):
        self.start()
        path, token = "/v1/records/menu/soup", self.token("till", "menu:r")
        odd = {
            "foreign origin": ("Origin: http://b.example", HTTPStatus.FORBIDDEN),
            "proxy": ("Via: proxy", HTTPStatus.UNAUTHORIZED),
            "cross-site": ("Sec-Fetch-Site: cross-site", HTTPStatus.FORBIDDEN),
            "truncated token": (token[:-1], HTTPStatus.UNAUTHORIZED),
            "range": ("Range: bytes=1-", HTTPStatus.OK),
            "token for another namespace": (self.token("other", "orders:r"), HTTPStatus.FORBIDDEN),
        }
        others = {name: message(path, header) for name, (header, _) in odd.items()}
        other_statuses = {name: status for name, (_, status) in odd.items()}
        events = [
            (200, lambda: self.put("menu/soup", b"pea" * 2000)),
            (404, lambda: self.centre.admin("DELETE", path)),
            (404, lambda: self.centre.ctl("erase", "menu", "soup", "--yes", "--wait=60", self.keys)),
            (401, lambda: self.centre.ctl("token", "revoke", "till")),
        ]
        for status, event in events:
            self.put("menu/soup", b"leek")
            requests = self.variants(path, token)
            self.warm(*requests.values())
            self.assertEqual(self.statuses(requests), VARIANT_STATUSES)
            self.assertEqual(self.statuses(others), other_statuses)
            event()
            self.assertEqual(self.statuses(requests)["token"], status)
        self.warm(message(path))
        self.centre.ctl("namespace", "drop", "menu", "--confirm=menu", self.keys)
        self.becomes(message(path), 404)

    def test_many_keys_stay_cached_while_others_are_written_and_are_counted(self):
        self.start()
        token = self.token("till", "menu:r")
        batch = {"namespace": "menu", "writes": [{"op": "put", "key": f"k{n}", "text": "x"} for n in range(100)]}
        self.centre.admin("POST", "/v1/batch", batch)
        requests = [message(f"/v1/records/menu/k{n}", token) for n in range(100)]
        self.warm(*requests)
        self.put("menu/soup", b"pea")
        self.put("menu/k7", b"y")
        before = self.metric("http_request_seconds_count")
        self.assertEqual(self.hits(requests), 99)
        self.assertEqual(self.metric("http_request_seconds_count") - before, 100 + 3)
        self.centre.admin("POST", "/v1/batch", batch)
        self.compare(*requests[::11])
        pipelined = message("/v1/records/menu/k0", method="DELETE") + requests[0]
        self.assertEqual(re.findall(rb"HTTP/1.1 (\d+)", transcript(self.server, pipelined)), [b"200", b"404"])

    def test_a_response_is_cached_only_when_its_request_recurs(self):
        self.start()
        requests = [message("/v1/records/menu/soup", f"X-Request-Id: {n}") for n in range(5)]
        self.warm(message("/v1/records/menu/soup"))
        self.assertEqual(self.hits(requests * 2), 0)
        self.warm(*requests)

    def test_tokens_and_records_expire(self):
        self.start()
        token = self.token("brief", "menu:r", expires_ms=int(time.time() * 1000) + 6000)
        self.put("menu/offer?ttl=6s", b"cake")
        soup, offer = message("/v1/records/menu/soup", token), message("/v1/records/menu/offer")
        self.warm(soup, offer)
        self.becomes(soup, 401)
        self.becomes(offer, 404)

    def test_a_step_of_the_clock_expires_a_token(self):
        self.start()
        token = self.token("brief", "menu:r", expires_ms=int(time.time() + 3600) * 1000)
        clock, later = self.sandbox.path / "clock", self.sandbox.path / "later"
        clock.write_text("+0h")
        later.write_text("+2h")
        self.centre.stop()
        start_with_clock_file(self.centre, clock)
        self.use(self.centre)
        request = message("/v1/records/menu/soup", token)
        self.warm(request)
        later.replace(clock)
        self.becomes(request, 401)

    @pytest.mark.root
    @isolated()
    def test_another_host_does_not_get_what_loopback_read_without_a_token(self):
        subprocess.run(["ip", "address", "add", "192.0.2.1", "dev", "lo"], check=True)
        self.start()
        path, token = "/v1/records/menu/soup", self.token("till", "menu:r")
        self.warm(message(path))
        remote = socket.create_connection(("127.0.0.1", self.server.http_port), 30, ("192.0.2.1", 0))
        self.connection = self.enterContext(remote)
        self.warm(message(path, token))
        self.assertEqual(exchange(remote, message(path))[0], 401)

    def test_replicated_writes_and_leaving_a_group_take_effect(self):
        self.start()
        shop = self.mesh.join("shop", "s1")
        shop.start("--mesh-seeds", self.centre.address)
        shop.wait_until_caught_up()
        self.mesh.namespace(self.centre, "guests", "register", "group:north", "central")
        self.centre.ctl("group", "add", "north", "s1", self.keys)
        self.put("guests/ann", b"1")
        self.use(shop)
        soup, guest = message("/v1/records/menu/soup"), message("/v1/records/guests/ann")
        self.warm(soup, guest)
        self.centre.admin("DELETE", "/v1/records/menu/soup")
        self.becomes(soup, 404)
        self.centre.ctl("group", "remove", "north", "s1", "--yes", self.keys)
        self.becomes(guest, 403)

    def test_cached_responses_count_towards_the_rate(self):
        self.start("--http-rate=2")
        request = message("/v1/records/menu/soup")
        self.warm(request)
        self.assertIn(429, [exchange(self.connection, request)[0] for _ in range(50)])

    def test_content_follows_activation_and_damage(self):
        self.start()
        path, token = "/content/web/app.js", self.token("board", "_content:r")
        folder = self.sandbox.path / "web"
        folder.mkdir()
        requests = {}
        for text in (b"first " * 700, b"second" * 700):
            (folder / "app.js").write_bytes(text)
            (folder / "app.js.gz").write_bytes(text[:60])
            self.centre.ctl("content", "publish", "web", folder, self.keys)
            eventually(lambda text=text: reference(self.server, message(path))[2] == text, "the release")
            self.compare(*requests.values())
            requests = self.variants(path, token) | {"range": message(path, "Range: bytes=2-5")}
            self.warm(*requests.values())
            self.assertEqual(self.statuses(requests), VARIANT_STATUSES | {"range": HTTPStatus.PARTIAL_CONTENT})
        served = self.centre.data / "content/web/active/app.js"
        served.chmod(0o644)
        served.write_bytes(b"forged" * 700)
        self.assertEqual(exchange(self.connection, requests["no token"])[0], 503)


class Parsers(Case):
    def test_altered_requests_get_the_same_responses_from_both(self):
        self.start()
        head = message("/v1/records/menu/soup?site=hq", "Connection: keep-alive", "Content-Length: 2")
        whole = head + b"xy" + message("/healthz")
        cases = [whole[:end] for end in range(len(head) - 4, len(head) + 4)]
        for place in range(len(head)):
            cases += [whole[:place] + new + whole[place + 1 :] for new in (b"", b" ", b"\n")]
        for byte in (bytes([number]) for number in b'\0\t\r !"#%+,-0:?@[_`{~\x7f\x80'):
            marks = (b"/so", b"=h", b"Host", b"local", b"Length: ")
            cases += [whole.replace(mark, mark + byte, 1) for mark in marks]
        extras = [b"Content-Length: 2", b"Transfer-Encoding: chunked", b"Connection: close", b"Proxy-Connection: close"]
        extras += [b"Upgrade: h2c", b"Host: a", b"Expect: 100-continue", b"Content-Length-X: 5", b" folded", b"A:"]
        for extra in extras:
            cases += [whole.replace(b"\r\n\r\n", b"\r\n" + line + b"\r\n\r\n", 1) for line in (extra, extra.upper())]
        self.assertEqual(transcript(self.server, whole).count(b"200 OK"), 2)

        def responses(data):
            # Whether the last response announces the close depends on when the end of input is noticed.
            return transcript(self.server, data).replace(b"Connection: close\r\n", b"")

        def check(case):
            self.assertEqual(responses(case), responses(b"\r\n" + case), case)

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(check, cases))
