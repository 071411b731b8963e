# SPDX-License-Identifier: Apache-2.0
"""A mesh whose files become an archive."""

import itertools
import json
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import Mesh, Sandbox, Server
from harness.brokers import Postgres
from harness.brokers.servers import USER

# Servers remember their peers' addresses and dial them again in a test. These are below the harness's ports.
_ports: Iterator[int] = itertools.count(9700)


def fixed_port() -> int:
    return next(_ports)


class RecordedServer(Server):
    """`more_flags` apply to every start."""

    def __init__(self, sandbox: Sandbox, name: str) -> None:
        super().__init__(sandbox, name)
        self.address = f"127.0.0.1:{fixed_port()}"
        self.more_flags: list[str] = []

    @property
    def flags(self) -> list[str]:
        return [*super().flags, *self.more_flags]


class Recording(Mesh):
    """`source` is the release's checkout. `central_flags` go to the servers of the site 'hq' that join from then on."""

    def __init__(self, sandbox: Sandbox, source: Path, archive: Path) -> None:
        super().__init__(sandbox)
        self.source = source
        self.archive = archive
        self.central_flags: list[str] = []

    def join(self, name: str, site: str = "hq", sealed: bool = False, central: bool | None = None) -> Server:
        server = RecordedServer(self.sandbox, super().join(name, site, sealed, central).name)
        if site == "hq":
            server.more_flags = self.central_flags
        return server

    def dump(self, server: Postgres, database: str) -> None:
        """Write dump.sql. Plain SQL loads into any later PostgreSQL."""
        source = ["-h", server.folder, "-p", server.port, "-U", USER, "-d", database]
        self.sandbox.run("/usr/bin/pg_dump", *source, "--file=dump.sql")

    def save(self, expected: dict[str, Any], *names: str) -> None:
        """Archive the expected results, the mesh's keys, and the named files of the sandbox."""
        (self.sandbox.path / "expected.json").write_text(json.dumps(expected, indent=1))
        with tarfile.open(self.archive, "w:xz") as archive:
            for name in ("expected.json", "keys", *names):
                archive.add(self.sandbox.path / name, name)


def stop(*servers: Server) -> None:
    for server in servers:
        assert server.stop() == 0, server.log.read_text()
