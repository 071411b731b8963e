# SPDX-License-Identifier: Apache-2.0
"""A NATS hub and a leaf node, with relaxed timeouts and one mirrored JetStream stream per namespace."""

import base64
import json
import os
import socket
import time
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from harness import Sandbox, eventually
from harness.brokers import nats_accepts
from harness.network.line import CENTRE, SITE, Line

DOMAINS = {CENTRE: "hub", SITE: "leaf"}
WRITERS = {"prices": CENTRE, "products": CENTRE, "release": CENTRE, "orders": SITE, "backlog": SITE}
CHUNK_BYTES = 31_250


class Client:
    """Request and reply on the local server. Interest in the reply subject crosses the line only once."""

    def __init__(self, inbox: str) -> None:
        self.inbox = inbox
        self.stream = socket.create_connection(("127.0.0.1", 4222), timeout=60).makefile("rwb")
        self.stream.write(f'CONNECT {{"verbose":false}}\r\nSUB {inbox} 1\r\n'.encode())

    def request(self, subject: str, body: object = b"") -> Any:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.stream.write(f"PONG\r\nPUB {subject} {self.inbox} {len(data)}\r\n".encode() + data + b"\r\n")
        self.stream.flush()
        for line in self.stream:
            if line.startswith(b"MSG"):
                return json.loads(self.stream.read(int(line.split()[-1])))
        raise ConnectionError("nats-server closed the connection")


class Nats:
    """Has the interface of `Holdfast`. The line is cut until `connect`."""

    def __init__(self, sandbox: Sandbox, line: Line, program: Path) -> None:
        self.line, self.shape = line, line.shape
        self.log = sandbox.path / "leaf.log"
        line.shape = replace(line.shape, loss=1)
        self.clients: dict[str, Client] = {}
        for host, domain in DOMAINS.items():
            leaf = f'listen: "{CENTRE}:7422", authorization {{ timeout: 30 }}'
            if host == SITE:
                leaf = f'remotes: [{{url: "nats://{CENTRE}:7422", first_info_timeout: "30s"}}], dial_timeout: "30s"'
                if not nats_accepts(f"leafnodes {{ {leaf} }}"):
                    leaf = f'remotes: [{{url: "nats://{CENTRE}:7422"}}]'
            config, log = sandbox.path / f"{domain}.conf", sandbox.path / f"{domain}.log"
            config.write_text(
                f'listen: "127.0.0.1:4222"\nserver_name: {domain}\nleafnodes {{ {leaf} }}\n'
                'write_deadline: "600s"\nping_max: 30\n'
                f'jetstream {{ store_dir: "{sandbox.path / domain}", domain: {domain} }}\n'
            )
            with line.at(host):
                sandbox.spawn(program, "-c", config, log=log)
                self.clients[host] = eventually(partial(Client, f"_INBOX.{domain}"), "nats-server")
        for name, writer in WRITERS.items():
            self._create(writer, name, subjects=[f"{name}.>"])

    def _create(self, host: str, name: str, **config: object) -> None:
        reply = self.clients[host].request(f"$JS.API.STREAM.CREATE.{name}", {"name": name, **config})
        assert "error" not in reply, reply

    def _create_mirrors(self) -> None:
        for name, writer in WRITERS.items():
            mirror = {"name": name, "external": {"api": f"$JS.{DOMAINS[writer]}.API"}}
            self._create(SITE if writer == CENTRE else CENTRE, name, mirror=mirror)

    def connect(self) -> None:
        """Connects without delay: at a 2 s round trip the leaf closes every handshake as stale."""
        self.line.shape = replace(self.shape, rtt=0, loss=0)
        eventually(self.links, "the leaf connection")
        time.sleep(1)
        self.line.shape = self.shape
        self._create_mirrors()

    def links(self) -> int:
        text = self.log.read_text()
        # The second is the wording of nats-server 2.9.
        return text.count("JetStream using domains") or text.count("JetStream Not Extended, adding deny ")

    def drops(self) -> int:
        return self.log.read_text().count("Leafnode connection closed")

    def write(self, host: str, namespace: str, values: Mapping[str, bytes]) -> None:
        for key, data in values.items():
            reply = self.clients[host].request(f"{namespace}.{key}", data)
            assert "error" not in reply, reply

    def read(self, host: str, namespace: str, key: str) -> bytes | None:
        query = {"last_by_subj": f"{namespace}.{key}"}
        reply = self.clients[host].request(f"$JS.API.STREAM.MSG.GET.{namespace}", query)
        return base64.b64decode(reply["message"]["data"]) if "message" in reply else None

    def publish(self, megabytes: int) -> None:
        chunks = range(megabytes * 1_000_000 // CHUNK_BYTES)
        self.write(CENTRE, "release", {str(number): os.urandom(CHUNK_BYTES) for number in chunks})

    def release_bytes(self) -> int:
        return int(self.clients[SITE].request("$JS.API.STREAM.INFO.release")["state"]["messages"]) * CHUNK_BYTES
