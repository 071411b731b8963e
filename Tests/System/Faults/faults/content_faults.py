# SPDX-License-Identifier: Apache-2.0
"""Faults in storing, checking and serving releases."""

import http.client
import os
import shutil
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from .bed import Bed
from .checker import CHANNEL
from .host import Host
from .host_faults import skip_days
from .row import Proof, Scene

RESERVE_BYTES = 256 << 20
"""The default of content.reserve."""
FILM_BYTES = 10 << 20
READ_BYTES_PER_SECOND = 256 << 10


@contextmanager
def no_room(it: Scene) -> Iterator[Proof]:
    """The disk has room for records, but less than the reserve that releases must leave."""
    it.host.disk.fill(leave=200 << 20)
    yield lambda: shutil.disk_usage(it.host.data).free < RESERVE_BYTES and it.host.disk.write_error() is None
    it.host.disk.remove_fillers()


@contextmanager
def held(it: Scene) -> Iterator[Proof]:
    """For three days, the shop has been switched off during its content.hours."""
    hour, served = time.localtime().tm_hour, it.checker.newest_release
    for host in it.targets:
        host.settings["MESH_CONTENT_HOURS"] = f"{(hour + 8) % 24:02}:00-{(hour + 16) % 24:02}:00"
    skip_days(it.bed, 0)
    it.checker.send()

    def is_waiting(host: Host) -> bool:
        response = host.fetch("/v1/content")
        return response is not None and "content.hours" in response.json()["channels"][0]["own"].get("reason", "")

    if not it.bed.wait(lambda: all(map(is_waiting, it.targets)), 60):
        it.bed.failures.append("a server did not say that the release waits for content.hours")
    it.bed.idle(10)
    skip_days(it.bed, 3)
    yield lambda: all(it.checker.served_release(host) == served for host in it.targets)
    for host in it.targets:
        del host.settings["MESH_CONTENT_HOURS"]
        host.stop()
        host.start()


def _probe_file(host: Host, suffix: str) -> Path:
    return host.sandbox.path / f"{host.name}.{suffix}"


def use_probes(bed: Bed) -> None:
    for host in bed.hosts:
        broken, failed = _probe_file(host, "broken"), _probe_file(host, "failed")
        host.settings["MESH_CONTENT_PROBE"] = f"if [ -e {broken} ]; then touch {failed}; exit 1; fi"


@contextmanager
def probe(it: Scene) -> Iterator[Proof]:
    """The content probe rejects every new release."""
    _probe_file(it.host, "broken").touch()
    it.checker.send()
    yield _probe_file(it.host, "failed").exists
    _probe_file(it.host, "broken").unlink()


@contextmanager
def damaged_files(it: Scene) -> Iterator[Proof]:
    """Of the files being served, one is deleted, one is truncated, and one is changed without changing its size."""
    # The scrub that follows each start by a minute would hide a server that never notices by itself.
    it.bed.idle(60)
    active = it.host.data / "content" / CHANNEL / "active"
    page = (active / "index.html").read_bytes()
    (active / "video.mp4").unlink()
    os.truncate(active / "logo.png", 100)
    (active / "index.html").write_bytes(page.replace(b"4.50", b"0.45"))
    is_damaged = (active / "index.html").read_bytes() != page
    if not it.bed.wait(lambda: it.checker.served_release(it.host) == it.checker.newest_release, 60):
        it.bed.failures.append(f"{it.host.full_name} did not repair its files within 60 s of a request for them")
    yield lambda: is_damaged


def _read_slowly(host: Host, path: str) -> bytes:
    """Returns what arrived before the response or the connection ended."""
    received = bytearray()
    with host.connect(timeout=30) as connection:
        # A small buffer keeps the kernel from reading ahead.
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            while part := response.read(READ_BYTES_PER_SECOND // 4):
                received += part
                time.sleep(0.25)
        except (OSError, http.client.HTTPException):
            pass  # The caller reports the missing bytes.
    return bytes(received)


@contextmanager
def slow_reader(it: Scene) -> Iterator[Proof]:
    """A client reads a file of 10 MiB at 256 KiB/s."""
    folder, film, path = it.bed.sandbox.path / "films", os.urandom(FILM_BYTES), "/content/films/film.mp4"
    folder.mkdir()
    (folder / "film.mp4").write_bytes(film)
    it.bed.centre.ctl("content", "publish", "films", folder, f"--keys={it.bed.mesh.keys}")
    assert it.bed.wait(lambda: it.host.status_of(path) == 200, 120), "the file to read did not arrive"
    with ThreadPoolExecutor(1) as pool:
        reading = pool.submit(_read_slowly, it.host, path)
        it.bed.idle(5)
        is_slow = reading.running()
        yield lambda: is_slow
        if (received := reading.result()) != film:
            it.bed.failures.append(f"the slow reader got {len(received)} of {FILM_BYTES} bytes, or wrong ones")
