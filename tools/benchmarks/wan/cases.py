# SPDX-License-Identifier: Apache-2.0
"""The measurements. A time of None means that the event did not happen within the run."""

import os
import socket
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from harness.network.dns import install_resolvers
from harness.network.line import CENTRE, SITE, Line
from harness.network.nat import forget_idle_connections

from .holdfast import Holdfast
from .nats import Nats

Figures = dict[str, object]
System = Holdfast | Nats


def time_until(probe: Callable[[], object], seconds: float) -> float | None:
    start = time.monotonic()
    while time.monotonic() - start < seconds:
        if probe():
            return round(time.monotonic() - start, 1)
        time.sleep(0.5)
    return None


def link(system: System) -> float | None:
    system.connect()
    return time_until(system.links, 90)


def tcp(line: Line, seconds: float) -> Figures:
    """A plain TCP copy from the centre to the site."""
    with line.at(CENTRE):
        listener = socket.create_server((CENTRE, 9000))

    def send() -> None:
        with listener.accept()[0] as connection, suppress(ConnectionError):
            while True:
                connection.sendall(bytes(65536))

    threading.Thread(target=send, daemon=True).start()
    with socket.create_connection((CENTRE, 9000), timeout=seconds) as connection:
        start, received = time.monotonic(), 0
        while time.monotonic() - start < seconds:
            received += len(connection.recv(1 << 20))
    return {"bytes_per_s": round(received / (time.monotonic() - start))}


def bulk(system: System, seconds: float) -> Figures:
    """The rate at which a 20 MB release reaches the site's disk, from the moment the link is up."""
    system.publish(20)
    linked = link(system)
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        # NATS disconnects an idle client.
        system.read(SITE, "prices", "ready")
        time.sleep(1)
    return {"linked_s": linked, "bytes_per_s": round(system.release_bytes() / seconds), "drops": system.drops()}


def mixed(system: System, seconds: float) -> Figures:
    """An order and a price every 10 s, while a 20 MB release and a 6 MB backlog of the site wait."""
    system.publish(20)
    for batch in range(60):
        system.write(SITE, "backlog", {f"{batch}-{number}": os.urandom(2000) for number in range(50)})
    figures: Figures = {"linked_s": link(system)}
    routes = {"orders": (SITE, CENTRE), "prices": (CENTRE, SITE)}
    written: dict[str, list[float]] = {name: [] for name in routes}
    delays: dict[str, list[float]] = {name: [] for name in routes}
    start = time.monotonic()
    while (elapsed := time.monotonic() - start) < seconds:
        for name, (source, target) in routes.items():
            sent, arrived = written[name], delays[name]
            if len(sent) * 10 <= elapsed < seconds - 30:
                system.write(source, name, {str(len(sent)): os.urandom(150).hex().encode()})
                sent.append(time.monotonic())
            while len(arrived) < len(sent) and system.read(target, name, str(len(arrived))):
                arrived.append(round(time.monotonic() - sent[len(arrived)], 1))
        time.sleep(0.25)
    for name, arrived in delays.items():
        count = len(written[name])
        ranked = [*sorted(arrived), *[None] * (count - len(arrived))]
        figures[name] = {"sent": count, "arrived": len(arrived), "median_s": ranked[count // 2], "max_s": ranked[-1]}
    backlog = 100_000 * sum(bool(system.read(CENTRE, "backlog", f"{batch}-49")) for batch in range(60))
    return figures | {"drops": system.drops(), "release_bytes": system.release_bytes(), "backlog_bytes": backlog}


def commit(system: Holdfast, seconds: float, size: int = 982_000, seed: str = CENTRE) -> Figures:
    """One incompressible commit, by default within 1 kB of the largest legal size."""
    values = {str(number): os.urandom(size // 16) for number in range(16)}
    system.write(CENTRE, "products", values)
    system.connect(seed=seed)
    arrived = time_until(lambda: all(system.read(SITE, "products", key) == values[key] for key in values), seconds)
    return {"arrived_s": arrived, "drops": system.drops()}


def flapping(system: Holdfast, seconds: float, release: bool = False) -> Figures:
    """A 300 kB commit, or the release, while the connection is reset every 30 s."""
    for delay in range(30, int(seconds), 30):
        timer = threading.Timer(delay, system.line.reset_connections)
        timer.daemon = True
        timer.start()
    return bulk(system, seconds) if release else commit(system, seconds, 300_000)


def black_hole(system: Holdfast, seconds: float, mtu: int) -> Figures:
    """A 20 kB commit on a path that drops larger packets without ICMP."""
    system.line.shape = replace(system.line.shape, mtu=mtu)
    return commit(system, seconds, 20_000) | {"packets_dropped": system.line.oversized}


def resolver(system: Holdfast, seconds: float, delays: Sequence[float | None]) -> Figures:
    """A 20 kB commit when the seed is a name and DNS is slow."""
    install_resolvers(system.mesh.sandbox.path, delays)
    return commit(system, seconds, 20_000, seed="centre.test")


def idle(
    system: Holdfast, seconds: float, flags: Sequence[str] = (), settling: float = 90, servers: int = 1
) -> Figures:
    """IP bytes in both directions after some seconds of settling, extrapolated to 30 days."""
    system.connect(*flags)
    system.add_neighbours(servers - 1)
    time.sleep(settling)
    before = system.line.ip_bytes
    time.sleep(seconds)
    megabytes = (system.line.ip_bytes - before) / seconds * 30 * 86400 / 1e6
    healthy = all(server.ctl("check", check=False).returncode == 0 for server in system.servers.values())
    return {"mb_per_month": round(megabytes, 1), "links": system.links(), "healthy": healthy}


def idle_behind_nat(system: Holdfast, seconds: float, timeout: int) -> Figures:
    """A metered site whose router silently drops idle connections. It learns the interval while settling."""
    forget_idle_connections(timeout, reset=False)
    return idle(system, seconds, ["--mesh-metered=true"], settling=330)


def heal(system: Holdfast, seconds: float) -> Figures:
    """The highest round trip that the site shows in the 20 s after each of several 8 s outages."""
    system.connect()
    time.sleep(10)
    shape, shown = system.line.shape, []
    for _ in range(min(4, int(seconds / 28))):
        system.line.shape = replace(shape, loss=1)
        time.sleep(8)
        system.line.shape = shape
        for _ in range(20):
            time.sleep(1)
            shown += [peer.get("rtt_seconds") or 0 for peer in system.site.admin("GET", "/v1/peers").json()["peers"]]
    return {"highest_rtt_s": max(shown)}
