#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs the installer of upgrades with the real apt and dpkg, in a chroot without a network."""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import images
from host import TOP, expect, isolate, package_of, run, say, test_run, wait_for

UNIT: str = (TOP / "tools/packaging/holdfast-upgrade.service").read_text()
INSTALL: str = " ".join(re.findall(r"(?m)^Environment=(.*)", UNIT) + re.findall(r"(?m)^ExecStart=(.*)", UNIT))
SETTINGS: str = "discovery: {enabled: false}"
PROGRAMS: tuple[str, ...] = ("usr/bin/meshd", "usr/bin/meshctl")


class Host:
    """A machine with the package, in its own PID namespace."""

    def __init__(self, package: Path, root: Path, settings: str = SETTINGS) -> None:
        self.root: Path = root
        run("cp", "-a", images.minimal(images.SUITE), root)
        shutil.copy(package, root / "first.deb")
        images.run_in(root, "apt-get update; apt-get install -y --no-install-recommends /first.deb")
        shutil.copy(Path(__file__).with_name("systemctl"), root / "usr/bin")
        (root / "etc/mesh/mesh.yaml").write_text(settings)

    def power_on(self) -> None:
        command = ["setpriv", "--pdeathsig=KILL", "unshare", "--pid", "--kill-child", f"--mount-proc={self.root}/proc"]
        self._init: subprocess.Popen[bytes] = subprocess.Popen([*command, "sh", "-c", "sleep infinity & wait"])
        wait_for("the namespace", lambda: self.sh("ls -d /proc/1"), "/proc/1")

    def power_off(self) -> None:
        os.kill(self._pid(), signal.SIGKILL)
        self._init.wait()

    def _pid(self) -> int:
        return int(run("pgrep", "--parent", str(self._init.pid)))

    def sh(self, script: str) -> str:
        enter = ["nsenter", f"--target={self._pid()}", "--pid", "--mount", "chroot", str(self.root)]
        return run(*enter, "env", "-i", f"PATH={images.PATH}", "sh", "-ec", script, label=script).strip()

    def publish(self, version: str, scripts: dict[str, str] | None = None, control: str = "", flags: str = "") -> None:
        """Publishes the first package with another version, new default settings, and scripts in place of files."""
        self.sh(
            "rm -rf /tree; dpkg-deb --raw-extract /first.deb /tree; ln /tree/usr/bin/meshd /tree/usr/bin/meshd.real"
        )
        self.sh(f"sed -i 's/^Version:.*/Version: {version}/; {control}' /tree/DEBIAN/control")
        self.sh(f"echo '# {version}' >> /tree/etc/mesh/mesh.yaml")
        for path, script in (scripts or {}).items():
            run("install", "/dev/stdin", self.root / "tree" / path, stdin=f"#!/bin/sh\n{script}\n")
        self.sh(f"dpkg-deb -Znone --build /tree /next.deb; meshctl upgrade publish /next.deb {flags}")

    def version(self) -> str:
        return self.sh("dpkg-query --show --showformat='${Version}' holdfast")

    def expect_run(self, version: str, state: str, detail: str = "", keeps_packages: bool = False) -> None:
        """Runs the unit's command, and checks what it leaves behind."""
        print(self.sh(f"{INSTALL} 2>&1 || true"), flush=True)

        def report() -> tuple[str, str]:
            (server,) = json.loads(self.sh("meshctl upgrade status -o json || true"))["servers"]
            found: str = server.get("detail", "")
            return server["state"], detail if detail in found else found

        expect("the installed version", self.version(), version)
        wait_for("the report", report, (state, detail))
        expect("dpkg's audit", self.sh("dpkg --audit"), "")
        expect("the local settings", self.sh("cat /etc/mesh/mesh.yaml"), SETTINGS)
        left = sorted(self.sh("find /var/lib/holdfast-upgrade -size +1M -printf '%P '").split())
        expect("leftover packages", left, ["new.deb", "previous.deb"] if keeps_packages else [])


def check_failures(host: Host) -> None:
    first = host.version()
    say("the very first upgrade has programs that do not run, and loses power inside dpkg")
    stall = "[ -e /stalled ] || { touch /stalled; sleep infinity; }"
    host.publish("90.1", dict.fromkeys(PROGRAMS, "exit 1") | {"DEBIAN/postinst": stall})
    host.sh(f"{INSTALL} > /var/log/installer 2>&1 &")
    wait_for("postinst", (host.root / "stalled").exists)
    host.power_off()
    host.power_on()
    host.sh("systemctl start holdfast")
    host.expect_run(first, "failed", f"restored {first}")
    say("a server that exits")
    host.publish("90.2", {"usr/bin/meshd": "exit 1"})
    host.expect_run(first, "failed", f"90.2 does not start; restored {first}")
    say("a missing dependency or architecture changes nothing")
    host.publish("90.3", control="s/^Depends: /&libabsent, /")
    host.expect_run(first, "failed", "Depends: libabsent")
    host.publish("90.4", control="s/^Architecture:.*/Architecture: m68k/")
    host.expect_run(first, "failed", "the release has no holdfast_")


