# SPDX-License-Identifier: Apache-2.0
"""Runs the pricing service of the manual beside a server, and collects what it prints."""

import os
import re
import subprocess
import sys
import threading
import time
from typing import IO

from chaos.cluster import HTTP_PORT, Cluster, Host
from harness import TOP

from .checker import Print

_PAGE = (TOP / "Sources/Documentation/Applications/Cinema.md").read_text()
[_PROGRAM] = re.findall(r"<!-- file: pricing.py -->\n```python\n(.*?)```", _PAGE, re.DOTALL)


class Service:
    """The process shares its server's network, so a split LAN also separates it from the other servers."""

    process: subprocess.Popen[str]

    def __init__(self, cluster: Cluster, host: Host, token: str, prints: list[Print]) -> None:
        self.host = host
        self.log = cluster.sandbox.path / f"pricing-{host.name}.log"
        self._prints = prints
        servers = [host, *(other for other in cluster.site if other is not host)]
        urls = " ".join(f"http://{one.ip}:{HTTP_PORT}" for one in servers)
        self._environment = {**os.environ, "SERVERS": urls, "TOKEN": token}

    def start(self) -> None:
        command = [sys.executable, "-c", _PROGRAM]
        with self.host.network.at(self.host.ip), self.log.open("a") as log:
            self.process = subprocess.Popen(
                command, env=self._environment, stdout=subprocess.PIPE, stderr=log, text=True
            )
        self._reader = threading.Thread(target=self._read, args=[self.process.stdout], daemon=True)
        self._reader.start()

    def kill(self) -> None:
        """Return once all that the process has printed is collected."""
        self.process.kill()
        self.process.wait()
        self._reader.join()

    def _read(self, output: IO[str]) -> None:
        with output:
            for mark, order, _ in map(str.split, output):
                self._prints.append(Print(order, mark == "COPY", time.monotonic(), self.host.name))
