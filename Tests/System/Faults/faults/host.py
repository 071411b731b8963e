# SPDX-License-Identifier: Apache-2.0
"""A server with its own network namespace and disk."""

import http.client
import json
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import count
from pathlib import Path

from chaos.network import Network
from harness import Response, Sandbox, Server

from .disk import Disk

HTTP_PORT = 7373
MESH_PORT = 7374
RESTART_SECONDS = 2
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname = False
UNVERIFIED.verify_mode = ssl.CERT_NONE
# Unlike TLS 1.3, this version resumes a session without a key exchange, which would be most of the cost of a poll.
UNVERIFIED.maximum_version = ssl.TLSVersion.TLSv1_2

_tables = count(1)


class Host(Server):
    """`name` is the server's name in its site, and `address` is the host's IP address."""

    def __init__(self, sandbox: Sandbox, network: Network, site: str, name: str, address: str) -> None:
        super().__init__(sandbox, name)
        self.network = network
        self.site = site
        self.full_name = f"{site}/{name}"
        self.address = address
        self.disk = Disk(self.data)
        self.data = self.disk.path / "data"
        self.settings: dict[str, str] = {}
        """Environment variables for meshd."""
        self.crashes: list[int] = []
        self._session: ssl.SSLSession | None = None
        self._starts = count(1)
        self._supervised = False
        self._restart_at: float | None = None

    def start(self, *flags: object, wait: bool = True) -> None:
        self.log = self.sandbox.path / f"{self.name}.{next(self._starts):03}.log"
        # Under libfaketime a Swift program does not see its arguments, so all settings are variables.
        settings = [f"{name}={value}" for name, value in (self.settings | {"MESH_DATA": str(self.data)}).items()]
        command = [*settings, self.programs / "meshd", *flags]
        with self.network.at(self.address):
            self.process = self.sandbox.spawn("/usr/bin/setpriv", "--pdeathsig=KILL", "env", *command, log=self.log)
        self._supervised, self._restart_at = True, None
        if wait:
            self.wait_for_log("meshd: ready")

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        self._supervised = False
        return super().stop(how)

    def crash(self) -> None:
        """Kill the server, and leave its restart to `supervise`."""
        self._restart_at = time.monotonic() + RESTART_SECONDS
        self.process.kill()

    def supervise(self) -> None:
        """Restart a server that exited by itself, as the packaged systemd unit does."""
        if not self._supervised or (status := self.process.poll()) is None:
            return
        if self._restart_at is None:
            self.crashes.append(status)
            self._restart_at = time.monotonic() + RESTART_SECONDS
        elif time.monotonic() >= self._restart_at:
            self.start(wait=False)

    @contextmanager
    def connect(self, timeout: float, admin: bool = False) -> Iterator[http.client.HTTPConnection]:
        """Connect as a client on this host, which no network fault affects. Certificates are not verified."""
        with closing(http.client.HTTPConnection("127.0.0.1", HTTP_PORT, timeout=timeout)) as connection:
            with self.network.at(self.address):
                connection.sock = socket.socket(socket.AF_UNIX if admin else socket.AF_INET)
            connection.sock.settimeout(timeout)
            connection.sock.connect(str(self.data / "admin.sock") if admin else ("127.0.0.1", HTTP_PORT))
            if "MESH_HTTP_TLS_KEY" in self.settings and not admin:
                connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection.sock = UNVERIFIED.wrap_socket(connection.sock, session=self._session)
                if not connection.sock.session_reused:
                    self._session = connection.sock.session
            yield connection

    def fetch(self, path: str, put: object = None, timeout: float = 10, admin: bool = False) -> Response | None:
        """GET a path, or PUT a JSON value. Returns None without a complete response."""
        try:
            with self.connect(timeout, admin) as connection:
                if put is None:
                    connection.request("GET", path)
                else:
                    connection.request("PUT", path, json.dumps(put), {"Content-Type": "application/json"})
                response = connection.getresponse()
                return Response(response.status, response.headers, response.read())
        except (OSError, http.client.HTTPException):
            return None

    def status_of(self, path: str, timeout: float = 10) -> int | None:
        response = self.fetch(path, timeout=timeout)
        return response.status if response else None

    def is_connected_to(self, address: str) -> bool:
        """Whether the kernel has an established TCP connection between this host and the address."""
        with self.network.at(self.address):
            rows = [line.split() for line in Path("/proc/thread-self/net/tcp").read_text().splitlines()[1:]]
        remote, established = socket.inet_aton(address)[::-1].hex().upper(), "01"
        return any(row[2].startswith(remote) and row[3] == established for row in rows)

    def can_connect(self, address: str) -> bool:
        """Whether a TCP handshake from this host with the mesh port of the address succeeds."""
        with self.network.at(self.address), socket.socket() as probe:
            probe.settimeout(1)
            return probe.connect_ex((address, MESH_PORT)) == 0

    def can_send(self, other: "Host") -> bool:
        """Whether a datagram from this host arrives at the other."""
        with self.network.at(other.address), socket.socket(type=socket.SOCK_DGRAM) as receiver:
            receiver.bind((other.address, 0))
            receiver.settimeout(1)
            with self.network.at(self.address), socket.socket(type=socket.SOCK_DGRAM) as sender:
                try:
                    sender.sendto(b"probe", receiver.getsockname())
                    return receiver.recv(16) == b"probe"
                except OSError:
                    return False


@contextmanager
def firewall(network: Network, address: str, hook: str, *rules: str, kind: str = "filter") -> Iterator[None]:
    """Apply nftables rules at one hook of a host or the router."""

    def nft(*commands: str) -> None:
        with network.at(address):
            subprocess.run(["nft", "-f", "-"], input="\n".join(commands), text=True, check=True)

    table = f"ip fault_{next(_tables)}"
    nft(
        f"add table {table}",
        f"add chain {table} rules {{ type {kind} hook {hook} priority 0; }}",
        *(f"add rule {table} rules {rule}" for rule in rules),
    )
    try:
        yield
    finally:
        nft(f"delete table {table}")
