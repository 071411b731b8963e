# SPDX-License-Identifier: Apache-2.0
"""Servers on loopback with discovery off, and a mesh that enrols them."""

import http.client
import json
import os
import signal
import socket
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Any

from .sandbox import Sandbox, eventually, free_port


class ExitCode(IntEnum):
    """The exit codes of meshctl. The other programs use some of them."""

    SUCCESS = 0
    ERROR = 1
    DEGRADED = 2
    BLOCKED = 3
    NOT_FOUND = 4
    USAGE = 64


@dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


def request(
    target: int | Path,
    method: str,
    path: str,
    body: object = None,
    headers: Mapping[str, str] | None = None,
    timeout: float = 60,
) -> Response:
    """Send one request to a loopback port or a Unix socket. A body other than bytes is sent as JSON."""
    fields = dict(headers or {})
    if body is not None and not isinstance(body, bytes):
        body = json.dumps(body).encode()
        fields.setdefault("Content-Type", "application/json")
    port = target if isinstance(target, int) else None
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)) as connection:
        if isinstance(target, Path):
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(timeout)
            connection.sock.connect(str(target))
        connection.request(method, path, body, fields)
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())


class Server:
    """A data directory in a sandbox, and the process that serves it. Set `programs` to change its release."""

    process: subprocess.Popen[bytes]
    wrapper: Sequence[str] = ()
    """A command that runs meshd, such as prlimit with its options."""
    stop_seconds: float = 60

    def __init__(self, sandbox: Sandbox, name: str) -> None:
        self.sandbox = sandbox
        self.name = name
        self.programs = sandbox.programs
        self.data = sandbox.path / name
        self.log = sandbox.path / f"{name}.log"
        self.http_port = free_port()
        self.address = f"127.0.0.1:{free_port()}"

    @property
    def page_port(self) -> int:
        return self.http_port + 10_000

    @property
    def flags(self) -> list[str]:
        return [
            f"--data={self.data}",
            f"--http-listen=127.0.0.1:{self.http_port}",
            f"--mesh-listen={self.address}",
            "--discovery-enabled=false",
        ]

    def start(self, *flags: object, wait: bool = True) -> None:
        meshd = self.programs / "meshd"
        command: list[str | Path] = ["/usr/bin/env", *self.wrapper, meshd] if self.wrapper else [meshd]
        self.process = self.sandbox.spawn(*command, *self.flags, *flags, log=self.log)
        if wait:
            self.wait_for_log("meshd: ready")

    def wait_for_log(self, text: str, count: int = 1) -> None:
        def logged() -> bool:
            ended = self.process.poll() is not None
            found = self.log.read_text().count(text) >= count
            assert found or not ended, f"{self.name} exited {self.process.returncode}: {self.log.read_text()}"
            return found

        eventually(logged, f"'{text}' in the log of {self.name}")

    def wait_until_caught_up(self) -> None:
        """Wait until a new or restored server has all that a peer has. Until then it may answer 503."""
        marker = self.data / "mesh.sqlite-catching-up"
        eventually(lambda: not marker.exists(), f"{self.name} to catch up")

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        self.process.send_signal(how)
        return self.process.wait(self.stop_seconds)

    def cpu_seconds(self) -> float:
        """The user and system time of the running process."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def ctl(self, *arguments: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.sandbox.run(self.programs / "meshctl", *arguments, check=check, env={"MESH_DATA": str(self.data)})

    def http(self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> Response:
        return request(self.http_port, method, path, body, headers)

    def admin(self, method: str, path: str, body: object = None) -> Response:
        return request(self.data / "admin.sock", method, path, body)


class Mesh:
    """The throwaway keys of a new mesh."""

    def __init__(self, sandbox: Sandbox, name: str = "test") -> None:
        self.sandbox = sandbox
        self.keys = sandbox.path / "keys"
        sandbox.run("meshctl", "mesh", "create", self.keys, f"--name={name}")

    def ticket(self, name: str, site: str = "hq", central: bool | None = None) -> Path:
        """Issue a ticket. By default, servers of the site 'hq' are central."""
        if central is None:
            central = site == "hq"
        path = self.sandbox.path / f"{name}.ticket"
        place = [f"--site={site}", f"--node={name}", *(["--central"] if central else [])]
        command = ["meshctl", "ticket", "create", f"--keys={self.keys}", f"--out={path}", *place]
        # A second ticket for a name needs --yes, which the previous release does not take.
        if self.sandbox.run(*command, check=False).returncode:
            self.sandbox.run(*command, "--yes")
        return path

    def join(self, name: str, site: str = "hq", sealed: bool = False, central: bool | None = None) -> Server:
        """Enrol a server without starting it. Link it with start("--mesh-seeds", other.address)."""
        server = Server(self.sandbox, name)
        ticket = self.ticket(name, site, central)
        server.ctl("join", ticket, f"--data={server.data}", *(["--sealed"] if sealed else []))
        return server

    def namespace(self, centre: Server, name: str, merge: str, audience: str = "all", writers: str = "any") -> None:
        policy = [f"--audience={audience}", f"--writers={writers}", f"--merge={merge}"]
        centre.ctl("namespace", "create", name, f"--keys={self.keys}", *policy)
