# SPDX-License-Identifier: Apache-2.0
"""Faults as context managers: each starts on entry, and on exit checks that it took effect and heals."""

import errno
import math
import shutil
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

from damage.faults import FAULTS, PAGE
from harness import eventually

from .clients import Clients
from .cluster import DISK_BYTES, PROBES, Cluster, Host, wait_for_equal_digests
from .network import FAST, ROUTER


@dataclass
class Injection:
    """One use of a fault. The fault fills in the last two fields."""

    cluster: Cluster
    clients: Clients
    random: Random
    host: Host
    detail: str = ""
    took_effect: bool = False

    @property
    def peers(self) -> list[Host]:
        return [host for host in self.cluster.hosts if host is not self.host]


Fault = Callable[[Injection], AbstractContextManager[None]]


def _happens(probe: Callable[[], bool], seconds: float) -> bool:
    try:
        return eventually(probe, "a fault to take effect", seconds)
    except AssertionError:
        return False


def _lacks(host: Host, probe: str) -> bool:
    """A server that is refilling responds with 503 instead of 404."""
    return host.admin("GET", probe).status in (404, 503)


@contextmanager
def pause(it: Injection) -> Iterator[None]:
    it.host.process.send_signal(signal.SIGSTOP)
    yield
    state = Path(f"/proc/{it.host.process.pid}/stat").read_text().rpartition(")")[2].split()[0]
    it.took_effect = state == "T" and it.host.status_for_clients("/livez", 0.2) is None
    it.host.process.send_signal(signal.SIGCONT)


@contextmanager
def kill(it: Injection) -> Iterator[None]:
    status = it.host.stop(signal.SIGKILL)
    yield
    it.took_effect = status == -signal.SIGKILL and it.host.status_for_clients("/livez") is None
    it.host.start()


@contextmanager
def partition(it: Injection) -> Iterator[None]:
    """The server loses its peers. Clients still reach it."""
    with it.cluster.network.partition(it.host.ip, [peer.ip for peer in it.peers]):
        probe = it.cluster.write_probe(it.host)
        yield
        running = [peer for peer in it.peers if peer.process.poll() is None]
        it.took_effect = all(_lacks(peer, probe) for peer in running)


@contextmanager
def cable(it: Injection) -> Iterator[None]:
    """The server loses its peers and its clients. Requests in flight can arrive after the repair."""
    with it.cluster.network.partition(it.host.ip, [ROUTER, *(peer.ip for peer in it.peers)]):
        probe = it.cluster.write_probe(it.host)
        yield
        isolated = all(_lacks(peer, probe) for peer in it.peers if peer in it.cluster.site)
        it.took_effect = isolated and it.host.status_for_clients("/livez", 0.2) is None


@contextmanager
def outage(it: Injection) -> Iterator[None]:
    """The server commits sales that no peer receives, dies, and stays away while they are retried elsewhere."""
    with it.cluster.network.partition(it.host.ip, [peer.ip for peer in it.peers]):
        before = it.clients.unconfirmed_sales[it.host.ip]

        def committed() -> bool:
            it.clients.round += 1
            return it.clients.unconfirmed_sales[it.host.ip] >= before + 4

        it.took_effect = _happens(committed, 15)
        it.host.stop(signal.SIGKILL)
        # The kernel would deliver the dead process's unsent data once the partition ends.
        yield
    it.host.start()


@contextmanager
def disk_full(it: Injection) -> Iterator[None]:
    filler = it.host.disk / "filler"
    it.host.resize_disk(shutil.disk_usage(it.host.disk).used + (32 << 20))

    def refuses_writes() -> bool:
        # A checkpoint can free space, so each try fills the disk again.
        with filler.open("ab", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(1 << 20))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
        return it.host.admin("PUT", f"/v1/records/{PROBES}/{it.host.name}", it.random.randbytes(60_000)).status == 507

    it.took_effect = _happens(refuses_writes, 15)
    yield
    filler.unlink()
    it.host.resize_disk(DISK_BYTES)


@contextmanager
def damage(it: Injection) -> Iterator[None]:
    """Counts only if the server had to rebuild its database."""
    # Only writes on two disks must survive this. Replicate the others first, and accept no new ones.
    with it.clients.suspended():
        assert wait_for_equal_digests(it.cluster.site, 120), "the site's servers did not converge in 120 s"
        it.clients.always_replicate = True
    sales = it.clients.sales
    _happens(lambda: it.clients.sales >= sales + 20, 15)
    fault = it.random.choice(FAULTS)
    it.detail = f"{fault.name}, {fault.state}"
    path = it.host.data / fault.file
    logs = {it.host.log: it.host.log.stat().st_size}
    it.host.intact_since = math.inf
    if fault.state != "running":
        it.host.stop(signal.SIGKILL if fault.state == "killed" else signal.SIGTERM)
    if path.stat().st_size > PAGE:
        fault.apply(path, it.random)
    if fault.state == "running":
        yield
        # Cached pages can hide the damage until the next start.
        it.host.stop()
    it.host.start()
    logs[it.host.log] = 0
    if fault.state != "running":
        yield
    with it.clients.suspended():
        assert wait_for_equal_digests(it.cluster.site, 120), f"{it.host.name} did not refill in 120 s"
        it.clients.always_replicate = False
        it.host.intact_since = time.monotonic()
    it.took_effect = any(b"database_rebuilt" in log.read_bytes()[start:] for log, start in logs.items())


@contextmanager
def slow_link(it: Injection) -> Iterator[None]:
    line = it.cluster.network.line
    line.shape = replace(FAST, kbit=it.random.choice((64, 256, 1024)), rtt=it.random.choice((0.3, 1)), loss=0.02)
    it.detail = f"{line.shape.kbit} kbit/s, {line.shape.rtt} s round trip"
    before = line.ip_bytes
    yield
    carried, began = line.ip_bytes - before, time.monotonic()
    it.host.status_for_clients("/livez", line.shape.rtt)
    it.took_effect = carried > 0 and time.monotonic() - began >= line.shape.rtt
    line.shape = FAST


SITE_FAULTS: dict[str, Fault] = {
    "pause": pause,
    "kill": kill,
    "partition": partition,
    "cable": cable,
    "outage": outage,
    "disk-full": disk_full,
    "damage": damage,
}
"""These strike one server of the site at a time, so that `ack=site:2` stays available."""

CENTRE_FAULTS: dict[str, Fault] = {"wan-cut": partition, "slow-link": slow_link, "centre-kill": kill}
"""These strike the centre or its link, at the same time as a fault at the site."""
