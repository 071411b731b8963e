# SPDX-License-Identifier: Apache-2.0
"""Faults of a server's process, disk, clock and certificate."""

import errno
import os
import resource
import signal
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from email.utils import parsedate_to_datetime
from pathlib import Path

from .bed import Bed
from .disk import frozen
from .host import HTTP_PORT, Host
from .row import Proof, Scene

DAY = 86_400
CPU_SHARE = 0.01
X509_V_ERR_CERT_HAS_EXPIRED = 10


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
        }


def _set_clock(host: Host, days: int) -> None:
    draft = _clock_file(host).with_suffix(".draft")
    draft.write_text(f"{days:+}d\n")
    draft.replace(_clock_file(host))


def _clock_is_off_by(host: Host, days: int) -> bool:
    response = host.fetch("/livez")
    if response is None:
        return False
    return abs(parsedate_to_datetime(response.headers["Date"]).timestamp() - time.time() - days * DAY) < 60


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
    yield lambda: _clock_is_off_by(it.host, 400)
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
    yield lambda: _clock_is_off_by(it.host, -7300)
    _set_clock(it.host, 0)


def _issue_certificate(host: Host, seconds_left: int) -> None:
    """Replace the host's certificate with a self-signed one that was issued for a year."""
    key, path = (Path(host.settings[f"MESH_HTTP_TLS_{name}"]) for name in ("KEY", "CERTIFICATE"))
    if not key.exists():
        curve = ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"]
        subprocess.run(["openssl", "genpkey", *curve, "-out", key], check=True)
    past = ["env", f"LD_PRELOAD={_libfaketime()}", f"FAKETIME={seconds_left - 365 * DAY:+}"]
    names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"]
    draft = path.with_suffix(".draft")
    subprocess.run([*past, "openssl", "req", "-x509", "-days", "365", "-key", key, *names, "-out", draft], check=True)
    draft.replace(path)


def use_tls(bed: Bed) -> None:
    for host in bed.hosts:
        host.uses_tls = True
        host.settings["MESH_HTTP_TLS_KEY"] = str(bed.sandbox.path / f"{host.name}.key")
        host.settings["MESH_HTTP_TLS_CERTIFICATE"] = str(bed.sandbox.path / f"{host.name}.crt")
        _issue_certificate(host, 300 * DAY)


@contextmanager
def certificate(it: Scene) -> Iterator[Proof]:
    """The certificate of the HTTP API expires while the server runs."""

    def is_rejected() -> bool:
        context = ssl.create_default_context(cafile=it.host.settings["MESH_HTTP_TLS_CERTIFICATE"])
        with it.bed.network.at(it.host.address), socket.create_connection(("127.0.0.1", HTTP_PORT), 10) as client:
            try:
                context.wrap_socket(client, server_hostname="localhost").close()
            except ssl.SSLCertVerificationError as error:
                return error.verify_code == X509_V_ERR_CERT_HAS_EXPIRED
        return False

    _issue_certificate(it.host, 15)
    it.bed.wait(is_rejected, 60)
    yield is_rejected
    _issue_certificate(it.host, 300 * DAY)
