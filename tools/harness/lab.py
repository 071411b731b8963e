# SPDX-License-Identifier: Apache-2.0
"""A mesh of network namespaces, driven through cluster/lab."""

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from .sandbox import BIN, OPEN_LOOPBACK, TOP


class Lab:
    """Labs that run at the same time need different prefixes and directories.

    Without `programs`, it runs those in LAB_BIN or else in HOLDFAST_BIN. `timeout` limits each command, in seconds.
    """

    def __init__(
        self, prefix: str, directory: Path, programs: Path | None = None, timeout: float | None = None
    ) -> None:
        self.timeout = timeout
        self.env = os.environ | OPEN_LOOPBACK | {"LAB_PREFIX": prefix, "LAB_DIR": str(directory)}
        self.env["LAB_BIN"] = str(programs or os.environ.get("LAB_BIN", BIN))

    def __enter__(self) -> Self:
        """Remove what a killed run has left."""
        self.down()
        return self

    def __exit__(self, *_: object) -> None:
        self.down()

    def run(
        self, *arguments: object, check: bool = True, env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a command of cluster/lab to its end."""
        command = [str(TOP / "cluster/lab"), *map(str, arguments)]
        result = subprocess.run(
            command, env={**self.env, **(env or {})}, capture_output=True, text=True, timeout=self.timeout
        )
        if check and result.returncode != 0:
            raise AssertionError(f"{' '.join(command)} exited {result.returncode}: {result.stdout}{result.stderr}")
        return result

    def up(self, sites: int | str, servers: int | str, seeds: bool = True, settings: str = "") -> None:
        """Start a centre and the sites, given as a count or as names with commas.

        `settings` are variables for these starts of meshd, such as "MESH_DISCOVERY_TTL=4".
        """
        env = {} if seeds else {"LAB_NO_SEEDS": "1"}
        if settings:
            env["LAB_MESHD_ARGS"] = settings
        self.run("up", sites, servers, env=env)

    def down(self) -> None:
        self.run("down", check=False)

    def nodes(self) -> list[str]:
        return self.run("nodes").stdout.split()

    def exec(self, node: str, *command: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.run("exec", node, *command, check=check)

    def ctl(self, node: str, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Run meshctl on a host. The caller judges its status, which also reports the server's health."""
        return self.exec(node, "meshctl", *arguments, check=False)

    def spawn(self, node: str, *command: object) -> subprocess.Popen[str]:
        """Start a command on a host, with its output in a pipe. It ends with the lab at the latest."""
        words = [str(TOP / "cluster/lab"), "exec", node, *map(str, command)]
        return subprocess.Popen(words, env=self.env, stdout=subprocess.PIPE, text=True)
