# SPDX-License-Identifier: Apache-2.0
"""A central server and a shop of two servers."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from benchbed import Bed, memory_mib
from harness import Server, eventually

from .network import CENTRE, GATEWAY, NEIGHBOUR, SHOP, Network

Figures = dict[str, Any]
MESH_PORT = 7374
PATIENCE = 900


def arrives(probe: Callable[[], object], seconds: float) -> bool:
    """Polls faster than the harness does, because the wait is timed."""
    deadline = time.monotonic() + seconds
    while not probe():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.02)
    return True


def require(probe: Callable[[], object], what: str) -> None:
    if not arrives(probe, PATIENCE):
        raise TimeoutError(f"waited {PATIENCE} s for {what}")


def compare(source: Path, copy: Path) -> None:
    subprocess.run(["diff", "--recursive", "--brief", source, copy], check=True)


class Fleet:
    """Starts linked, with default settings and the namespaces `orders`, `backlog` and `files`."""

    def __init__(self, bed: Bed, network: Network) -> None:
        self.bed, self.network = bed, network
        bed.env["XDG_CACHE_HOME"] = str(bed.path / "cache")
        self.centre = bed.mesh.join("centre")
        self.gateway = bed.mesh.join("gateway", "shop")
        self.neighbour = bed.mesh.join("neighbour", "shop")
        self.shop = [self.gateway, self.neighbour]
        self.servers = {CENTRE: self.centre, GATEWAY: self.gateway, NEIGHBOUR: self.neighbour}
        self.meshctl_peak_mib = 0.0
        for host, server in self.servers.items():
            server.address = f"{host}:{MESH_PORT}"
        self.start(CENTRE)
        for name, merge in (("orders", "log"), ("backlog", "log"), ("files", "register")):
            bed.mesh.namespace(self.centre, name, merge, "site")
        self.start(*SHOP)
        for server in self.shop:
            self._await_link(server)

    def start(self, *hosts: str) -> None:
        flags = {
            CENTRE: [],
            GATEWAY: [f"--mesh-seeds={self.centre.address}", "--gateway-priority=9"],
            NEIGHBOUR: [f"--mesh-seeds={self.gateway.address}"],
        }
        for host in hosts:
            with self.network.at(host):
                self.servers[host].start(*flags[host])

    def _await_link(self, server: Server) -> None:
        server.wait_until_caught_up()
        path = f"/v1/records/orders/first-{server.name}?ack=central&wait=30s"
        eventually(lambda: server.admin("PUT", path, {}).status in (200, 201), f"an order of {server.name}")

    def publish(self, channel: str, folder: Path) -> str:
        """Returns the release's number."""
        # A child of this process would start with this process's peak.
        peak = self.bed.path / "meshctl.peak"
        command = [self.bed.programs / "meshctl", "content", "publish", channel, folder, f"--data={self.centre.data}"]
        result = self.bed.run("/usr/bin/time", "--format=%M", f"--output={peak}", *command, timeout=PATIENCE)
        self.meshctl_peak_mib = max(self.meshctl_peak_mib, int(peak.read_text()) / 1024)
        return result.stdout.split()[-1]

    def serves(self, channel: str, release: str) -> bool:
        """Whether both of the shop's servers have activated the release."""
        links = [server.data / "content" / channel / "active" for server in self.shop]
        return all(link.is_symlink() and link.readlink().name == release for link in links)

    def await_release(self, channel: str, release: str) -> None:
        require(lambda: self.serves(channel, release), f"{channel} {release}")

    def verify(self, channel: str, folder: Path) -> None:
        for server in self.shop:
            compare(folder, server.data / "content" / channel / "active")

    def progress(self, channel: str, release: str) -> float:
        """The largest fraction of the release that a server of the shop reports to have."""
        fractions = [0.0]
        for server in self.shop:
            for status in server.admin("GET", "/v1/content").json()["channels"]:
                own = status.get("own") or {}
                if status["channel"] == channel and own.get("target") == release and own.get("bytes_all"):
                    fractions.append(own["bytes_here"] / own["bytes_all"])
        return max(fractions)

    def peaks_mib(self) -> dict[str, float]:
        peaks = {server.name: memory_mib(server.process.pid, "VmHWM") for server in self.servers.values()}
        return {name: round(peak, 1) for name, peak in (peaks | {"meshctl": self.meshctl_peak_mib}).items()}
