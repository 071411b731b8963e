# SPDX-License-Identifier: Apache-2.0
"""Faults of a shop behind NAT, whose only seed may be a load balancer or a name with several addresses."""

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from chaos.network import FAST, ROUTER
from harness.network.line import CENTRE

from . import host_faults
from .bed import Bed
from .host import MESH_PORT, Host, firewall
from .network_faults import CENTRE_NAME
from .row import Proof, Scene

PROBE_PORT = 9373
SMALL_MTU = 1000


def _add_nat(bed: Bed) -> None:
    bed.cleanup.enter_context(firewall(bed.network, ROUTER, "postrouting", "oifname wan masquerade", kind="nat"))


def _add_centres(bed: Bed, *others: str) -> list[Host]:
    """Move the centre to a LAN of its own, with further servers."""
    _add_nat(bed)
    centres = [bed.centre, *(bed.new_host(bed.centre.site, name) for name in others)]
    bed.hosts[:1] = centres
    for host, address in zip(centres, bed.network.add_central_lan(len(centres)), strict=True):
        host.address = address
        host.settings["MESH_METRICS_LISTEN"] = f"{address}:{PROBE_PORT}"
    return centres


def _start_haproxy(bed: Bed, centres: list[Host], *options: str) -> None:
    lines = [
        "listen centre",
        f"bind {bed.seed}",
        "mode tcp",
        "timeout connect 2s",
        "timeout client 5m",
        "timeout server 5m",
        *options,
        *(f"server {host.name} {host.address}:{MESH_PORT}" for host in centres),
    ]
    config = bed.sandbox.path / "haproxy.cfg"
    config.write_text("\n".join([*lines, ""]))
    with bed.network.at(CENTRE):
        command = "/usr/bin/setpriv", "--pdeathsig=KILL", "/usr/sbin/haproxy", "-n", "100", "-f", config
        bed.sandbox.spawn(*command, log=config.with_suffix(".log"))


def one_behind_balancer(bed: Bed) -> None:
    _start_haproxy(bed, _add_centres(bed), "retries 0")


def round_robin(bed: Bed) -> None:
    """HAProxy checks nothing, so it keeps sending connections to a sick server."""
    _start_haproxy(bed, _add_centres(bed, "second"), "balance roundrobin")


def least_connections(bed: Bed) -> None:
    """HAProxy checks readiness, as in the manual."""
    checks = "option httpchk GET /readyz", f"default-server check port {PROBE_PORT}"
    _start_haproxy(bed, _add_centres(bed, "second"), "balance leastconn", *checks)


def two_addresses(bed: Bed) -> None:
    """The name always resolves to the second server first. The files change only in this mount namespace."""
    bed.entrances = [host.address for host in reversed(_add_centres(bed, "second"))]
    bed.seed = f"{CENTRE_NAME}:{MESH_PORT}"
    hosts = "".join(f"{address} {CENTRE_NAME}\n" for address in bed.entrances)
    for name, text in {"hosts": hosts, "host.conf": "multi on\n"}.items():
        (bed.sandbox.path / name).write_text(text)
        subprocess.run(["mount", "--bind", bed.sandbox.path / name, f"/etc/{name}"], check=True)


def _move_link_to_target(it: Scene) -> None:
    def has_link(host: Host) -> bool:
        response = host.fetch("/v1/peers")
        peers = response.json()["peers"] if response else []
        return any(peer["site"] != host.site and peer.get("path", "")[:4] in ("lan ", "wan ") for peer in peers)

    rule = f"ip saddr != {it.host.address} tcp dport {MESH_PORT} reject with tcp reset"
    with firewall(it.bed.network, it.bed.centre.address, "input", rule):
        is_moved = it.bed.wait(lambda: has_link(it.host) and not has_link(it.bed.centre), 90)
        assert is_moved, "the shop did not link with the target"
        # HAProxy may still be retrying a connection to the other server.
        it.bed.idle(5)


@contextmanager
def disk_full(it: Scene) -> Iterator[Proof]:
    """The disk fills up on the central server that has the shop's link."""
    _move_link_to_target(it)
    with host_faults.disk_full(it) as is_full:
        yield is_full


@contextmanager
def pause(it: Scene) -> Iterator[Proof]:
    """The central server that has the shop's link freezes, and its kernel still accepts connections."""
    _move_link_to_target(it)
    with host_faults.pause(it) as is_paused:
        yield is_paused


@contextmanager
def no_backend(it: Scene) -> Iterator[Proof]:
    """The shop restarts while HAProxy reaches no server, and so closes every connection."""

    def is_closed() -> bool:
        with it.bed.network.at(it.host.address), socket.create_connection((CENTRE, MESH_PORT), 3) as client:
            return client.recv(1) == b""

    with firewall(it.bed.network, it.bed.centre.address, "input", f"tcp dport {MESH_PORT} reject with tcp reset"):
        for host in it.targets:
            host.stop()
            host.start()
        yield is_closed


def block_multicast(bed: Bed) -> None:
    _add_nat(bed)
    for host in bed.shop:
        bed.cleanup.enter_context(firewall(bed.network, host.address, "input", "ip daddr 224.0.0.0/4 drop"))


@contextmanager
def no_multicast(it: Scene) -> Iterator[Proof]:
    """The shop's LAN has never carried multicast, and its servers have only the centre as a seed."""

    def hears_nobody(host: Host) -> bool:
        response = host.fetch("/v1/discovery", admin=True)
        return response is not None and not any(one["heard"] for one in response.json()["interfaces"])

    response = it.host.fetch("/v1/records/orders/shared?ack=site:2", put=1)
    if response is None or response.status != 201:
        it.bed.failures.append("a write with ack=site:2 did not reach the neighbour")
    yield lambda: all(map(hears_nobody, it.targets))


@contextmanager
def small_mtu(it: Scene) -> Iterator[Proof]:
    """The WAN link drops packets of more than 1,000 bytes, without ICMP."""
    line = it.bed.network.line
    line.shape = replace(FAST, mtu=SMALL_MTU)

    def drops_large_packet() -> bool:
        before = line.oversized
        with it.bed.network.at(it.host.address), socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.sendto(bytes(SMALL_MTU), (CENTRE, MESH_PORT))
        return it.bed.wait(lambda: line.oversized > before, 5)

    yield drops_large_packet
    line.shape = FAST
