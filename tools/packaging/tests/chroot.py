# SPDX-License-Identifier: Apache-2.0
"""Runs the Containerfile and the Compose services without an engine, in chroots with their own namespaces."""

import json
import os
import shlex
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any

import images
from host import TIMEOUT, Failure, expect, run, wait_for

APPLIED_KEYS = {
    "cap_drop",
    "entrypoint",
    "environment",
    "read_only",
    "secrets",
    "tmpfs",
    "user",
    "volumes",
    "working_dir",
}
ENGINE_KEYS = {"image", "ports", "profiles", "restart", "stop_grace_period"}


class Image:
    """The result of a Containerfile's instructions. A debootstrap root stands in for the base image."""

    def __init__(self, containerfile: Path, context: Path, root: Path) -> None:
        self.root = root
        for line in containerfile.read_text().replace("\\\n", "").splitlines():
            instruction, _, rest = line.partition(" ")
            match instruction:
                case "FROM":
                    run("cp", "-a", images.minimal(images.SUITE), root)
                case "COPY":
                    pattern, target = rest.split()
                    for file in context.glob(pattern):
                        shutil.copy(file, f"{root}{target}")
                case "RUN":
                    images.run_in(root, rest)
                case "USER":
                    self.user = rest
                case "ENTRYPOINT":
                    self.entrypoint: list[str] = json.loads(rest)
                case "HEALTHCHECK":
                    self.health_check = rest.partition("CMD ")[2]
                case "" | "#" | "ARG" | "EXPOSE" | "VOLUME":
                    pass
                case _:
                    raise Failure(f"{containerfile}: this test does not implement {instruction}")


class Container:
    """A Compose service on the bridge `compose`. Its volumes are folders in `project`."""

    def __init__(self, name: str, *, image: Image, compose: dict[str, Any], project: Path, address: str) -> None:
        self.name = name
        self.address = address
        self.log = project / f"{name}.log"
        self._image = image
        self._project = project
        self._service = compose["services"][name]
        self._secrets = compose["secrets"]
        self._process: subprocess.Popen[bytes] | None = None
        expect("Compose keys this test does not implement", set(self._service) - APPLIED_KEYS - ENGINE_KEYS, set())
        run("ip", "netns", "add", name)
        run("ip", "link", "add", name, "up", "master", "compose", "type", "veth", "peer", "eth0", "netns", name)
        setup = f"link set lo up\nlink set eth0 up\naddress add {address}/24 dev eth0\n"
        run("ip", "-n", name, "-batch", "-", stdin=setup)
        with open(image.root / "etc/hosts", "a") as hosts:
            hosts.write(f"{address} {name}\n")

    def _mounts(self) -> list[list[str]]:
        root = str(self._image.root)
        mounts = [["--bind", root, root], ["-t", "proc", "proc", f"{root}/proc"]]
        mounts.append(["-t", "sysfs", "-o", "ro", "sysfs", f"{root}/sys"])
        mounts += [["-t", "tmpfs", "tmpfs", root + path] for path in self._service.get("tmpfs", [])]
        for volume in self._service.get("volumes", []):
            source, target = volume.split(":")
            os.makedirs(root + target, exist_ok=True)
            # A new volume takes its owner and mode from the image.
            if not (self._project / source).exists():
                run("cp", "-a", root + target, self._project / source)
            mounts.append(["--bind", str(self._project / source), root + target])
        for secret in self._service.get("secrets", []):
            target = f"{root}/run/secrets/{secret['target']}"
            os.makedirs(os.path.dirname(target), exist_ok=True)
            Path(target).touch()
            mounts.append(["-o", "bind,ro", str(self._project / self._secrets[secret["source"]]["file"]), target])
        if self._service.get("read_only"):
            mounts.append(["-o", "remount,bind,ro", root])
        return mounts

    def _command(self, program: list[str]) -> list[str]:
        user, group = self._service.get("user", self._image.user).split(":")
        enter = [
            *("chroot", str(self._image.root), "setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups"),
            *(f"--bounding-set=-{name.lower()}" for name in self._service.get("cap_drop", [])),
            *("--pdeathsig=KILL", "env", "-i", "-C", self._service.get("working_dir", "/"), f"PATH={images.PATH}"),
            *(f"{name}={value}" for name, value in self._service.get("environment", {}).items()),
        ]
        script = [shlex.join(["mount", *mount]) for mount in self._mounts()] + [shlex.join(["exec", *enter, *program])]
        namespaces = ["nsenter", f"--net=/run/netns/{self.name}", "unshare", "--pid", "--kill-child", "--mount"]
        return ["setpriv", "--pdeathsig=KILL", *namespaces, "sh", "-ec", "\n".join(script)]

    def run(self, arguments: str, entrypoint: list[str] | None = None) -> str:
        """Like `compose run`."""
        program = entrypoint or self._service.get("entrypoint", self._image.entrypoint)
        return run(*self._command([*program, *shlex.split(arguments)]), timeout=TIMEOUT, label=arguments).strip()

    def is_healthy(self) -> bool:
        command = self._command(["sh", "-c", self._image.health_check])
        return subprocess.run(command, capture_output=True, timeout=TIMEOUT).returncode == 0

    def start(self, until: str = "meshd: ready") -> None:
        with self.log.open("w") as log:
            command = self._command(self._image.entrypoint)
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.wait_for_log(until)

    def wait_for_log(self, text: str, count: int = 1) -> None:
        wait_for(f"'{text}' from {self.name}", lambda: self.log.read_text().count(text) >= count or not self.is_running)
        if not self.is_running:
            raise Failure(f"{self.name} exited:\n{self.log.read_text()}")

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """The host's ID of the container's PID 1."""
        assert self._process
        return int(run("pgrep", "--parent", str(self._process.pid)))

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int | None:
        if self._process is None or not self.is_running:
            return None
        os.kill(self.pid, how)
        try:
            return self._process.wait(60)
        except subprocess.TimeoutExpired:
            raise Failure(f"{self.name} ignored {how.name}:\n{self.log.read_text()}") from None
