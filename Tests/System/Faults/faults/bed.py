# SPDX-License-Identifier: Apache-2.0
"""The test bed: a centre, and a shop of two servers behind an emulated WAN link."""

import shutil
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from chaos.network import Network
from harness import Mesh, Sandbox
from harness.network.line import CENTRE

from .host import HTTP_PORT, MESH_PORT, Host

SHOP = "s1"


def has_tls(programs: Path) -> bool:
    """The check fails either way, because the files do not exist, but a program without TLS says that first."""
    with Sandbox(programs) as sandbox:
        files = "--data=none", "--http-tls-certificate=none", "--http-tls-key=none"
        return "built without TLS" not in sandbox.run("meshd", "--check", *files, check=False).stderr


class Bed:
    """Moves the calling process into private network and mount namespaces, so each row needs its own process."""

    def __init__(self, programs: Path, cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        self.network = Network()
        # The router's rules must not see frames that only cross its switch.
        if (bridge_filter := Path("/proc/sys/net/bridge/bridge-nf-call-iptables")).exists():
            bridge_filter.write_text("0")
        # With a TCP table of its own, a host lists its connections without scanning the whole machine's table.
        if (table_size := Path("/proc/sys/net/ipv4/tcp_child_ehash_entries")).exists():
            table_size.write_text("1024")
        self.sandbox = cleanup.enter_context(Sandbox(programs))
        self.mesh = Mesh(self.sandbox)
        self.has_tls = has_tls(programs)
        self.seed = f"{CENTRE}:{MESH_PORT}"
        self.entrances = [CENTRE]
        """The IP addresses to which the seed leads."""
        self.sealed = False
        self.failures: list[str] = []
        """Broken promises other than wrong reports."""
        self._numbers = count(1)
        self.centre = self.new_host("hq", "centre")
        self.hosts = [self.centre, self.new_host(SHOP, "a"), self.new_host(SHOP, "b")]
        """The current members of the mesh."""
        self.gateways: list[Host] = []
        """The servers of the shop that have a connection to the centre. `wait` keeps this up to date."""
        self.gateways_since = time.monotonic()
        self.sole_gateways: list[Host] = []
        """The servers that in turn had the shop's only connection, for at least five seconds."""

    @property
    def shop(self) -> list[Host]:
        return [host for host in self.hosts if host.site == SHOP]

    @property
    def edges(self) -> list[Host]:
        return [host for host in self.hosts if host.site != self.centre.site]

    def others(self, host: Host) -> list[Host]:
        return [other for other in self.hosts if other is not host]

    def new_address(self) -> str:
        """Connect a host to the shop's LAN."""
        return self.network.add_host(next(self._numbers))

    def new_host(self, site: str, name: str) -> Host:
        address = CENTRE if site == "hq" else self.new_address()
        host = Host(self.sandbox, self.network, site, name, address)
        self.cleanup.callback(host.disk.detach)
        return host

    def issue_certificate(self, site: str) -> None:
        """Issue the site's certificate for its current addresses, and copy it to its servers."""
        hosts = [host for host in self.hosts if host.site == site]
        folder = Path(tempfile.mkdtemp(dir=self.sandbox.path))
        names = [f"--host={host.address}" for host in hosts]
        self.centre.ctl("site", "certificate", site, *names, f"--keys={self.mesh.keys}", f"--out={folder}")
        for host in hosts:
            for setting, suffix in (("MESH_HTTP_TLS_KEY", "key"), ("MESH_HTTP_TLS_CERTIFICATE", "crt")):
                host.settings[setting] = str(self.sandbox.path / f"{host.name}.{suffix}")
                shutil.copy(folder / f"{site}.{suffix}", host.settings[setting])

    def start(self) -> None:
        for site in {host.site for host in self.hosts if self.has_tls}:
            self.issue_certificate(site)
        for host in self.hosts:
            host.settings["MESH_HTTP_LISTEN"] = f"0.0.0.0:{HTTP_PORT}"
            if not self.has_tls:
                host.settings["MESH_HTTP_PLAINTEXT"] = "true"
            sealed = ["--sealed"] if self.sealed and host is not self.centre else []
            host.ctl("join", self.mesh.ticket(host.name, host.site), f"--data={host.data}", *sealed)
            if host in self.edges:
                host.settings["MESH_MESH_SEEDS"] = self.seed
            host.start()
        self.mesh.namespace(self.centre, "orders", "log", audience="site", writers="site")
        self.mesh.namespace(self.centre, "prices", "register", writers="central")

    def _observe(self) -> None:
        for host in self.hosts:
            host.supervise()
        linked = [host for host in self.shop if any(map(host.is_connected_to, self.entrances))]
        if linked != self.gateways:
            self.gateways, self.gateways_since = linked, time.monotonic()
        elif len(linked) == 1 and linked != self.sole_gateways[-1:] and time.monotonic() > self.gateways_since + 5:
            self.sole_gateways += linked

    def wait(self, condition: Callable[[], object], seconds: float) -> bool:
        """Poll a condition, and supervise the servers meanwhile. Returns whether it came true."""
        deadline = time.monotonic() + seconds
        while not condition():
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.5)
            self._observe()
        return True

    def idle(self, seconds: float) -> None:
        self.wait(lambda: False, seconds)

    def save_logs(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        for log in self.sandbox.path.glob("*.log"):
            shutil.copy(log, directory)
