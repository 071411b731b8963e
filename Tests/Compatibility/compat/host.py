# SPDX-License-Identifier: Apache-2.0
"""A host for the installer of upgrades. It has the real apt and dpkg, and a stand-in for systemd."""

import json
import shutil
from pathlib import Path
from typing import Any

from harness import Sandbox, Server

UNITS: str = "usr/lib/systemd/system"
# Each command sees the host's folders in a mount namespace of its own.
ENTER: str = f"""
mount --bind "$1/lib" /var/lib
mount --bind "$2" /var/lib/mesh
mount --bind "$1/units" /{UNITS}
mount -t tmpfs tmpfs /var/cache
mount -t tmpfs tmpfs /var/log
mount --bind "$1/sbin" /usr/sbin
shift 2
exec env PATH=/usr/sbin:/usr/bin "$@"
"""
SYSTEMCTL: str = """#!/bin/sh
[ "$1" = show ] || exit 0
[ "$(dpkg-query --show --showformat='${Version}' holdfast)" = "%s" ] && state=failed || state=active
printf 'NRestarts=0\\nActiveState=%%s\\nJob=\\n' $state
"""


def package(sandbox: Sandbox, version: str) -> Path:
    """Build a package that has only the installer's timer."""
    tree = sandbox.path / f"holdfast-{version}"
    for folder in ("DEBIAN", UNITS):
        (tree / folder).mkdir(0o755, parents=True)
    (tree / UNITS / "holdfast-upgrade.timer").touch()
    (tree / "DEBIAN/control").write_text(f"Package: holdfast\nVersion: {version}\nArchitecture: all\n")
    sandbox.run("/usr/bin/dpkg-deb", "--root-owner-group", "--build", tree)
    return Path(f"{tree}.deb")


def rollout(centre: Server) -> Any:
    return json.loads(centre.ctl("upgrade", "status", "-o", "json", check=False).stdout)


class Host:
    """The server keeps running through an installation. systemctl says that the version `failing` does not start."""

    def __init__(self, server: Server, installed: Path, failing: str = "") -> None:
        self.server = server
        self.folder = server.sandbox.path / f"{server.name}-host"
        for name in ("lib/mesh", "lib/dpkg/info", "lib/dpkg/updates", "lib/apt/lists/partial", "units", "sbin"):
            (self.folder / name).mkdir(parents=True, exist_ok=True)
        (self.folder / "lib/dpkg/status").touch()
        programs = self.folder / "sbin"
        (programs / "meshctl").symlink_to(server.programs / "meshctl")
        (programs / "systemctl").touch(0o755)
        (programs / "systemctl").write_text(SYSTEMCTL % failing)
        # dpkg refuses to run without these.
        for name in ("ldconfig", "start-stop-daemon"):
            shutil.copy(f"/sbin/{name}", programs)
        self.run("dpkg", "--install", installed)

    def run(self, *command: object) -> None:
        enter = ["--mount", "sh", "-ec", ENTER, "sh", self.folder, self.server.data]
        self.server.sandbox.run("/usr/bin/unshare", *enter, *command)

    def run_installer(self) -> str:
        """Do what the timer does, and return the release and the phase that the installer has saved."""
        self.run("meshctl", "upgrade", "install")
        saved = json.loads((self.folder / "lib/holdfast-upgrade/installation.json").read_text())
        return f"{saved['release']} {saved['phase']}"
