# SPDX-License-Identifier: Apache-2.0
"""A RabbitMQ server."""

import json
from pathlib import Path

from harness import Sandbox, free_port

from .servers import PASSWORD, USER, Certificates, Daemon


class RabbitMQ(Daemon):
    """Its clustering port binds every interface, so run it in a network namespace.

    `prefix` is /usr or a conda environment. `users` maps users to their patterns for configure, write and read.
    """

    def __init__(self, sandbox: Sandbox, tls: Certificates | None = None, prefix: Path = Path("/usr")) -> None:
        super().__init__(sandbox, tls)
        self.prefix = prefix
        self.users = {USER: (".*", ".*", ".*")}
        self.epmd_port = free_port()
        epmd = ["-address", "127.0.0.1", "-port", str(self.epmd_port)]
        sandbox.spawn(prefix / "bin/epmd", *epmd, log=self.folder / "epmd.log")

    def command(self) -> list[str | Path]:
        definitions = {
            "vhosts": [{"name": "/"}],
            "users": [{"name": name, "password": PASSWORD, "tags": ""} for name in self.users],
            "permissions": [
                {"user": name, "vhost": "/", "configure": configure, "write": write, "read": read}
                for name, (configure, write, read) in self.users.items()
            ],
        }
        (self.folder / "users.json").write_text(json.dumps(definitions))
        text = f"listeners.tcp.1 = 127.0.0.1:{self.port}\nload_definitions = {self.folder}/users.json\n"
        text += "max_message_size = 300000\n"
        if self.tls:
            text += (
                f"listeners.ssl.1 = 127.0.0.1:{self.tls_port}\nssl_options.cacertfile = {self.tls.cert}\n"
                f"ssl_options.certfile = {self.tls.cert}\nssl_options.keyfile = {self.tls.key}\n"
            )
        (self.folder / "rabbitmq.conf").write_text(text)
        # Linux shares processor time among sessions. In that of the tests, RabbitMQ's own timeouts can end its boot.
        return ["/usr/bin/setsid", *self._script("rabbitmq-server")]

    def ctl(self, *arguments: str) -> None:
        program, *rest = self._script("rabbitmqctl")
        self.sandbox.run(program, *rest, *arguments)

    def _script(self, name: str) -> list[str | Path]:
        variables = {
            "PATH": f"{self.prefix}/bin:/usr/bin:/bin",
            "HOME": self.folder,
            "ERL_EPMD_PORT": self.epmd_port,
            "RABBITMQ_NODENAME": "test@localhost",
            "RABBITMQ_DIST_PORT": free_port(),
            "RABBITMQ_CONFIG_FILE": self.folder / "rabbitmq.conf",
            "RABBITMQ_MNESIA_BASE": self.folder,
            "RABBITMQ_LOG_BASE": self.folder,
            "RABBITMQ_ENABLED_PLUGINS_FILE": self.folder / "plugins",
            # The script then executes Erlang, so that signals reach it. Idle schedulers do not spin.
            "RABBITMQ_ALLOW_INPUT": "true",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-noinput +sbwt none +sbwtdcpu none +sbwtdio none",
        }
        # The packages' wrappers change the user and the directories.
        script = next(self.prefix.glob(f"lib/rabbitmq/*bin/{name}"))
        return ["/usr/bin/env", *(f"{key}={value}" for key, value in variables.items()), script]

    def is_ready(self) -> bool:
        return "completed with" in self.log.read_text() and super().is_ready()
