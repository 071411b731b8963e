# SPDX-License-Identifier: Apache-2.0
"""An ext4 file system on a loop device, mounted in the caller's private mount namespace."""

import errno
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

BYTES = 1 << 30
INODES = 2048


@contextmanager
def frozen(mount: Path) -> Iterator[None]:
    """Every write blocks, and cannot be interrupted, until the block ends or this process is killed."""
    script = 'fsfreeze --freeze "$0" || exit; echo frozen; read -r _; fsfreeze --unfreeze "$0"'
    pipe = subprocess.PIPE
    with subprocess.Popen(["sh", "-c", script, mount], stdin=pipe, stdout=pipe, start_new_session=True) as child:
        if child.stdout is None or child.stdout.readline() != b"frozen\n":
            raise RuntimeError(f"cannot freeze {mount}")
        yield


class Disk:
    def __init__(self, path: Path) -> None:
        self.path = path
        self._image = path.with_suffix(".img")
        path.mkdir()
        with self._image.open("wb") as image:
            image.truncate(BYTES)
        options = ["-q", "-m0", f"-N{INODES}", "-Jsize=8", "-eremount-ro", "-Elazy_itable_init=0"]
        subprocess.run(["mkfs.ext4", *options, self._image], check=True)
        self._mount()

    def _mount(self) -> None:
        subprocess.run(["mount", "-o", "loop,noatime", self._image, self.path], check=True)

    def detach(self) -> None:
        """The kernel frees the loop device when the last open file is closed."""
        subprocess.run(["umount", "--lazy", self.path], check=True)

    def snapshot(self) -> Path:
        """Copy the device's blocks. Unlike a copy of the files, that keeps their inodes and times."""
        copy = self._image.with_suffix(".snapshot")
        with frozen(self.path):
            subprocess.run(["cp", "--sparse=always", self._image, copy], check=True)
        return copy

    def put_back(self, snapshot: Path) -> None:
        """No file may be open."""
        subprocess.run(["umount", self.path], check=True)
        snapshot.replace(self._image)
        self._mount()

    def write_error(self) -> int | None:
        """The errno with which the creation of a small file fails."""
        probe = self.path / "probe"
        try:
            probe.write_bytes(bytes(1 << 16))
            return None
        except OSError as error:
            return error.errno
        finally:
            if probe.exists():
                probe.unlink()

    def fill(self, leave: int = 0) -> None:
        """Allocate all but `leave` bytes. The image stays sparse."""
        with (self.path / "filler").open("ab") as filler:
            step = BYTES
            while step >= 4096:
                try:
                    if shutil.disk_usage(self.path).free - step >= leave:
                        os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, step)
                        continue
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                step //= 2

    def use_all_inodes(self) -> None:
        for number in count():
            try:
                (self.path / f"filler{number}").touch()
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                return

    def remove_fillers(self) -> None:
        for filler in self.path.glob("filler*"):
            filler.unlink()

    def fail(self) -> None:
        """Report an error to ext4, which turns read-only as it does on a failing device."""
        device = os.stat(self.path).st_dev
        name = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve().name
        if Path(f"/sys/block/{name}/loop/backing_file").read_text().strip() != str(self._image):
            raise RuntimeError(f"{self.path} is not mounted from {self._image}")
        Path(f"/sys/fs/ext4/{name}/trigger_fs_error").write_text("injected by the fault suite")

    def repair(self) -> None:
        """Check and mount the file system, as a reboot does. No file may be open."""
        subprocess.run(["umount", self.path], check=True)
        result = subprocess.run(["e2fsck", "-fy", self._image], capture_output=True, text=True)
        if result.returncode > 1:
            raise RuntimeError(f"e2fsck exited {result.returncode}: {result.stdout}{result.stderr}")
        self._mount()
