# SPDX-License-Identifier: Apache-2.0
"""Faults of the LAN, the WAN link and the router."""

import signal
import socket
import socketserver
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from pathlib import Path

from chaos.network import FAST, ROUTER
from harness.network import dns
from harness.network.line import CENTRE

from .bed import Bed
from .host import MESH_PORT, Host, firewall
from .row import Proof, Scene

CENTRE_NAME = "centre.example"
NAT_SECONDS = 60
PORTAL_PAGE = b"HTTP/1.1 302 Found\r\nLocation: http://portal.example/login\r\nContent-Length: 0\r\n\r\n"


def _addresses(hosts: list[Host]) -> str:
    return f"{{ {', '.join(host.address for host in hosts)} }}"


def _block_wan(it: Scene) -> AbstractContextManager[None]:
    hosts = _addresses(it.targets)
    return firewall(it.bed.network, ROUTER, "forward", f"ip saddr {hosts} drop", f"ip daddr {hosts} drop")


@contextmanager
def wan_cut(it: Scene) -> Iterator[Proof]:
    """The router drops the target's packets to and from the centre. The LAN works."""

    def is_cut() -> bool:
        has_lan = it.bed.shop[0].can_send(it.bed.shop[1])
        return has_lan and not any(host.can_send(it.bed.centre) for host in it.targets)

    with _block_wan(it):
        yield is_cut


def _bytes_from_centre(it: Scene) -> int:
    with it.bed.network.at(it.host.address):
        words = subprocess.check_output(["ss", "-Htin", "dst", CENTRE], text=True).split()
    return sum(int(word.partition(":")[2]) for word in words if word.startswith("bytes_received:"))


@contextmanager
def idle_wan_cut(it: Scene) -> Iterator[Proof]:
    """As `wan_cut`, once the link has backed off. Only a price waits, so no order makes the shop look."""
    it.bed.idle(90)
    # The worst moment is just after a pong.
    received = _bytes_from_centre(it)
    assert it.bed.wait(lambda: _bytes_from_centre(it) > received, 20), "the idle link carried no pong"
    with wan_cut(it) as is_cut:
        prices = it.checker.send_price().deliveries
        it.bed.wait(lambda: all(price.arrived for price in prices), 31)
        it.record(prices)
        for late in (price for price in prices if price.seconds > 19):
            it.bed.failures.append(f"behind an idle link, {late.server.full_name} waited {late.seconds:.1f} s")
        yield is_cut


def add_second_site(bed: Bed) -> None:
    bed.hosts.append(bed.new_host("s2", "c"))


@contextmanager
def second_site(it: Scene) -> Iterator[Proof]:
    """The target loses the WAN, while a server of another site shares the LAN."""
    with wan_cut(it) as is_cut:
        yield lambda: is_cut() and it.host.can_connect(it.bed.hosts[-1].address)


@contextmanager
def cable(it: Scene) -> Iterator[Proof]:
    """The target's cable is pulled. The centre's router drops its packets instead."""

    def set_port(state: str) -> None:
        subprocess.run(["ip", "link", "set", f"port{it.host.address.rpartition('.')[2]}", state], check=True)

    def is_cut() -> bool:
        return not any(it.host.can_send(other) or other.can_send(it.host) for other in it.bed.others(it.host))

    if it.host is it.bed.centre:
        with _block_wan(it):
            yield is_cut
    else:
        set_port("down")
        yield is_cut
        set_port("up")


@contextmanager
def deaf(it: Scene) -> Iterator[Proof]:
    """A one-way link: the target sends, but receives nothing."""
    others = it.bed.others(it.host)
    with firewall(it.bed.network, it.host.address, "input", f"ip saddr {_addresses(others)} drop"):
        yield lambda: all(it.host.can_send(other) and not other.can_send(it.host) for other in others)


@contextmanager
def mute(it: Scene) -> Iterator[Proof]:
    """A one-way link: the target receives, but nobody receives from it."""
    first, second = others = it.bed.others(it.host)
    rule = f"ip saddr {it.host.address} drop"
    with (
        firewall(it.bed.network, first.address, "input", rule),
        firewall(it.bed.network, second.address, "input", rule),
    ):
        yield lambda: all(other.can_send(it.host) and not it.host.can_send(other) for other in others)


@contextmanager
def no_tcp(it: Scene) -> Iterator[Proof]:
    """Firewalls on both servers of the shop drop incoming links, and let UDP pass."""
    one, other = it.targets
    rule = f"tcp dport {MESH_PORT} drop"
    with firewall(it.bed.network, one.address, "input", rule), firewall(it.bed.network, other.address, "input", rule):
        yield lambda: all(a.can_send(b) and not a.can_connect(b.address) for a, b in ((one, other), (other, one)))


@contextmanager
def split(it: Scene) -> Iterator[Proof]:
    """The switch isolates the shop's servers from each other. Both reach the centre and the till."""
    one, other = it.targets
    with it.bed.network.partition(one.address, [other.address]):
        yield lambda: all(not a.can_send(b) and a.can_send(it.bed.centre) for a, b in ((one, other), (other, one)))


@contextmanager
def flapping(it: Scene) -> Iterator[Proof]:
    """The WAN link has dropped out four times, for five seconds each, while the shop and the centre were writing."""
    outages, deliveries = [], []
    for _ in range(4):
        with wan_cut(it) as is_cut:
            sent = it.checker.send(release=False)
            deliveries += sent.deliveries
            for cargo, host, response in sent.refusals:
                it.bed.failures.append(f"{host.full_name} did not take the {cargo}: {response}")
            it.bed.idle(3)
            outages.append(is_cut())
        it.bed.idle(5)
    it.bed.wait(lambda: all(delivery.arrived for delivery in deliveries), 30)
    for late in (delivery for delivery in deliveries if delivery.seconds > 30):
        it.bed.failures.append(f"the {late.cargo} of {late.server.full_name} took over 30 s on the flapping link")
    yield lambda: all(outages)


