# SPDX-License-Identifier: Apache-2.0
"""Faults of a server's process, disk, clock and certificate."""

import errno
import os
import resource
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from email.utils import parsedate_to_datetime
from pathlib import Path

from .bed import Bed
from .disk import frozen
from .host import Host
from .row import Proof, Scene
from .till import repeating

DAY = 86_400
CPU_SHARE = 0.01
CRASH_SECONDS = 25
SYNC_SECONDS = 3


@contextmanager
def kill(it: Scene) -> Iterator[Proof]:
    """The process gets SIGKILL."""
    status = it.host.stop(signal.SIGKILL)
    yield lambda: status == -signal.SIGKILL and it.host.status_of("/livez") is None
    it.host.start()


@contextmanager
def stop(it: Scene) -> Iterator[Proof]:
    """The process shuts down in order."""
    status = it.host.stop()
    yield lambda: status == 0 and it.host.status_of("/livez") is None
    it.host.start()


@contextmanager
def crash_loop(it: Scene) -> Iterator[Proof]:
    """The process is killed every 25 s, as by a memory limit. The views are judged from the third time on."""
    killed = set()

    def crash() -> None:
        killed.add(it.host.process.pid)
        it.host.crash()

    def retry() -> None:
        """A write that failed between two runs says nothing about the next run."""
        if it.host.full_name in it.checker.refusing and it.till.sell(it.host):
            it.checker.refusing.pop(it.host.full_name, None)

    crash()
    with repeating(crash, CRASH_SECONDS) as is_repeating, repeating(retry, 1):
        it.bed.idle(2 * CRASH_SECONDS)
        yield lambda: is_repeating() and len(killed) >= 3


@contextmanager
def pause(it: Scene) -> Iterator[Proof]:
    """The process gets SIGSTOP. Its connections stay open."""
    it.host.process.send_signal(signal.SIGSTOP)
    yield lambda: Path(f"/proc/{it.host.process.pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"
    it.host.process.send_signal(signal.SIGCONT)


@contextmanager
def slow_cpu(it: Scene) -> Iterator[Proof]:
    """The process is stopped whenever it has used more than 1 % of a CPU."""
    process, ended, stopped = it.host.process, threading.Event(), threading.Event()
    # This is Linux's encoding of clock_getcpuclockid(3), which Python lacks.
    clock = (~process.pid << 3) | 2
    began, used = time.monotonic(), time.clock_gettime(clock)

    def debt() -> float:
        """The time for which the process must rest to get back to its share."""
        return (time.clock_gettime(clock) - used) / CPU_SHARE - (time.monotonic() - began)

    def throttle() -> None:
        while not ended.wait(0.003) and process.poll() is None:
            if debt() > 0:
                process.send_signal(signal.SIGSTOP)
                stopped.set()
                ended.wait(debt())
                process.send_signal(signal.SIGCONT)

    def is_throttled() -> bool:
        # An idle server needs less than its share, so it is given work until the limit applies.
        for _ in range(200):
            if stopped.is_set():
                break
            it.host.fetch("/content/kiosk/video.mp4")
        return stopped.is_set() and thread.is_alive() and debt() < 10

    thread = threading.Thread(target=throttle, daemon=True)
    thread.start()
    try:
        yield is_throttled
    finally:
        ended.set()
        thread.join()


@contextmanager
def descriptors(it: Scene) -> Iterator[Proof]:
    """The process can open no further file or connection."""
    process = it.host.process
    limits = resource.prlimit(process.pid, resource.RLIMIT_NOFILE)
    # Descriptors 0 to 2 are never closed, so no number below this limit becomes free.
    resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    yield lambda: process.poll() is None and it.host.status_of("/content/kiosk/video.mp4", 3) != 200
    resource.prlimit(process.pid, resource.RLIMIT_NOFILE, limits)


@contextmanager
def disk_full(it: Scene) -> Iterator[Proof]:
    """The data disk has no free block."""

    def is_full() -> bool:
        it.host.disk.fill()
        return it.host.disk.write_error() == errno.ENOSPC

    # SQLite reuses the space of its write-ahead log, so that is used up as well.
    namespace = "orders" if it.host in it.bed.edges else "prices"
    for number in range(200):
        it.host.disk.fill()
        response = it.host.fetch(f"/v1/records/{namespace}/bulk-{number}", put=os.urandom(20_000).hex())
        if response is None or response.status >= 300:
            break
    yield is_full
    it.host.disk.remove_fillers()


@contextmanager
def inodes(it: Scene) -> Iterator[Proof]:
    """The data disk has free space, but no free inode."""

    def is_exhausted() -> bool:
        it.host.disk.use_all_inodes()
        return it.host.disk.write_error() == errno.ENOSPC and os.statvfs(it.host.data).f_bavail > 0

    yield is_exhausted
    it.host.disk.remove_fillers()


@contextmanager
def disk_hung(it: Scene) -> Iterator[Proof]:
    """The data disk is frozen, so writes never return."""
    with frozen(it.host.disk.path):
        writer = threading.Thread(target=it.host.disk.write_error, daemon=True)
        writer.start()
        writer.join(0.5)
        yield writer.is_alive


def intercept_syncs(bed: Bed) -> None:
    source, library = Path(__file__).with_name("slow_sync.c"), bed.sandbox.path / "slow_sync.so"
    subprocess.run(["clang", "-shared", "-fPIC", f"-DSECONDS={SYNC_SECONDS}", "-o", library, source], check=True)
    for host in bed.hosts:
        host.settings |= {"LD_PRELOAD": str(library), "SLOW_SYNC_FILE": str(bed.sandbox.path / f"{host.name}.slow")}


@contextmanager
def disk_slow(it: Scene) -> Iterator[Proof]:
    """Every disk sync takes 3 s, while the till keeps selling."""
    switch = Path(it.host.settings["SLOW_SYNC_FILE"])
    switch.touch()
    seconds = [0.0]

    def sell() -> None:
        began = time.monotonic()
        it.till.sell(it.host)
        seconds.append(time.monotonic() - began)

    with repeating(sell, 2) as is_selling:
        yield lambda: is_selling() and max(seconds[-3:]) >= SYNC_SECONDS
    switch.unlink()


@contextmanager
def disk_read_only(it: Scene) -> Iterator[Proof]:
    """The file system turns read-only after an error. A reboot heals it."""
    release = it.checker.newest_release
    it.host.disk.fail()
    yield lambda: it.host.disk.write_error() == errno.EROFS
    if not it.bed.wait(lambda: (it.checker.served_release(it.host) or 0) >= release, 15):
        it.bed.failures.append(f"{it.host.full_name} stopped serving its content on a read-only disk")
    it.host.stop(signal.SIGKILL)
    it.host.disk.repair()
    it.host.start()


def _libfaketime() -> Path:
    return next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))


