# SPDX-License-Identifier: Apache-2.0
"""Slow clients get whole responses and may upload slowly; clients that only hold a connection lose it.

Each case outlasts a timeout of the server, so all run at once and the tests only collect their results.
"""

import csv
import hashlib
import http.client
import io
import json
import os
import re
import select
import socket
import ssl
import subprocess
import tarfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

from harness import ExitCode, Mesh, Sandbox, eventually, free_port

# Several times the kernel's socket buffers.
VIDEO = os.urandom(16 << 20)
RECORDS = {f"{n:03}": os.urandom(30_000).hex() for n in range(112)}
# 64 kbit/s, for longer than a response may stall.
RATE, SLOW_SECONDS = 8000, 64
NDJSON = {"Accept": "application/x-ndjson"}


def digest(data):
    return hashlib.sha256(data).hexdigest()


def read_slowly(stream):
    data, end = b"", time.monotonic() + SLOW_SECONDS
    while time.monotonic() < end:
        data += stream.read(RATE // 4)
        time.sleep(0.25)
    return data + stream.read()


class Shop:
    """One server with a published video."""

    def __init__(self, sandbox, tls, content_listen):
        self.sandbox, self.tls = sandbox, tls
        self.name = f"{'TLS' if tls else 'plain'}, content on {'content.listen' if content_listen else 'the API port'}"
        self.mesh = Mesh(sandbox)
        self.server = self.mesh.join("centre")
        self.api = self.server.http_port
        self.content = free_port() if content_listen else self.api
        flags = [f"--content-listen=127.0.0.1:{self.content}"] if content_listen else []
        if tls:
            new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt"
            sandbox.run("/usr/bin/openssl", *new.split(), "-subj=/CN=test", "-addext=subjectAltName=IP:127.0.0.1")
            flags += ["--http-tls-certificate=tls.crt", "--http-tls-key=tls.key"]
        self.server.start(*flags)
        self.publish("film", VIDEO)

    def publish(self, channel, data, *flags):
        (self.sandbox.path / channel).mkdir(exist_ok=True)
        (self.sandbox.path / channel / "video").write_bytes(data)
        self.server.ctl("content", "publish", channel, channel, "--keys=keys", *flags)
        eventually(lambda: self.server.admin("GET", f"/content/{channel}/video").body == data, "the release")

    def fill(self):
        for name in ("bulk", "quiet", "uploads"):
            self.mesh.namespace(self.server, name, "register")
        self.server.ctl("index", "create", "bulk", "name", "text")
        for key, text in RECORDS.items():
            assert self.server.admin("PUT", f"/v1/records/bulk/{key}", {"name": key, "text": text}).status == 201

    def connect(self, port):
        client = socket.create_connection(("127.0.0.1", port), timeout=120)
        if not self.tls:
            return client
        context = ssl.create_default_context(cafile=self.sandbox.path / "tls.crt")
        return context.wrap_socket(client, server_hostname="127.0.0.1")

    def fetch(self, method, path, body=None, headers=None, read=read_slowly):
        port = self.content if path.startswith("/content/") else self.api
        with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.sock = self.connect(port)
            connection.request(method, path, body and json.dumps(body), headers or {})
            response = connection.getresponse()
            assert response.status < 300, response.read()
            return read(response)

    def curl(self, port, path, *flags):
        url = f"{'https' if self.tls else 'http'}://127.0.0.1:{port}{path}"
        command = ["curl", "-sS", "--fail-with-body", "--noproxy", "*", "--cacert", "tls.crt", *flags, url]
        result = subprocess.run(command, cwd=self.sandbox.path, capture_output=True, timeout=180, check=False)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def timeouts(self):
        return [line for line in self.server.log.read_text().splitlines() if "client_timed_out" in line]


def file_at_64_kbit(shop):
    assert digest(shop.fetch("GET", "/content/film/video")) == digest(VIDEO)


def file_with_curl(shop):
    assert digest(shop.curl(shop.content, "/content/film/video", "--limit-rate", "400k")) == digest(VIDEO)


def range_with_curl(shop):
    flags = ["--limit-rate", "400k", "--range", "1000-16000000", "-H", "Connection: close"]
    assert digest(shop.curl(shop.content, "/content/film/video", *flags)) == digest(VIDEO[1000:16000001])


def file_through_an_activation(shop):
    def read(response):
        shop.publish("changing", b"the next release")
        return read_slowly(response)

    shop.publish("changing", VIDEO)
    assert digest(shop.fetch("GET", "/content/changing/video", read=read)) == digest(VIDEO)


def csv_export(shop):
    token = shop.server.admin("POST", "/v1/tokens", {"name": "report", "allow": ["bulk:r", "_sql"]}).json()["secret"]
    headers = {"Accept": "text/csv", "Authorization": f"Bearer {token}"}
    table = shop.fetch("POST", "/v1/sql", {"sql": "SELECT name, text FROM bulk"}, headers).decode()
    assert dict(list(csv.reader(io.StringIO(table)))[1:]) == RECORDS


def feed(shop):
    lines = shop.fetch("GET", "/v1/changes?namespace=bulk&follow=false", headers=NDJSON).splitlines()
    assert {event["key"] for event in map(json.loads, filter(None, lines)) if "key" in event} == set(RECORDS)


def idle_feed(shop):
    def read(response):
        end = time.monotonic() + SLOW_SECONDS
        while time.monotonic() < end - 15:
            assert response.readline(), "the feed ended"
        time.sleep(max(0, end - time.monotonic()))  # The feed must survive this long without an event.
        shop.server.admin("PUT", "/v1/records/quiet/news", 1)
        return any(b'"news"' in line for line in response)

    assert shop.fetch("GET", "/v1/changes?namespace=quiet", headers=NDJSON, read=read)


def input_after_the_last_request(shop):
    """The response fits into the kernel's buffer, which a closed socket would drop on further input."""
    with shop.connect(shop.api) as client:
        client.sendall(b"GET /v1/records/bulk?limit=8 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        response = http.client.HTTPResponse(client)
        response.begin()
        # The delays are the subject: input follows the server's last write, and the client reads later still.
        time.sleep(3)
        client.sendall(b"\r\n")
        time.sleep(1)
        assert len(json.load(response)["records"]) == 8


def upload_with_curl(shop):
    writes = [{"op": "put", "namespace": "uploads", "key": key, "text": RECORDS[key]} for key in list(RECORDS)[:4]]
    (shop.sandbox.path / "batch.json").write_text(json.dumps({"writes": writes}))
    shop.curl(shop.api, "/v1/batch", "--limit-rate", str(RATE), "--json", "@batch.json")
    assert shop.server.admin("GET", "/v1/records/uploads/003").body.decode() == RECORDS["003"]


def backup_to_a_paused_pipe(shop):
    command = [shop.sandbox.programs / "meshctl", "backup", "-", "--plain", f"--data={shop.server.data}"]
    command.append("--timeout=20")
    with subprocess.Popen(command, env=shop.sandbox.env, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        time.sleep(SLOW_SECONDS)  # The pause outlasts the timeouts of meshctl and the server.
        archive, errors = process.communicate(timeout=120)
    assert process.returncode == ExitCode.SUCCESS, errors
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        assert max(member.size for member in tar) > sum(map(len, RECORDS.values()))


def publication_slower_than_the_timeout_of_meshctl(shop):
    def forward(source, target, pause):
        with suppress(OSError):
            while data := source.recv(RATE):
                target.sendall(data)
                time.sleep(pause)
            target.shutdown(socket.SHUT_WR)

    def relay():
        with suppress(OSError):
            while True:
                sockets.extend(pair := (listener.accept()[0], shop.connect(shop.api)))
                threading.Thread(target=forward, args=(*pair, 0.25), daemon=True).start()
                threading.Thread(target=forward, args=(*pair[::-1], 0), daemon=True).start()

    listener = socket.create_server(("127.0.0.1", 0))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RATE)
    sockets = [listener]
    threading.Thread(target=relay, daemon=True).start()
    try:
        shop.server.ctl("token", "create", "--name=publisher", "--allow=_content:w", "--out=publisher")
        remote = [f"--url=http://127.0.0.1:{listener.getsockname()[1]}", "--token-file=publisher", "--timeout=15"]
        shop.publish("remote", os.urandom(1 << 20), *remote)
    finally:
        for each in sockets:
            each.close()


def stalled_reader(shop):
    with shop.connect(shop.content) as client:
        client.sendall(b"GET /content/film/video HTTP/1.1\r\nHost: localhost\r\n\r\n")
        errors = select.poll()
        errors.register(client, select.POLLERR)
        assert errors.poll(120_000), "the connection was not reset"
    eventually(lambda: any("response_stalled" in line for line in shop.timeouts()), "the log line", 10)


def start_upload(shop, length):
    client = shop.connect(shop.api)
    client.sendall(b"POST /v1/batch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % length)
    return client


def trickled_upload(shop):
    with start_upload(shop, 100_000) as client:
        for _ in range(120):
            client.sendall(b" " * 20)
            if select.select([client], [], [], 0.5)[0]:
                break
        assert client.recv(12) == b"HTTP/1.1 408"
    eventually(lambda: any("request_too_slow" in line for line in shop.timeouts()), "the log line", 10)


def endless_refused_upload(shop):
    with start_upload(shop, 1 << 50) as client, suppress(ConnectionError):
        for _ in range(3000):
            client.sendall(bytes(1 << 20))
            time.sleep(0.03)
        raise AssertionError("the server still reads the body")


def flood_of_stalled_uploads(shop):
    for client in [start_upload(shop, 100) for _ in range(40)]:
        with client:
            assert client.recv(12) == b"HTTP/1.1 408"
    eventually(lambda: any(re.search(r"count\W+30\b", line) for line in shop.timeouts()), "the count")
    assert sum("request_stalled" in line for line in shop.timeouts()) == 10, shop.timeouts()
    assert re.search(r"http_client_timed_out\S* 4[01]\n", shop.server.admin("GET", "/metrics").body.decode())


class SlowClients(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        sandboxes = [cls.enterClassContext(Sandbox()) for _ in range(4)]
        pool = cls.enterClassContext(ThreadPoolExecutor(64))
        shops = list(pool.map(Shop, sandboxes, (False, True, False, True), (False, False, True, True)))
        with_records = shops[:2]
        list(pool.map(Shop.fill, with_records))
        plan = {
            (file_at_64_kbit, file_with_curl, range_with_curl, stalled_reader): shops,
            (csv_export, feed, idle_feed, input_after_the_last_request, upload_with_curl): with_records,
            (backup_to_a_paused_pipe, publication_slower_than_the_timeout_of_meshctl): shops[:1],
            (trickled_upload, endless_refused_upload): shops[:1],
            (flood_of_stalled_uploads,): shops[2:3],
            (file_through_an_activation,): shops[2:],
        }
        cls.runs = {
            case: {shop.name: pool.submit(case, shop) for shop in targets}
            for cases, targets in plan.items()
            for case in cases
        }

    def collect(self, *cases):
        for case in cases:
            for shop, run in self.runs[case].items():
                with self.subTest(case.__name__, server=shop):
                    run.result()

    def test_slow_readers_get_whole_files(self):
        self.collect(file_at_64_kbit, file_with_curl, range_with_curl, file_through_an_activation)

    def test_slow_readers_get_whole_api_responses(self):
        self.collect(csv_export, feed, idle_feed, input_after_the_last_request, backup_to_a_paused_pipe)

    def test_slow_uploads_arrive(self):
        self.collect(upload_with_curl, publication_slower_than_the_timeout_of_meshctl)

    def test_clients_that_only_hold_a_connection_lose_it(self):
        self.collect(stalled_reader, trickled_upload, endless_refused_upload, flood_of_stalled_uploads)
