# SPDX-License-Identifier: Apache-2.0
"""A small mesh on loopback to attack. The harness runs its servers; the attacker's clients are its own."""

import http.client
import json
import socket
import subprocess
import time

import harness
from harness import BIN, Mesh

PATIENCE = 20


class Failed(Exception):
    """The attack went through."""


def expect(holds, words):
    if not holds:
        raise Failed(words)


def until(holds, seconds=PATIENCE):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if holds():
            return True
        time.sleep(0.1)
    return False


def meshctl(*words, stdin=""):
    """Runs meshctl as an operator does, without a terminal."""
    return subprocess.run([BIN / "meshctl", *map(str, words)], capture_output=True, text=True, input=stdin)


class Server(harness.Server):
    process = None
    stop_seconds = 20

    def __init__(self, bed, name, site, seed, options):
        super().__init__(bed.sandbox, f"{site}-{name}")
        self.bed, self.name, self.site = bed, name, site
        self.options = [*([f"--mesh-seeds=127.0.0.1:{seed}"] if seed else []), *options]

    @property
    def ports(self):
        """The ports for links and for HTTP."""
        return int(self.address.split(":")[1]), self.http_port

    def start(self):
        self.start_locked()
        # The ports and the admin socket open in any order, and this line follows the last.
        if not until(lambda: "meshd: ready" in self.log.read_text() and self.http("GET", "/healthz")[0] == 200):
            raise Failed(f"{self.name} does not start: {self.log.read_text()[-600:]}")
        return self

    def start_locked(self):
        """Starts the process, and does not wait until it serves."""
        super().start(*self.options, wait=False)
        return self.process

    def stop(self):
        try:
            if self.process:
                super().stop()
        except subprocess.TimeoutExpired:
            raise Failed(f"{self.name} does not end within {self.stop_seconds} s") from None

    def ctl(self, *words, stdin=""):
        return meshctl(*words, "--data", self.data, stdin=stdin)

    def http(self, method, path, body=None, headers=None):
        """One request over TCP: status, headers, body; status 0 where nobody answers."""
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[1], timeout=10)
        try:
            connection.request(method, path, body, headers or {})
            answer = connection.getresponse()
            return answer.status, dict(answer.getheaders()), answer.read()
        except OSError:
            return 0, {}, b""
        finally:
            connection.close()

    def admin(self, method, path, body=None, headers=None):
        """One request over the admin socket."""
        connection = http.client.HTTPConnection("localhost", timeout=30)
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str(self.data / "admin.sock"))
        try:
            connection.request(method, path, body, headers or {})
            answer = connection.getresponse()
            return answer.status, dict(answer.getheaders()), answer.read()
        finally:
            connection.close()

    def peers(self):
        return json.loads(self.admin("GET", "/v1/peers")[2])["peers"]

    def state(self, name):
        return sorted(peer["state"] for peer in self.peers() if peer["node"] == name)

    def wait_for_certificate(self, other):
        """A link is shown before the peer's certificate is stored, and meshctl reads the stored ones."""
        identity = next(peer["id"] for peer in other.peers() if peer["state"] == "self").encode()
        stored = until(lambda: identity in self.admin("GET", "/v1/certificates")[2])
        expect(stored, f"{self.name} does not store the certificate of {other.name}")


class Bed:
    def __init__(self, sandbox):
        self.sandbox = sandbox
        self.scratch = self.sandbox.path
        self.keys = Mesh(self.sandbox, "enemy").keys
        self.servers = []

    def run(self, *words):
        done = meshctl(*words)
        if done.returncode != 0:
            raise Failed(f"meshctl {words[0]}: {done.stderr}")
        return done

    def ticket(self, name, site, *more):
        path = self.scratch / f"{site}-{name}.ticket"
        self.run("ticket", "create", "--keys", self.keys, "--site", site, "--node", name, "--out", path, "--yes", *more)
        return path

    def add(self, name, site, seed=None, options=(), under=(), port=None):
        """A server that has not joined. `under` is a command that starts it, and `port` its HTTP port."""
        server = Server(self, name, site, seed, options)
        server.wrapper, server.http_port = under, port or server.http_port
        self.servers.append(server)
        return server

    def server(self, name, site, *more, **how):
        """A server with a ticket of its own, running. Takes the keywords of `add`."""
        server = self.add(name, site, **how)
        self.run("join", self.ticket(name, site, *more), "--data", server.data)
        return server.start()

    def close(self):
        for server in self.servers:
            server.stop()