def check_trust(host: Host) -> None:
    first = host.version()
    say("only the pinned keys count, and they follow a rotation")
    host.sh("meshctl keys rotate root --confirm acme")
    wait_for(
        "the rotation",
        lambda: bool(host.sh("cmp keys/root /var/lib/mesh/root; meshctl content rotate holdfast.upgrade --yes")),
    )
    host.publish("90.5", {"usr/bin/meshd": "[ ! -e /migrated ] && exec meshd.real"})
    host.sh("meshctl mesh create other --name acme --no-passphrase; cp --backup other/root /var/lib/holdfast-upgrade")
    host.expect_run(first, "failed")
    host.sh("cd /var/lib/holdfast-upgrade; mv root~ root")
    host.expect_run("90.5", "installed", keeps_packages=True)


def check_way_back(host: Host) -> None:
    say("a later release takes the host back, although dpkg was interrupted")
    host.sh("touch /var/lib/dpkg/updates/0000")
    host.publish("90.0")
    host.expect_run("90.0", "installed", keeps_packages=True)
    say("a version that no release named stays")
    host.sh("sed -i 's/^Version:.*/Version: 91/' /tree/DEBIAN/control; dpkg-deb -Znone --build /tree /own.deb")
    host.sh("dpkg --force-confold --install /own.deb")
    host.publish("90.5", {"usr/bin/meshd": "[ ! -e /migrated ] && exec meshd.real"})
    host.expect_run("91", "failed", "it keeps the newer 91")
    host.sh("dpkg --force-confold --install /next.deb")
    host.expect_run("90.5", "installed")
    say("an earlier version that cannot open the data is given up")
    host.publish("90.0.1", {"usr/bin/meshd": "exit 1"})
    host.expect_run("90.5", "failed", "the data is too new; restored 90.5")


def check_clients(host: Host) -> None:
    version = host.version()
    say("a package that starts but serves no till is taken back")
    run("ip", "address", "add", "10.77.0.10/32", "dev", "lo")
    flags = "--http-listen 127.0.0.1:7373 --http-urls https://10.77.0.10:7373"
    host.publish("90.5.1", {"usr/bin/meshd": f"exec meshd.real {flags}"})
    host.expect_run(version, "failed", f"url_failing; restored {version}")
    say("so is one whose tills fail only later, during the hold")
    # The server takes the URL for a proxy's, until its host has that address.
    flags = flags.replace("10.77.0.10", "10.77.0.11")
    host.publish("90.5.2", {"usr/bin/meshd": f"exec meshd.real {flags}"}, flags="--stage site:hq --hold 1h")
    host.expect_run("90.5.2", "installed", keeps_packages=True)
    run("ip", "address", "add", "10.77.0.11/32", "dev", "lo")
    wait_for("the halt", lambda: json.loads(host.sh("meshctl upgrade status -o json || true"))["is_halted"])
    host.expect_run(version, "failed", f"url_failing; restored {version}")


def check_migration(host: Host) -> None:
    say("the new package stays if the previous one no longer starts")
    migrate = "[ ! -e /migrated ] || touch /second; touch /migrated"
    host.publish("90.6", {"DEBIAN/postinst": migrate, "usr/bin/meshd": "[ -e /second ] && exec meshd.real"})
    host.expect_run("90.6", "failed", "90.5 no longer starts")


def check_hangs(host: Host) -> None:
    version = host.version()
    say("programs that hang, and then a server that hangs")
    host.publish("90.7", dict.fromkeys(PROGRAMS, "exec sleep infinity"))
    host.expect_run(version, "failed", f"timed out; restored {version}")
    host.publish("90.8", {"usr/bin/meshd": "exec sleep infinity"})
    host.expect_run(version, "failed", f"does not respond; restored {version}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", type=Path, help="a .deb or a folder of programs")
    parser.add_argument("--hangs", action="store_true", help="also wait out the time limits, which takes 12 minutes")
    arguments = parser.parse_args()
    with test_run("installer", ["procps"]) as work:
        host = Host(package_of(arguments.package, work), work / "root")
        isolate()
        host.power_on()
        try:
            host.sh("meshctl mesh create keys --name acme --no-passphrase")
            host.sh("meshctl ticket create --site hq --node centre --central --out ticket")
            host.sh("meshctl join --upgrades ticket; meshctl upgrade enable; systemctl start holdfast")
            wait_for("the server", lambda: bool(host.sh("meshctl upgrade status -o json")))
            check_failures(host)
            check_trust(host)
            check_way_back(host)
            check_clients(host)
            check_migration(host)
            if arguments.hangs:
                check_hangs(host)
        finally:
            host.power_off()


if __name__ == "__main__":
    main()
