# SPDX-License-Identifier: Apache-2.0
"""Servers that are locked, replaced or revoked."""

import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .bed import Bed
from .host import Host
from .row import Proof, Scene


def own_id(host: Host) -> str:
    return str(host.admin("GET", "/v1/status").json()["id"])


def _peers(host: Host) -> list[Any]:
    return list(host.admin("GET", "/v1/peers").json()["peers"])


def await_refill(it: Scene) -> None:
    def is_filled() -> bool:
        has_records = it.host.status_of("/v1/records/prices/item-1") == it.host.status_of("/readyz") == 200
        return has_records and it.checker.served_release(it.host) == it.checker.newest_release

    assert it.bed.wait(is_filled, 60), f"{it.host.full_name} did not refill in 60 s"


def seal_shop(bed: Bed) -> None:
    bed.sealed = True


@contextmanager
def locked(it: Scene) -> Iterator[Proof]:
    """All servers of an encrypted shop restart, and wait for the centre's operator."""
    for host in it.targets:
        host.stop()
    for host in it.targets:
        host.start(wait=False)

    def is_locked(host: Host) -> bool:
        return "locked" in host.log.read_text() and host.status_of("/v1/records/prices/item-1") != 200

    yield lambda: all(map(is_locked, it.targets))
    it.bed.centre.ctl("unlock", it.host.full_name, f"--confirm={it.host.name}")


def replace_server(it: Scene) -> None:
    ticket = it.bed.sandbox.path / "replacement.ticket"
    it.host.stop(signal.SIGKILL)
    shutil.rmtree(it.host.data)
    options = f"--keys={it.bed.mesh.keys}", f"--out={ticket}", f"--confirm={it.host.name}"
    it.bed.others(it.host)[0].ctl("replace", it.host.full_name, *options)
    it.host.ctl("join", ticket, f"--data={it.host.data}")
    it.host.start()
    await_refill(it)


@contextmanager
def replaced(it: Scene) -> Iterator[Proof]:
    """The server dies with its disk, and a new one takes over its name and address."""
    old = own_id(it.host)
    replace_server(it)
    if it.host is it.bed.centre:
        # The tokens of the centre's own site were lost with its only server.
        it.till.issue_token(it.host.site)
    yield lambda: own_id(it.host) != old


def revoke_server(it: Scene) -> None:
    it.host.stop(signal.SIGKILL)
    it.bed.hosts.remove(it.host)
    it.bed.centre.ctl("revoke", it.host.full_name, f"--keys={it.bed.mesh.keys}", f"--confirm={it.host.name}")


@contextmanager
def revoked(it: Scene) -> Iterator[Proof]:
    """The server is stolen, and revoked at the centre."""
    old = own_id(it.host)
    revoke_server(it)
    yield lambda: any(peer["id"] == old and peer["state"] == "revoked" for peer in _peers(it.bed.centre))