def _clock_file(host: Host) -> Path:
    return host.sandbox.path / f"{host.name}.time"


def fake_clocks(bed: Bed) -> None:
    for host in bed.hosts:
        _set_clock(host, 0)
        host.settings |= {
            "LD_PRELOAD": str(_libfaketime()),
            "FAKETIME_TIMESTAMP_FILE": str(_clock_file(host)),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "NO_FAKE_STAT": "1",
            "MESH_BACKUP_MAX_AGE": "0",
        }


def _set_clock(host: Host, days: int) -> None:
    draft = _clock_file(host).with_suffix(".draft")
    draft.write_text(f"{days:+}d\n")
    draft.replace(_clock_file(host))


def clock_is_off_by(host: Host, days: int) -> bool:
    response = host.fetch("/livez")
    if response is None:
        return False
    return abs(parsedate_to_datetime(response.headers["Date"]).timestamp() - time.time() - days * DAY) < 60


def skip_days(bed: Bed, days: int) -> None:
    """Switch the shop off, and on again when every clock is this far ahead of the real time."""
    for host in bed.shop:
        host.stop()
    for host in bed.hosts:
        _set_clock(host, days)
    assert bed.wait(lambda: clock_is_off_by(bed.centre, days), 30), "the centre's clock did not move"
    for host in bed.shop:
        host.start()


@contextmanager
def clock_ahead(it: Scene) -> Iterator[Proof]:
    """The clock jumps 400 days ahead, past the time of a scheduled release."""
    folder = it.bed.sandbox.path / "season"
    folder.mkdir()

    def publish(text: str, *options: str) -> None:
        (folder / "index.html").write_text(text)
        it.bed.centre.ctl("content", "publish", "season", folder, f"--keys={it.bed.mesh.keys}", *options)

    def serves_current() -> bool:
        responses = (host.fetch("/content/season/") for host in it.bed.hosts)
        return all(response is not None and response.body == b"current" for response in responses)

    def has_scheduled_release() -> bool:
        response = it.host.fetch("/v1/content", admin=True)
        channels = response.json()["channels"] if response and response.status == 200 else []
        seasons = (channel for channel in channels if channel["channel"] == "season")
        return any(sum(one["is_here"] for one in season["releases"]) == 2 for season in seasons)

    publish("current")
    assert it.bed.wait(serves_current, 60), "the release before the scheduled one did not arrive"
    publish("future", time.strftime("--activate-at=%Y-%m-%dT06:00", time.localtime(time.time() + 90 * DAY)))
    assert it.bed.wait(has_scheduled_release, 60), "the scheduled release did not arrive"
    _set_clock(it.host, 400)
    yield lambda: clock_is_off_by(it.host, 400)
    if not serves_current():
        it.bed.failures.append("a clock that peers contradict activated the scheduled release")
    _set_clock(it.host, 0)
    if not it.bed.wait(serves_current, 60):
        it.bed.failures.append("the scheduled release stayed active after the clock was corrected")


@contextmanager
def clock_behind(it: Scene) -> Iterator[Proof]:
    """The server restarts with its clock 20 years behind, as after a flat battery."""
    it.host.stop()
    _set_clock(it.host, -7300)
    it.host.start()
    yield lambda: clock_is_off_by(it.host, -7300)
    _set_clock(it.host, 0)


@contextmanager
def certificate(it: Scene) -> Iterator[Proof]:
    """The certificate of the HTTP API expires while the server runs."""
    key, path = (Path(it.host.settings[f"MESH_HTTP_TLS_{name}"]) for name in ("KEY", "CERTIFICATE"))
    valid, draft = path.read_bytes(), path.with_suffix(".draft")
    past = ["env", f"LD_PRELOAD={_libfaketime()}", f"FAKETIME={15 - 365 * DAY:+}"]
    request = ["openssl", "req", "-x509", "-days", "365", "-key", str(key), "-subj", "/CN=localhost"]
    request += ["-addext", f"subjectAltName=DNS:localhost,IP:127.0.0.1,IP:{it.host.address}"]
    request += ["-CA", f"{it.bed.mesh.keys}/tls.crt", "-CAkey", f"{it.bed.mesh.keys}/tls.key"]
    subprocess.run([*past, *request, "-out", draft], check=True)
    draft.replace(path)

    def is_rejected() -> bool:
        return it.till.fails_with(it.host, "certificate has expired")

    it.bed.idle(15)
    it.bed.wait(is_rejected, 45)
    yield is_rejected
    draft.write_bytes(valid)
    draft.replace(path)
