# SPDX-License-Identifier: Apache-2.0
"""A QEMU guest with systemd as PID 1, reached by SSH over a bridge of the test's private network."""

import shutil
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Self

import images
from host import TIMEOUT, Failure, run, wait_for

NEEDS = ["qemu-system-x86", "e2fsprogs", "openssh-client"]


class Guest:
    """Boots a throwaway copy of `image`, with the file system `media` read-only at /media."""

    def __init__(self, name: str, *, bridge: str, address: str, image: Path, media: Path) -> None:
        self.name = name
        self.address = address
        self._console = media.with_name(f"{name}.console")
        self._ssh = [
            *("ssh", "-F", "none", "-i", str(image / "key"), "-oBatchMode=yes", "-oLogLevel=error"),
            *("-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oConnectTimeout=20"),
            *("-oControlMaster=auto", "-oControlPersist=300", f"-oControlPath={media.with_name(name)}.ssh"),
            *("-oIdentityAgent=none", f"root@{address}"),
        ]
        run("ip", "tuntap", "add", name, "mode", "tap")
        run("ip", "link", "set", name, "master", bridge, "up")
        mac = "52:54:" + bytes(map(int, address.split("."))).hex(":")
        kernel = "root=/dev/vda rw console=ttyS0 net.ifnames=0 no_timer_check systemd.journald.forward_to_console"
        # For speed. With address randomisation, QEMU translates a program's code again each time it starts.
        kernel += " norandmaps mitigations=off init_on_alloc=0 cryptomgr.notests"
        command = [
            *("qemu-system-x86_64", "-accel", "tcg", "-m", "1024", "-nodefaults", "-display", "none"),
            *("-kernel", f"{image}/root/vmlinuz", "-initrd", f"{image}/root/initrd.img", "-cpu", "qemu64,+rdrand"),
            *("-append", f"{kernel} systemd.hostname={name} systemd.setenv=ADDRESS={address}"),
            *("-drive", f"file={image}/disk,format=raw,if=virtio,snapshot=on"),
            *("-drive", f"file={media},format=raw,if=virtio,readonly=on"),
            *("-netdev", f"tap,id=lan,ifname={name},script=no,downscript=no"),
            *("-device", f"virtio-net-pci,netdev=lan,mac={mac},romfile=", "-serial", f"file:{self._console}"),
        ]
        self._qemu = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *command], stdin=subprocess.DEVNULL)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self.power_off()
        if error:
            print(f"--- {self.name}\n{self.console()[-6000:]}")

    def power_off(self) -> None:
        self._disconnect()
        self._qemu.kill()
        self._qemu.wait()

    def console(self) -> str:
        """The serial console, which shows the journal."""
        return self._console.read_text(errors="replace")

    def end_logins(self) -> None:
        self.sh("rm /root/.ssh/authorized_keys")
        self._disconnect()

    def _disconnect(self) -> None:
        with suppress(Failure):
            run(*self._ssh, "-O", "exit")

    def sh(self, script: str, stdin: str = "") -> str:
        """Runs a script as root. Every command in it must succeed."""
        command = f"set -e; {script}"
        return run(*self._ssh, command, stdin=stdin, timeout=TIMEOUT, label=f"{self.name}: {script}").strip()

    def unit(self, name: str) -> str:
        """A property of holdfast.service."""
        return self.sh(f"systemctl show holdfast --value -p {name}")

    def wait_for_boot(self) -> None:
        wait_for(f"{self.name} to boot", lambda: self.sh("systemctl is-system-running --wait"), "running")
        self.sh("mount -o ro /dev/vdb /media")

    def reboot(self) -> None:
        before = self.sh("cat /proc/sys/kernel/random/boot_id")
        self.sh("systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1 systemctl reboot")

        def rebooted() -> bool:
            # A connection that is open when the guest goes down never ends by itself.
            self._disconnect()
            read = ("-oServerAliveInterval=3", "-S", "none", "cat /proc/sys/kernel/random/boot_id")
            return run(*self._ssh, *read).strip() != before

        wait_for(f"{self.name} to reboot", rebooted)
        self.wait_for_boot()


def on_each(guests: Sequence[Guest], action: Callable[[Guest], object]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(action, guests))


def make_media(folder: Path, package: Path) -> Path:
    """Makes a disk of the folder, with the package as current.deb, and its dependencies."""
    shutil.copy(package, folder / "current.deb")
    (folder / "dependencies").mkdir()
    for file in images.dependencies(package):
        shutil.copy(file, folder / "dependencies")
    disk = folder.with_suffix(".disk")
    run("mkfs.ext4", "-q", "-d", folder, disk, "1G")
    return disk
