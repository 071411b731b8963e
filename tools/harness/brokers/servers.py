# SPDX-License-Identifier: Apache-2.0
"""Servers from Debian's packages. With certificates, each also requires TLS and a password from the bridge."""

import os
import signal
import socket
import subprocess
from collections.abc import Mapping
from pathlib import Path

from harness import Sandbox, eventually, free_port

from .conda import CONDA_PREFIX

USER, PASSWORD = "bridge", "correct horse"
NATS_SERVER = Path(os.environ.get("NATS_SERVER", "/usr/sbin/nats-server")).resolve()


def nats_accepts(configuration: str) -> bool:
    """Whether the installed nats-server knows these settings."""
    command: list[str | Path] = [NATS_SERVER, "-t", "-c", "/dev/stdin"]
    return subprocess.run(command, input=configuration, text=True, capture_output=True).returncode == 0


class Certificates:
    """Self-signed certificates for localhost: one for the servers, and one that they do not have."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.cert, self.key, self.other = (sandbox.path / name for name in ("tls.crt", "tls.key", "other.crt"))
        for cert in (self.other, self.cert):
            sandbox.run(
                "/usr/bin/openssl",
                *"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost".split(),
                *("-addext", "subjectAltName=DNS:localhost", "-keyout", self.key, "-out", cert),
            )
        self.password_file = sandbox.path / "password"
        self.password_file.write_text(PASSWORD + "\n")

    @property
    def settings(self) -> dict[str, object]:
        return {"ca_file": str(self.cert), "username": USER, "password_file": str(self.password_file)}


class Daemon:
    """A server process with a directory that outlives it."""

    process: subprocess.Popen[bytes]

    def __init__(self, sandbox: Sandbox, tls: Certificates | None = None, name: str = "") -> None:
        self.sandbox, self.tls = sandbox, tls
        self.port, self.tls_port = free_port(), free_port()
        self.folder = sandbox.path / (name or type(self).__name__.lower())
        self.folder.mkdir(mode=0o700)
        self.log = self.folder.with_suffix(".log")

    def command(self) -> list[str | Path]:
        raise NotImplementedError

    def is_ready(self) -> bool:
        socket.create_connection(("127.0.0.1", self.port)).close()
        return True

    def start(self) -> None:
        program, *arguments = self.command()
        self.process = self.sandbox.spawn(program, *arguments, log=self.log)

        def started() -> bool:
            assert self.process.poll() is None, f"{program} exited: {self.log.read_text()}"
            return self.is_ready()

        eventually(started, type(self).__name__, 180)

    def stop(self, how: signal.Signals = signal.SIGKILL) -> None:
        self.process.send_signal(how)
        self.process.wait(60)


class NatsServer(Daemon):
    def command(self) -> list[str | Path]:
        command: list[str | Path] = [NATS_SERVER, "-js", "-sd", self.folder]
        if self.tls:
            command += ["--tls", "--tlscert", self.tls.cert, "--tlskey", self.tls.key]
            command += ["--user", USER, "--pass", PASSWORD]
        return [*command, "-a", "127.0.0.1", "-p", str(self.port)]


class Mosquitto(Daemon):
    """`port` is open to all. `more` holds further lines of the configuration."""

    more = ""

    def command(self) -> list[str | Path]:
        text = (
            f"per_listener_settings true\nuser root\npersistence true\npersistence_location {self.folder}/\n"
            f"max_queued_messages 0\nset_tcp_nodelay true\n{self.more}\n"
            f"listener {self.port} 127.0.0.1\nallow_anonymous true\n"
        )
        if self.tls:
            passwords = self.folder / "passwords"
            self.sandbox.run("/usr/bin/mosquitto_passwd", "-c", "-b", passwords, USER, PASSWORD)
            text += (
                f"listener {self.tls_port} 127.0.0.1\ncertfile {self.tls.cert}\nkeyfile {self.tls.key}\n"
                f"cafile {self.tls.cert}\nrequire_certificate true\npassword_file {passwords}\n"
            )
        (self.folder / "mosquitto.conf").write_text(text)
        return ["/usr/sbin/mosquitto", "-c", self.folder / "mosquitto.conf"]


class Postgres(Daemon):
    """Connections through the socket in `folder` need no password. `settings` apply from the next start.

    `is_newest` selects conda-forge's version instead of Debian's.
    """

    settings: Mapping[str, str] = {}
    is_newest: bool = os.environ.get("POSTGRES") == "newest"

    def path_of(self, program: str) -> Path:
        if self.is_newest:
            return CONDA_PREFIX / "bin" / program
        # Debian's wrappers in /usr/bin take longer to start than most commands take to run.
        return max(Path("/usr/lib/postgresql").glob(f"*/bin/{program}"), key=lambda path: float(path.parts[4]))

    def _program(self, name: str) -> list[str | Path]:
        program = self.path_of(name)
        # PostgreSQL refuses to run as root.
        return ["/usr/bin/unshare", "--map-user=65534", "--map-group=65534", program] if os.getuid() == 0 else [program]

    def command(self) -> list[str | Path]:
        data = self.folder / "data"
        if not data.exists():
            program, *arguments = self._program("initdb")
            options = ["--no-sync", "--encoding=UTF8", "--locale=C", "-U", USER, "-A", "trust"]
            if self.tls:
                options += ["--auth-host=scram-sha-256", f"--pwfile={self.tls.password_file}"]
            self.sandbox.run(program, *arguments, *options, data)
        command = [*self._program("postgres"), "-D", data, "-k", self.folder, "-h", "127.0.0.1", "-p", str(self.port)]
        if self.tls:
            command += ["--ssl=on", f"--ssl_cert_file={self.tls.cert}", f"--ssl_key_file={self.tls.key}"]
        return [*command, *(f"--{name}={value}" for name, value in self.settings.items())]

    def is_ready(self) -> bool:
        is_replica = (self.folder / "data/standby.signal").exists()
        return ("ready to accept" if is_replica else "ready to accept connections") in self.log.read_text()

    def stop(self, how: signal.Signals = signal.SIGQUIT) -> None:
        """SIGQUIT ends all of the server's processes at once, and the next start runs crash recovery."""
        super().stop(how)

    def tool(self, name: str, *arguments: object) -> str:
        """Run a client program such as pg_dump as the superuser."""
        env = {"PGHOST": str(self.folder), "PGPORT": str(self.port), "PGUSER": USER}
        return self.sandbox.run(self.path_of(name), *arguments, env=env).stdout

    def copy_from(self, primary: "Postgres") -> None:
        """Take a base backup, so that this server starts as an asynchronous streaming replica."""
        self.is_newest = primary.is_newest
        self.settings = dict(primary.settings)
        primary.tool("pg_basebackup", "-R", "-N", "-c", "fast", "-D", self.folder / "data")

    def promote(self) -> None:
        assert self.tool("psql", "-XAtc", "SELECT pg_promote()", "postgres") == "t\n"

    def switch_over(self, replica: "Postgres") -> None:
        """Exchange roles with a streaming replica. The clean shutdown sends it every commit."""
        self.stop(signal.SIGINT)
        replica.promote()
        (self.folder / "data/standby.signal").touch()
        self.settings = {**self.settings, "primary_conninfo": replica.socket_url}
        self.start()

    @property
    def socket_url(self) -> str:
        return f"postgresql:///postgres?host={self.folder}&port={self.port}&user={USER}"