@contextmanager
def slow_link(it: Scene) -> Iterator[Proof]:
    """The WAN link carries 512 kbit/s, with a round trip of 1.2 s."""
    line = it.bed.network.line
    line.shape = replace(FAST, kbit=512, rtt=1.2)

    def is_slow() -> bool:
        began = time.monotonic()
        with it.bed.network.at(it.host.address), socket.create_connection((CENTRE, MESH_PORT), 30):
            return time.monotonic() - began >= line.shape.rtt

    yield is_slow
    line.shape = FAST


class _Portal(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        self.request.recv(4096)
        self.request.sendall(PORTAL_PAGE)


@contextmanager
def portal(it: Scene) -> Iterator[Proof]:
    """A captive portal answers the target's connections to the centre."""
    server = socketserver.ThreadingTCPServer((ROUTER, 0), _Portal)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    redirect = f"ip saddr {_addresses(it.targets)} ip daddr {CENTRE} ip protocol tcp"
    redirect += f" dnat to {ROUTER}:{server.server_address[1]}"

    def sees_portal(host: Host) -> bool:
        with it.bed.network.at(host.address), socket.create_connection((CENTRE, MESH_PORT), 5) as client:
            client.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return client.recv(4096) == PORTAL_PAGE

    with _block_wan(it), firewall(it.bed.network, ROUTER, "prerouting", redirect, kind="nat"):
        yield lambda: all(map(sees_portal, it.targets))
    server.shutdown()


def use_seed_name(bed: Bed) -> None:
    """The router is the name server. The resolver's configuration changes only in this mount namespace."""
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((ROUTER, 53))
    threading.Thread(target=dns.serve, args=(server, 0), daemon=True).start()
    config = bed.sandbox.path / "resolv.conf"
    config.write_text(f"nameserver {ROUTER}\n")
    subprocess.run(["mount", "--bind", config, "/etc/resolv.conf"], check=True)
    bed.seed = f"{CENTRE_NAME}:{MESH_PORT}"


@contextmanager
def no_dns(it: Scene) -> Iterator[Proof]:
    """The target restarts while the name server is unreachable. Its seed is a name."""

    def resolves() -> bool:
        with it.bed.network.at(it.host.address):
            lookup = ["env", "RES_OPTIONS=timeout:1 attempts:1", "getent", "ahostsv4", f"{CENTRE_NAME}."]
            return subprocess.run(lookup, capture_output=True).returncode == 0

    assert resolves(), "the name server did not work before the fault"
    with firewall(it.bed.network, ROUTER, "input", "udp dport 53 drop"):
        for host in it.targets:
            host.stop()
        for host in it.targets:
            host.start()
        yield lambda: not resolves()


def meter_behind_nat(bed: Bed) -> None:
    """The router tracks connections from the start, and drops packets of those that it does not know."""
    bed.cleanup.enter_context(firewall(bed.network, ROUTER, "forward", "ct state invalid drop"))
    Path("/proc/sys/net/netfilter/nf_conntrack_tcp_loose").write_text("0")
    for host in bed.shop:
        host.settings["MESH_MESH_METERED"] = "true"


@contextmanager
def dead_metered(it: Scene) -> Iterator[Proof]:
    """An idle shop on a metered link loses power, so nothing closes its connection."""

    def is_reported() -> bool:
        sites = it.bed.centre.admin("GET", "/v1/sites").json()["sites"]
        return any(site["site"] == it.host.site and site["state"] != "well" for site in sites)

    it.bed.idle(15)
    with _block_wan(it):
        for host in it.targets:
            host.stop(signal.SIGKILL)
        # A release has a deadline of its own, which would hide that a price has none.
        it.checker.send_price()
        if not it.bed.wait(is_reported, 30):
            it.bed.failures.append("false green: the centre called the shop well after a price had waited 30 s")
        yield lambda: all(host.status_of("/livez") is None for host in it.targets)
    for host in it.targets:
        host.start()


@contextmanager
def forgetful_nat(it: Scene) -> Iterator[Proof]:
    """The router forgets connections that are idle for 60 s, and the link is metered. Takes ten minutes."""
    timeout = Path("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established")
    before = timeout.read_text()
    timeout.write_text(str(NAT_SECONDS))
    with it.bed.network.at(CENTRE):
        listener = socket.create_server((CENTRE, 0))
    with it.bed.network.at(it.host.address):
        client = socket.create_connection(listener.getsockname(), 5)
    with listener, client, listener.accept()[0] as accepted:
        # A server learns of the timeout only by losing a link, which can take a ping interval and 180 s of silence.
        it.bed.idle(300)
        client.sendall(b"probe")
        accepted.settimeout(2)
        try:
            is_forgotten = not accepted.recv(16)
        except TimeoutError:
            is_forgotten = True
    # One price could arrive by luck, just after a reconnection.
    for _ in range(2):
        prices = it.checker.send_price().deliveries
        it.bed.idle(NAT_SECONDS + 15)
        for late in (price for price in prices if price.seconds > 30):
            it.bed.failures.append(f"after an idle time, the price of {late.server.full_name} took over 30 s")
    yield lambda: is_forgotten
    timeout.write_text(before)
