# SPDX-License-Identifier: Apache-2.0
"""A meshbridge process with its configuration file and token."""

import json
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from harness import Server, eventually, free_port, request

Connectors = dict[str, dict[str, object]]


class Bridge:
    """Needs the namespace 'meshbridge'. Change `settings` and start it again to reconfigure it."""

    process: subprocess.Popen[bytes]

    def __init__(
        self,
        name: str,
        servers: Sequence[Server],
        sinks: Connectors | None = None,
        sources: Connectors | None = None,
    ) -> None:
        self.name, self.servers, self.sandbox = name, servers, servers[0].sandbox
        self.programs: Path = self.sandbox.programs
        self.file = self.sandbox.path / f"{name}.yaml"
        self.logs: list[Path] = []
        self.metrics_port = free_port()
        token = servers[0].admin("POST", "/v1/tokens", {"name": name, "allow": ["*:w", "_mesh:r"]}).json()["secret"]
        (self.sandbox.path / f"{name}.token").write_text(token + "\n")
        header = {"Authorization": f"Bearer {token}"}
        eventually(lambda: all(s.http("GET", "/v1/namespaces", None, header).status == 200 for s in servers), "token")
        self.settings: dict[str, Any] = {
            "name": name,
            "mesh": {"url": [f"http://127.0.0.1:{s.http_port}" for s in servers], "token_file": f"{name}.token"},
            "metrics": f"127.0.0.1:{self.metrics_port}",
            "sinks": sinks or {},
            "sources": sources or {},
        }

    def start(self, *wrapper: str | Path) -> None:
        """Start the program, or a wrapper that executes it."""
        self.file.write_text(json.dumps(self.settings, indent=2))  # JSON is YAML.
        self.logs.append(self.sandbox.path / f"{self.name}-{len(self.logs)}.log")
        command: list[str | Path] = [*wrapper, self.programs / "meshbridge", "--config", self.file]
        self.process = self.sandbox.spawn(command[0], *command[1:], log=self.logs[-1])

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        self.process.send_signal(how)
        return self.process.wait(60)

    def check(self, timeout: float = 120) -> subprocess.CompletedProcess[str]:
        self.file.write_text(json.dumps(self.settings, indent=2))
        program = self.programs / "meshbridge"
        return self.sandbox.run(program, "check", "--config", self.file, check=False, timeout=timeout)

    def metric(self, name: str, connector: str, label: str = "") -> float:
        assert self.process.poll() is None, f"meshbridge exited {self.process.returncode}: {self.logs[-1].read_text()}"
        lines = request(self.metrics_port, "GET", "/metrics").body.decode().splitlines()
        start = f'meshbridge_{name}{{connector="{connector}"'
        [line] = [line for line in lines if line.startswith(start) and label in line]
        return float(line.split()[-1])

    def wait_for(self, state: str, connector: str) -> None:
        eventually(lambda: self.metric("state", connector, f'state="{state}"'), f"{connector} to be {state}", 90)
