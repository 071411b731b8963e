# SPDX-License-Identifier: Apache-2.0
"""The servers that Holdfast is compared with."""

import getpass
import json
import os
import subprocess
from collections.abc import Sequence
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import Any

from harness import Sandbox, eventually, free_port, request
from harness.brokers import NATS_SERVER, nats_accepts
from harness.brokers.nats import Client
from harness.brokers.servers import Daemon
from harness.releases import from_debian13

FSYNC = "sync_interval: always"


@cache
def nats_program() -> Path:
    """A nats-server that can sync each write."""
    if NATS_SERVER.exists() and nats_accepts(f"jetstream {{ {FSYNC} }}"):
        return NATS_SERVER
    if "NATS_SERVER" in os.environ:
        raise RuntimeError(f"NATS_SERVER must name nats-server 2.10 or later, and {NATS_SERVER} does not")
    return next(from_debian13("nats-server").glob("usr/*bin/nats-server"))


def create_stream(port: int, name: str, **settings: object) -> Any:
    """Returns the stream's description. A cluster refuses or ignores the request until it has a leader."""
    replies = []

    def created() -> Any:
        client = Client(port)
        with closing(client.socket):
            client.socket.settimeout(2)
            try:
                body = json.dumps({"name": name, **settings}).encode()
                replies.append(client.request(f"$JS.API.STREAM.CREATE.{name}", body))
            except TimeoutError:
                return None
        return None if "error" in replies[-1] else replies[-1]

    try:
        return eventually(created, f"the stream {name}")
    except AssertionError as error:
        raise RuntimeError(f"{error}: {replies[-1:]}") from error


class JetStream:
    """One file stream for the subjects `rec.>`, with a server for each replica. `port` is its leader's."""

    def __init__(self, sandbox: Sandbox, replicas: int = 1, wrapper: Sequence[str] = ()) -> None:
        routes = {free_port(): f"127.0.0.1:{free_port()}" for _ in range(replicas)}
        self.sandbox = sandbox
        self.wrapper = wrapper
        self.monitor_ports = {port: free_port() for port in routes}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        for port, route in routes.items():
            folder = sandbox.path / f"nats-{port}"
            text = f'server_name: "{port}"\nlisten: "127.0.0.1:{port}"\n'
            text += f'http: "127.0.0.1:{self.monitor_ports[port]}"\n'
            text += f'jetstream {{ store_dir: "{folder}"\n{FSYNC} }}\n'
            if replicas > 1:
                urls = json.dumps([f"nats://{other}" for other in routes.values()])
                text += f'cluster {{ name: site, listen: "{route}", routes: {urls} }}\n'
            folder.with_suffix(".conf").write_text(text)
            self.start(port)
        stream = create_stream(port, "REC", subjects=["rec.>"], num_replicas=replicas)
        self.port = int(stream["cluster"]["leader"]) if replicas > 1 else port

    def start(self, port: int) -> None:
        config = self.sandbox.path / f"nats-{port}.conf"
        command = [*self.wrapper, str(nats_program()), "-c", str(config)]
        self.processes[port] = self.sandbox.spawn(*command, log=config.with_suffix(".log"))

    def count(self, port: int) -> int:
        """The messages in this server's own copy. The stream's API would answer for the leader."""
        return int(request(self.monitor_ports[port], "GET", "/jsz").json().get("messages", 0))


def event_loops(pid: int) -> int:
    """The threads of SwiftNIO's shared group, on which a meshd serves HTTP."""
    names = [path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/comm")]
    # A thread that a loop has started inherits its name.
    count = len({name for name in names if name.startswith("NIO-SGLTN-")})
    if count == 0:
        raise RuntimeError(f"meshd has no event loop among its threads: {names}")
    return count


class Nginx(Daemon):
    """Serves `folder`. Stop it with SIGTERM, or its workers remain."""

    def __init__(self, sandbox: Sandbox, workers: int, settings: str = "") -> None:
        super().__init__(sandbox)
        self.workers, self.settings = workers, settings

    def command(self) -> list[str | Path]:
        config = self.folder.with_suffix(".conf")
        config.write_text(
            f"user {getpass.getuser()}; worker_processes {self.workers}; daemon off; pid {self.folder}.pid;"
            f"error_log stderr; events {{}} http {{ access_log off; keepalive_requests 1000000000; {self.settings}"
            f"server {{ listen 127.0.0.1:{self.port} reuseport; root {self.folder}; }} }}"
        )
        return ["/usr/sbin/nginx", "-c", config]

    def worker_pids(self) -> list[int]:
        children = self.sandbox.run("/usr/bin/pgrep", "--parent", self.process.pid, check=False)
        return [int(pid) for pid in children.stdout.split()]

    def is_ready(self) -> bool:
        return len(self.worker_pids()) == self.workers
