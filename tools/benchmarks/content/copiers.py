# SPDX-License-Identifier: Apache-2.0
"""Holdfast and its peers. Each copies one folder from the centre to both servers of the shop, durably."""

import http.client
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import Protocol
from xml.etree import ElementTree

from benchbed import Bed, memory_mib
from harness import TOP, eventually

from .fleet import PATIENCE, Fleet, compare, require
from .network import CENTRE, SHOP, Network


class Copier(Protocol):
    def __init__(self, bed: Bed, network: Network, source: Path) -> None:
        """Starts and connects the servers, which do not read the source yet."""

    def copy(self, changed: list[Path]) -> None:
        """Returns when both servers have the source. `changed` only tells the benchmark what to wait for."""

    def verify(self) -> None: ...

    def peaks_mib(self) -> dict[str, float]: ...


class Holdfast:
    def __init__(self, bed: Bed, network: Network, source: Path) -> None:
        self.fleet, self.source = Fleet(bed, network), source

    def copy(self, changed: list[Path]) -> None:
        self.fleet.await_release("bench", self.fleet.publish("bench", self.source))

    def verify(self) -> None:
        self.fleet.verify("bench", self.source)

    def peaks_mib(self) -> dict[str, float]:
        return self.fleet.peaks_mib()


class Rsync:
    """Pushes to two daemons at once, without encryption, and syncs each file."""

    flags: tuple[str, ...] = ("--fsync",)

    def __init__(self, bed: Bed, network: Network, source: Path) -> None:
        self.bed, self.network, self.source = bed, network, source
        for host in SHOP:
            (bed.path / host).mkdir()
            config = bed.path / f"{host}.conf"
            config.write_text(
                f"uid = 0\ngid = 0\nreverse lookup = no\n[copy]\npath = {bed.path / host}\nread only = no\n"
            )
            with network.at(host):
                bed.start("rsync", "--daemon", "--no-detach", f"--config={config}", f"--log-file={config}.log")
            self._await_daemon(host)

    def _await_daemon(self, host: str) -> None:
        with self.network.at(CENTRE):
            listing = ["rsync", f"rsync://{host}/"]
            eventually(lambda: self.bed.run("/usr/bin/env", *listing, check=False).returncode == 0, "rsync")

    def _push(self, host: str) -> None:
        # Without the window, a change within the second of the previous one would be missed.
        options = ["--archive", "--delete", "--modify-window=-1", *self.flags]
        with self.network.at(CENTRE):
            self.bed.run("/usr/bin/env", "rsync", *options, f"{self.source}/", f"{host}::copy", timeout=PATIENCE)

    def copy(self, changed: list[Path]) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(self._push, SHOP))

    def verify(self) -> None:
        for host in SHOP:
            compare(self.source, self.bed.path / host)

    def peaks_mib(self) -> dict[str, float]:
        return {}


class RsyncThenSync(Rsync):
    """Syncs the file system once at the end instead."""

    flags = ()

    def copy(self, changed: list[Path]) -> None:
        super().copy(changed)
        subprocess.run(["sync", "--file-system", self.bed.path], check=True)


@cache
def syncthing_program() -> Path:
    """Call it before leaving the host's network. Debian 12 has Syncthing 1, so conda-forge comes first."""
    if "SYNCTHING" in os.environ:
        return Path(os.environ["SYNCTHING"]).resolve()
    if not shutil.which("micromamba"):
        subprocess.run([TOP / "cluster/packages", "syncthing"], check=True)
        return Path("/usr/bin/syncthing")
    prefix: Path = TOP / ".build/bench/syncthing"
    if not (prefix / "bin/syncthing").exists():
        subprocess.run(["micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge", "syncthing=2"], check=True)
    return prefix / "bin/syncthing"


