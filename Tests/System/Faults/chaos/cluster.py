# SPDX-License-Identifier: Apache-2.0
"""A centre and the servers of a site, each on its own host and its own resizable disk."""

import http.client
import json
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path
from typing import Any
from urllib.parse import quote

from harness import Mesh, Sandbox, Server, eventually
from harness.network.line import CENTRE

from .checker import Snapshot
from .network import Network
from .receipts import numbers
from .workload import file_value

SITE = "s1"
HTTP_PORT = 7373
MESH_PORT = 7374
DISK_BYTES = 8 << 30
RECORDS = {"orders": "log", "carts": "register", "tabs": "fields", "receipts": "log"}
FILES = "photos"
HOLDS = "holds"
COUNTERS = "stock"
NAMESPACES = RECORDS | {FILES: "register", HOLDS: "register", COUNTERS: "counter"}
PROBES = "probes"


class Host(Server):
    """A server with default discovery that accepts clients from the network."""

    def __init__(self, mesh: Mesh, network: Network, name: str, ip: str, cleanup: ExitStack) -> None:
        super().__init__(mesh.sandbox, name)
        self.network = network
        self.ip = ip
        self.disk = self.data
        self.data = self.disk / "data"
        self.intact_since = 0.0
        """When it had refilled after the latest damage to its files; infinite until it has."""
        self._starts = count(1)
        self.disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "none", self.disk], check=True)
        cleanup.callback(lambda: subprocess.run(["umount", "--lazy", self.disk], check=True))
        self.ctl("join", mesh.ticket(name, "hq" if ip == CENTRE else SITE), f"--data={self.data}")

    @property
    def flags(self) -> list[str]:
        seeds = [] if self.ip == CENTRE else [f"--mesh-seeds={CENTRE}:{MESH_PORT}"]
        listen = [f"--http-listen={self.ip}:{HTTP_PORT}", f"--mesh-listen=0.0.0.0:{MESH_PORT}"]
        return [f"--data={self.data}", "--http-plaintext", "--store-volatile", *listen, *seeds]

    def start(self, *flags: object, wait: bool = True) -> None:
        self.log = self.sandbox.path / f"{self.name}.{next(self._starts):03}.log"
        with self.network.at(self.ip):
            super().start(*flags, wait=wait)

    def resize_disk(self, size: int) -> None:
        subprocess.run(["mount", "-o", f"remount,size={size}", self.disk], check=True)

    def status_for_clients(self, path: str, timeout: float = 1, token: str = "") -> int | None:
        """The status of a GET from the clients' host, or None without a response."""
        with closing(http.client.HTTPConnection(self.ip, HTTP_PORT, timeout=timeout)) as connection:
            try:
                connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
                return connection.getresponse().status
            except (OSError, http.client.HTTPException):
                return None

    def get(self, path: str) -> Any:
        return json.loads(self.read(path))

    def read(self, path: str) -> bytes:
        """Read through the admin socket, which no network fault affects."""
        try:
            response = self.admin("GET", path)
        except (OSError, http.client.HTTPException) as error:
            raise ConnectionError(f"{self.name}: GET {path}: {error!r}") from error
        if response.status != 200:
            raise ConnectionError(f"{self.name}: GET {path}: {response.status} {response.body!r}")
        return response.body

    def digests(self) -> dict[str, str]:
        return {s["scope"]: s["root"] for s in self.get("/v1/digest")["digests"] if not s["scope"].startswith("_")}

    def records(self, namespace: str) -> Iterator[Any]:
        return self.pages(f"/v1/records/{namespace}?site={SITE}&limit=1000", "records")

    def snapshot(self) -> Snapshot:
        def values(namespace: str) -> Iterator[tuple[str, Any]]:
            for record in self.records(namespace):
                yield f"{namespace}/{record['key']}", json.loads(record["text"])

        listed = self.pages("/v1/conflicts?limit=1000", "conflicts")
        # Log entries that share a key are judged with the records.
        conflicts = [item for item in listed if not item["versions"][0].get("twin")]
        files = [(key, file_value(self.read(f"/v1/files/{key}?site={SITE}"))) for key, _ in values(FILES)]
        return Snapshot(
            records=[record for namespace in (*RECORDS, HOLDS) for record in values(namespace)] + files,
            numbers={f"receipts/{record['key']}": numbers(record) for record in self.records("receipts")},
            counters={key: body["value"] for key, body in values(COUNTERS)},
            conflicts=frozenset(f"{item['scope'].partition('@')[0]}/{item['key']}" for item in conflicts),
        )

    def pages(self, path: str, member: str) -> Iterator[Any]:
        page = self.get(path)
        yield from page[member]
        while page.get("next"):
            page = self.get(f"{path}&after={quote(page['next'], safe='')}")
            yield from page[member]


class Cluster:
    """Starts with all servers linked, and the namespaces and the clients' token replicated."""

    def __init__(
        self, programs: Path, cleanup: ExitStack, servers: int = 3, namespaces: Mapping[str, str] = NAMESPACES
    ) -> None:
        self.network = Network()
        self.sandbox = cleanup.enter_context(Sandbox(programs))
        mesh = Mesh(self.sandbox)
        self.centre = Host(mesh, self.network, "centre", CENTRE, cleanup)
        self.site = [
            Host(mesh, self.network, f"{SITE}-{n}", self.network.add_host(n), cleanup) for n in range(1, servers + 1)
        ]
        self.hosts = [self.centre, *self.site]
        self._probes = count()
        for host in self.hosts:
            host.start()
        for name, merge in namespaces.items():
            mesh.namespace(self.centre, name, merge, audience="site", writers="site")
        mesh.namespace(self.centre, PROBES, "register")
        self.token: str = self.site[0].admin("POST", "/v1/tokens", {"name": "pos", "allow": ["*:w"]}).json()["secret"]

        def usable(host: Host) -> bool:
            paths = (f"/v1/records/{name}" for name in (*namespaces, PROBES))
            return all(host.status_for_clients(path, 10, self.token) == 200 for path in paths)

        eventually(lambda: all(map(usable, self.site)), "the namespaces and the token to reach the site")

    def write_probe(self, host: Host) -> str:
        """Write a record outside the workload and return its path. Where it arrives shows which links work."""
        path = f"/v1/records/{PROBES}/{next(self._probes)}"
        eventually(lambda: host.admin("PUT", path, True).status < 300, f"{host.name} to accept a write")
        return path


def wait_for_equal_digests(hosts: Sequence[Host], seconds: float) -> bool:
    """Decides only when to go on. The verdict does not rely on digests."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            first, *others = (host.digests() for host in hosts)
            if all(other == first for other in others):
                return True
        except ConnectionError:
            pass
        time.sleep(0.2)
    return False
