# SPDX-License-Identifier: Apache-2.0
"""Debian 12 file systems for the package tests, built once and cached in $HOLDFAST_IMAGES (.build/images)."""

import fcntl
import hashlib
import os
import platform
import shutil
from collections.abc import Callable
from pathlib import Path

from host import TOP, Failure, run

CACHE = Path(os.environ.get("HOLDFAST_IMAGES", TOP / ".build/images")).resolve()
# A package depends on the libraries of the distribution that built it.
SUITE: str = platform.freedesktop_os_release()["VERSION_CODENAME"]
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

# Dropbear rather than OpenSSH, which would bring procps and hide a missing dependency on it.
GUEST_SETUP = """
mkdir -p /etc/initramfs-tools/conf.d
printf 'MODULES=list\\nCOMPRESSLEVEL=1\\nRESUME=none\\n' > /etc/initramfs-tools/conf.d/guest
apt-get update
apt-get install -y --no-install-recommends systemd-sysv dbus dropbear iproute2 initramfs-tools
printf 'virtio_pci\\nvirtio_blk\\nvirtio_net\\n' >> /etc/initramfs-tools/modules
apt-get install -y --no-install-recommends linux-image-cloud-amd64
apt-get clean
systemctl mask getty.target timers.target e2scrub_reap.service systemd-udev-trigger.service
rm -rf /etc/hostname /var/lib/apt/lists/* /usr/sbin/policy-rc.d
: > /etc/machine-id
install /dev/stdin /etc/rc.local <<'END'
#!/bin/sh -e
ip link set eth0 up
ip address add "$ADDRESS/24" dev eth0
ip route add default via "${ADDRESS%.*}.1"
END
"""


def run_in(root: Path, script: str) -> str:
    """Runs a script in a chroot. Its mounts and processes end with it."""
    isolate = ["unshare", "--pid", "--kill-child", "--mount", "sh", "-ec"]
    enter = 'mount -t proc proc "$0/proc"; exec chroot "$0" "$@"'
    environment = ["env", "-u", "TMPDIR", f"PATH={PATH}", "LC_ALL=C", "DEBIAN_FRONTEND=noninteractive"]
    return run(*environment, *isolate, enter, root, "sh", "-ec", script)


def cached(name: str, recipe: str, build: Callable[[Path], None]) -> Path:
    """Returns a folder filled by `build`, which runs again only when `recipe` changes."""
    folder = CACHE / f"{name}-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            print(f"building {folder}", flush=True)
            partial = folder.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            build(partial)
            partial.rename(folder)
    return folder


def minimal(suite: str) -> Path:
    """A root with only the required packages and apt, like Debian's container images."""

    def build(root: Path) -> None:
        run("unshare", "--mount", "debootstrap", "--variant=minbase", suite, root)
        (root / "etc/dpkg/dpkg.cfg.d/unsafe-io").write_text("force-unsafe-io\n")
        policy = root / "usr/sbin/policy-rc.d"
        policy.write_text("#!/bin/sh\nexit 101\n")
        policy.chmod(0o755)
        run_in(root, "apt-get clean")

    return cached("minimal", suite, build)


def bootable() -> Path:
    """A folder with `disk`, the tree `root` it was made from, and the SSH `key` of its root user."""
    if platform.machine() != "x86_64":
        raise Failure("the guests need an amd64 host")

    def build(folder: Path) -> None:
        root = folder / "root"
        run("cp", "-a", minimal(SUITE), root)
        run_in(root, GUEST_SETUP)
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "key")
        (root / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
        shutil.copy(folder / "key.pub", root / "root/.ssh/authorized_keys")
        # The guests get no name server; the chroot still needs the host's for `dependencies`.
        (root / "etc/resolv.conf").write_text("")
        run("mkfs.ext4", "-q", "-d", root, folder / "disk", "4G")
        shutil.copy("/etc/resolv.conf", root / "etc/resolv.conf")

    return cached("bootable", SUITE + GUEST_SETUP, build)


def dependencies(package: Path) -> list[Path]:
    """The packages that apt would download to install `package` in a guest, which has no route to a mirror."""
    depends = run("dpkg-deb", "--field", package, "Depends").strip()

    def build(folder: Path) -> None:
        root = bootable() / "root"
        run_in(root, f"apt-get update; apt-get satisfy -y --download-only --no-install-recommends '{depends}'")
        for file in root.glob("var/cache/apt/archives/*.deb"):
            file.rename(folder / f"{file.name.split('_')[0]}.deb")

    return sorted(cached("dependencies", GUEST_SETUP + depends, build).iterdir())
