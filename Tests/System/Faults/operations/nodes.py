# SPDX-License-Identifier: Apache-2.0
"""The processes and the storage of one enrolled server, on SQLite or on PostgreSQL."""

import shutil
import signal
import socket
from collections.abc import Collection, Sequence
from pathlib import Path

from harness import Server, eventually, find_bytes
from harness.pgcluster import Database, url_of

READY, STANDING_BY = "meshd: ready", "waiting as a standby"
# The search knows no table by name, so it also covers those of a later schema.
EVERY_ROW = r"""
    SET bytea_output = escape;
    SELECT format('COPY holdfast.%I TO STDOUT', tablename) FROM pg_tables WHERE schemaname = 'holdfast' \gexec
    SELECT * FROM pg_stats WHERE schemaname = 'holdfast';
"""


class Node:
    """A server on SQLite. `hosts[0]` receives the data directory from a join or a restore."""

    def __init__(self, *hosts: Server) -> None:
        self.hosts = hosts
        self.running: list[Server] = []
        self._flags: list[str] = []

    @property
    def active(self) -> Server:
        """The host that serves requests now."""
        return self.hosts[0]

    @property
    def addresses(self) -> str:
        return ",".join(host.address for host in self.hosts)

    def start(self, seeds: Sequence["Node"]) -> None:
        self._flags = [f"--mesh-seeds={','.join(seed.addresses for seed in seeds)}"] if seeds else []
        self._launch(self.hosts[0])
        self.hosts[0].wait_for_log(READY)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        while self.running:
            self.running.pop().stop(how)

    def wipe(self) -> None:
        self.stop(signal.SIGKILL)
        for host in self.hosts:
            shutil.rmtree(host.data)

    def search_files(self, needles: Collection[bytes]) -> set[bytes]:
        return {needle for host in self.hosts for found in find_bytes(host.data, needles).values() for needle in found}

    def search_rows(self, needles: Collection[bytes]) -> set[bytes]:
        return set()

    def _launch(self, host: Server, *flags: str) -> None:
        earlier = len(list(host.sandbox.path.glob(f"{host.name}.*.log")))
        host.log = host.sandbox.path / f"{host.name}.{earlier + 1}.log"
        host.start(*self._flags, *flags, wait=False)
        self.running.append(host)


class PostgresNode(Node):
    """A lease holder and its standby, with a database of their own."""

    def __init__(self, cluster: Database, *hosts: Server) -> None:
        super().__init__(*hosts)
        self._cluster, self._database = cluster, hosts[0].name
        self._dump: Path = cluster.sandbox.path / f"{self._database}.dump"
        self._recreate_database()

    @property
    def active(self) -> Server:
        # The lease can also move while its holder restarts for a rotation. A standby opens no port.
        return next(filter(is_listening, self.hosts), self.hosts[0])

    def start(self, seeds: Sequence[Node]) -> None:
        first, standby = self.hosts
        if not standby.data.exists():
            shutil.copytree(first.data, standby.data, ignore=shutil.ignore_patterns("restored-tables"))
        super().start(seeds)
        self._add_standby(standby)

    def wipe(self) -> None:
        super().wipe()
        self._recreate_database()

    def take_over(self, cause: str) -> None:
        """Make the holder fail, wait for the standby to serve, and bring the former holder back as the standby."""
        holder = eventually(lambda: next(filter(is_listening, self.hosts), None), "a lease holder")
        [standby] = [host for host in self.hosts if host is not holder]
        holder.process.send_signal({"stop": signal.SIGTERM, "crash": signal.SIGKILL, "freeze": signal.SIGSTOP}[cause])
        eventually(lambda: is_listening(standby), f"{standby.name} to take over")
        if cause == "freeze":
            earlier = holder.log.read_text().count(STANDING_BY)
            holder.process.send_signal(signal.SIGCONT)
            holder.wait_for_log(STANDING_BY, earlier + 1)
        else:
            holder.process.wait(holder.stop_seconds)
            self.running.remove(holder)
            self._add_standby(holder)

    def dump(self) -> None:
        self._cluster.tool("pg_dump", "--format=custom", "--schema=holdfast", f"--file={self._dump}", self._database)

    def restore_dump(self) -> None:
        """Follow the manual, which leaves the hosts running."""
        self._recreate_database()
        self._cluster.tool("pg_restore", "--exit-on-error", f"--dbname={self._database}", self._dump)

    def analyse(self) -> None:
        """Let the planner sample the rows, as autovacuum would in time."""
        self._cluster.sql("ANALYZE", self._database)

    def search_rows(self, needles: Collection[bytes]) -> set[bytes]:
        script = self._cluster.sandbox.path / "every-row.sql"
        script.write_text(EVERY_ROW)
        rows = self._cluster.tool("psql", "-XAtq", "--set=ON_ERROR_STOP=1", f"--file={script}", self._database)
        return {needle for needle in needles if needle.decode() in rows}

    def _add_standby(self, host: Server) -> None:
        self._launch(host)
        # It takes the lease at once if the holder is just restarting for a rotation.
        eventually(lambda: STANDING_BY in host.log.read_text() or is_listening(host), f"{host.name} to stand by")

    def _recreate_database(self) -> None:
        self._cluster.tool("dropdb", "--force", "--if-exists", self._database)
        self._cluster.tool("createdb", "--owner=holdfast", self._database)

    def _launch(self, host: Server, *flags: str) -> None:
        url = f"{url_of(self._cluster).rpartition('/')[0]}/{self._database}"
        super()._launch(host, f"--store-url={url}", *flags)


def is_listening(host: Server) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", host.http_port)) == 0
