# SPDX-License-Identifier: Apache-2.0
"""A central server and a site server at the two ends of a line."""

import base64
import os
from collections.abc import Mapping
from dataclasses import replace

from harness import Mesh, Sandbox, eventually
from harness.network.line import CENTRE, SITE, Line


class Holdfast:
    """Starts with the namespaces replicated and the site disconnected."""

    def __init__(self, sandbox: Sandbox, line: Line) -> None:
        self.line = line
        self.mesh = Mesh(sandbox)
        self.servers = {CENTRE: self.mesh.join("centre"), SITE: self.mesh.join("shop", "s1")}
        self.centre, self.site = self.servers.values()
        shape, line.shape = line.shape, replace(line.shape, kbit=10_000, rtt=0, loss=0, mtu=1500)
        # Another port than later, so that the site remembers no working address.
        self._start(CENTRE, 7000)
        for name in ("prices", "products", "orders", "backlog"):
            self.mesh.namespace(self.centre, name, "register")
        self.write(CENTRE, "prices", {"ready": b"1"})
        self._start(SITE, 7000, f"--mesh-seeds={CENTRE}:7000")
        eventually(lambda: self.read(SITE, "prices", "ready"), "the namespaces")
        self.centre.stop()
        self._start(CENTRE, 7374)
        line.shape = shape

    def _start(self, host: str, port: int, *flags: str) -> None:
        self.servers[host].address = f"{host}:{port}"
        with self.line.at(host):
            self.servers[host].start(*flags)

    def connect(self, *flags: str, seed: str = CENTRE) -> None:
        self.site.stop()
        self._start(SITE, 7374, f"--mesh-seeds={seed}:7374", *flags)

    def add_neighbours(self, count: int) -> None:
        """Starts further servers at the site, whose traffic with each other does not cross the line."""
        for number in range(1, count + 1):
            server = self.mesh.join(f"shop-{number}", "s1")
            server.address = f"{SITE}:{7374 + number}"
            with self.line.at(SITE):
                server.start(f"--mesh-seeds={SITE}:7374")
            server.wait_until_caught_up()
            self.servers[server.address] = server

    def links(self) -> int:
        """How many links the site has established since `connect`."""
        return self.site.log.read_text().count("Link up")

    def drops(self) -> int:
        return max(server.log.read_text().count("link_ended") for server in self.servers.values())

    def write(self, host: str, namespace: str, values: Mapping[str, bytes]) -> None:
        writes = [{"op": "put", "key": key, "base64": base64.b64encode(data).decode()} for key, data in values.items()]
        response = self.servers[host].admin("POST", "/v1/batch", {"namespace": namespace, "writes": writes})
        assert response.status < 300, response.body

    def read(self, host: str, namespace: str, key: str) -> bytes | None:
        response = self.servers[host].admin("GET", f"/v1/records/{namespace}/{key}")
        return response.body if response.status == 200 else None

    def publish(self, megabytes: int) -> None:
        folder = self.mesh.sandbox.path / "release"
        folder.mkdir()
        for number in range(megabytes):
            (folder / f"{number}.bin").write_bytes(os.urandom(1_000_000))
        self.centre.ctl("content", "publish", "signage", folder, f"--keys={self.mesh.keys}")

    def release_bytes(self) -> int:
        """Bytes of the release on the site's disk. Missing ranges read as zeros, as does 1 in 256 random bytes."""
        files = (path.read_bytes() for path in self.site.data.glob("content/signage/trees/*/*.bin"))
        return sum(len(data) - data.count(0) for data in files) * 256 // 255