SYNCTHING_CONFIG = """<configuration version="{version}">
  <folder id="copy" path="{folder}" type="{role}" rescanIntervalS="0" fsWatcherEnabled="false">
    {members}<paused>{paused}</paused><markerName>.</markerName><pullerDelayS>0</pullerDelayS>
  </folder>
  {devices}
  <gui enabled="true" tls="false"><address>127.0.0.1:8384</address><apikey>bench</apikey></gui>
  <options>
    <listenAddress>tcp://{host}:22000</listenAddress>
    <globalAnnounceEnabled>false</globalAnnounceEnabled><localAnnounceEnabled>false</localAnnounceEnabled>
    <relaysEnabled>false</relaysEnabled><natEnabled>false</natEnabled><stunKeepaliveStartS>0</stunKeepaliveStartS>
    <autoUpgradeIntervalH>0</autoUpgradeIntervalH><urAccepted>-1</urAccepted>
    <crashReportingEnabled>false</crashReportingEnabled><startBrowser>false</startBrowser>
    <setLowPriority>false</setLowPriority><reconnectionIntervalS>5</reconnectionIntervalS>
  </options>
</configuration>"""


class Syncthing:
    """Three devices that are all connected. Each scan is requested, so no timer delays it."""

    def __init__(self, bed: Bed, network: Network, source: Path) -> None:
        self.bed, self.network, self.source = bed, network, source
        self.is_paused = True
        self.homes = {host: bed.path / f"{host}-home" for host in (CENTRE, *SHOP)}
        generated = {host: self._generate(home) for host, home in self.homes.items()}
        ids = {host: config.findall("device")[0].attrib["id"] for host, config in generated.items()}
        for host, home in self.homes.items():
            folder = source if host == CENTRE else bed.path / host
            folder.mkdir(exist_ok=True)
            config = SYNCTHING_CONFIG.format(
                version=generated[host].attrib["version"],
                host=host,
                folder=folder,
                role="sendonly" if host == CENTRE else "sendreceive",
                paused=str(host == CENTRE).lower(),
                members="".join(f'<device id="{each}"/>' for each in ids.values()),
                devices="".join(f'<device id="{ids[at]}"><address>tcp://{at}:22000</address></device>' for at in ids),
            )
            (home / "config.xml").write_text(config)
        self.processes = {host: self._start(host) for host in self.homes}
        eventually(self._is_connected, "Syncthing's connections")

    def _generate(self, home: Path) -> ElementTree.Element:
        self.bed.run(syncthing_program(), "generate", f"--home={home}")
        return ElementTree.parse(home / "config.xml").getroot()

    def _start(self, host: str) -> subprocess.Popen[bytes]:
        options = [f"--home={self.homes[host]}", "--no-browser", "--no-restart", "--no-upgrade"]
        # The variable makes this process the server instead of its supervisor.
        with self.network.at(host):
            return self.bed.start("STMONITORED=yes", syncthing_program(), "serve", *options, log=f"{host}.log")

    def _call(self, host: str, method: str, path: str, body: str | None = None) -> bytes:
        with self.network.at(host), closing(http.client.HTTPConnection("127.0.0.1", 8384, PATIENCE)) as connection:
            connection.request(method, f"/rest/{path}", body, {"X-API-Key": "bench"})
            response = connection.getresponse()
            result = response.read()
        assert response.status == 200, result
        return result

    def _is_connected(self) -> bool:
        return all(self._call(host, "GET", "system/connections").count(b'"connected": true') == 2 for host in SHOP)

    def copy(self, changed: list[Path]) -> None:
        if self.is_paused:
            self._call(CENTRE, "PATCH", "config/folders/copy", '{"paused": false}')
            self.is_paused = False
        else:
            self._call(CENTRE, "POST", "db/scan?folder=copy")
        # Its status costs database queries, which would slow it. A file gets its name and time once it is synced.
        waiting = [(path, self.bed.path / host / path.relative_to(self.source)) for path in changed for host in SHOP]

        def has_all() -> bool:
            while waiting:
                original, copy = waiting[-1]
                if not copy.exists() or copy.stat().st_mtime_ns != original.stat().st_mtime_ns:
                    return False
                waiting.pop()
            return True

        require(has_all, "Syncthing's copies")

    def verify(self) -> None:
        for host in SHOP:
            compare(self.source, self.bed.path / host)

    def peaks_mib(self) -> dict[str, float]:
        return {host: round(memory_mib(process.pid, "VmHWM"), 1) for host, process in self.processes.items()}
