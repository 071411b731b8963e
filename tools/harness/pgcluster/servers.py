# SPDX-License-Identifier: Apache-2.0
"""PostgreSQL servers with a database for meshd, which an unprivileged role owns."""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

from harness import eventually
from harness.brokers import Certificates, Postgres
from harness.brokers.servers import PASSWORD, USER, Daemon
from harness.releases import from_debian13

NAME = "holdfast"


class Endpoint(Protocol):
    port: int


def url_of(*endpoints: Endpoint, host: str = "127.0.0.1") -> str:
    """A value for store.url. Of several endpoints, meshd uses the one that is the primary."""
    return f"postgresql://{NAME}@{','.join(f'{host}:{each.port}' for each in endpoints)}/{NAME}"


class Database(Postgres):
    """A primary. With certificates it offers TLS and requires a password."""

    def command(self) -> list[str | Path]:
        return [*super().command(), "--max_connections=300"]

    def start(self) -> None:
        is_new = not (self.folder / "data").exists()
        super().start()
        if is_new:
            self.sql(f"CREATE ROLE {NAME} LOGIN PASSWORD '{PASSWORD}'", database="postgres")
            self.sql(f"CREATE DATABASE {NAME} OWNER {NAME}", database="postgres")

    def sql(self, statement: str, database: str = NAME) -> str:
        """Run SQL as the superuser. Returns one line per row, with | between the columns."""
        return self.sandbox.run(*self._psql(database), "-c", statement).stdout.strip()

    def drop(self, statements: str) -> None:
        """Run one transaction that locks several tables beside a server, and repeat it if it loses a deadlock."""

        def commits() -> bool:
            result = self.sandbox.run(*self._psql(), "-c", statements, check=False)
            assert result.returncode == 0 or "deadlock detected" in result.stderr, result.stderr
            return result.returncode == 0

        eventually(commits, "a drop without a deadlock")

    def _psql(self, database: str = NAME) -> list[str]:
        psql = str(self.path_of("psql"))
        return [psql, "-XAtq", "-h", str(self.folder), "-p", str(self.port), "-U", USER, "-d", database]

    @contextmanager
    def transaction(self, statements: str) -> Iterator[None]:
        """Run statements that print nothing, and keep their REPEATABLE READ transaction open."""
        command = [*self._psql(), "-v", "ON_ERROR_STOP=1"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
            assert session.stdin and session.stdout
            begin = "SET lock_timeout = '30s'; BEGIN ISOLATION LEVEL REPEATABLE READ"
            print(f"{begin}; {statements}; SELECT 'open';", file=session.stdin, flush=True)
            assert session.stdout.readline() == "open\n"
            yield

    def stop_between_commits(self) -> None:
        """Crash while no server has a COMMIT in flight. A server restarts if it misses the response to one."""
        # Every transaction under a lease begins by locking a row of this table.
        with self.transaction("LOCK holdfast.store IN EXCLUSIVE MODE"):
            # A writer has one connection, so its next statement proves that it has had its last response.
            waits = "SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%NO KEY UPDATE%'"
            eventually(lambda: self.sql(waits), "the writer's next transaction")
            self.stop()

    def configure(self, setting: str, value: str) -> None:
        self.sql(f"ALTER SYSTEM SET {setting} = '{value}'")
        self.process.send_signal(signal.SIGHUP)
        eventually(lambda: self.sql(f"SHOW {setting}") == value, f"{setting} = {value}")

    def count_statements(self) -> None:
        """Restart with pg_stat_statements."""
        self.sql("ALTER SYSTEM SET shared_preload_libraries = pg_stat_statements")
        self.stop()
        self.start()
        self.sql("CREATE EXTENSION pg_stat_statements")

    def buffer_accesses(self) -> int:
        """The pages that all statements have accessed since `count_statements`."""
        return int(self.sql("SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements"))

    def cpu_seconds(self) -> float:
        """The user and system time of the server's processes, including those that have ended."""
        pid = self.process.pid
        ticks = 0
        for each in [str(pid), *Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]:
            try:
                ticks += sum(map(int, Path(f"/proc/{each}/stat").read_text().rsplit(")", 1)[1].split()[11:15]))
            except OSError:
                continue
        return ticks / os.sysconf("SC_CLK_TCK")


class Replica(Database):
    """An asynchronous streaming replica."""

    def __init__(self, primary: Database, name: str = "replica") -> None:
        super().__init__(primary.sandbox, primary.tls, name)
        self.primary = primary
        self.copy_from(primary)

    def catch_up(self) -> None:
        position = self.primary.sql("SELECT pg_current_wal_lsn()")
        eventually(lambda: self.sql(f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == "t", "the replica")

    def detach(self) -> None:
        """Stop receiving changes, so that the replica lags from now on."""
        self.configure("primary_conninfo", "")
        eventually(lambda: self.sql("SELECT count(*) FROM pg_stat_wal_receiver") == "0", "the end of streaming")


class PgBouncer(Daemon):
    """A pooler in transaction mode with so few server connections that clients must share them.

    `more` holds further lines of the configuration, which override the earlier ones. `is_newest` selects
    Debian 13's version, which passes replication connections on.
    """

    more = ""
    is_newest = False

    def __init__(self, database: Postgres, tls: Certificates | None = None, name: str = "") -> None:
        super().__init__(database.sandbox, tls, name)
        self.database = database

    def command(self) -> list[str | Path]:
        text = (
            f"[databases]\n{NAME} = host={self.database.folder} port={self.database.port} user={NAME}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {self.port}\nunix_socket_dir =\n"
            "auth_type = any\npool_mode = transaction\ndefault_pool_size = 4\nserver_round_robin = 1\n"
        )
        if self.tls:
            text += (
                f"client_tls_sslmode = require\nclient_tls_cert_file = {self.tls.cert}\n"
                f"client_tls_key_file = {self.tls.key}\n"
            )
        (self.folder / "pgbouncer.ini").write_text(f"{text}{self.more}\n")
        # It refuses to run as root.
        prefix = ["/usr/bin/unshare", "--map-user=65534", "--map-group=65534"] if os.getuid() == 0 else []
        return [*prefix, *self._program(), self.folder / "pgbouncer.ini"]

    def _program(self) -> list[str | Path]:
        if not self.is_newest:
            return ["/usr/sbin/pgbouncer"]
        root = from_debian13("pgbouncer", "libc6")
        [loader] = root.glob("usr/lib/*-linux-gnu/ld-linux-*")
        return [loader, "--library-path", loader.parent, root / "usr/sbin/pgbouncer"]

    def restart(self, *lines: str) -> None:
        self.stop()
        self.more = "\n".join(lines)
        self.start()
