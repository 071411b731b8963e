# SPDX-License-Identifier: Apache-2.0
"""DNS-SD of a server with two interfaces, in a private network namespace."""

import re
import select
import socket
import struct
import subprocess
from pathlib import Path

import pytest
from harness import Mesh, Sandbox, eventually

pytestmark = pytest.mark.root
OPTIONS = ["--discovery-enabled=true", "--http-listen=0.0.0.0:7373", "--http-plaintext"]
INTERFACES = {"lan": ["10.9.1.1", "10.9.1.2"], "containers": ["10.9.2.1"]}


def query(name):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return bytes([0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0]) + labels + bytes([0, 0, 12, 0, 1])


def ask(interface, names, seconds=1):
    """Send one-shot queries to an interface. Return the reply's addresses and host name, if one arrives."""
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.bind((INTERFACES[interface][0], 0))
        # The kernel delivers looped-back multicast by other code, so the queries enter through the cable's other end.
        far_end = struct.pack("8xi", socket.if_nametoindex(f"{interface}-end"))
        client.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, far_end)
        for name in names:
            client.sendto(query(name), ("224.0.0.251", 5353))
        if not select.select([client], [], [], seconds)[0]:
            return None
        reply = client.recv(9000)
    addresses = re.findall(rb"\0\x01\0\x01\0\0\0\x0a\0\x04(....)", reply, re.DOTALL)
    return sorted(map(socket.inet_ntoa, addresses)), re.search(rb"holdfast-\w{8}", reply)[0].decode() + ".local"


@pytest.fixture(scope="module", autouse=True)
def interfaces():
    commands = []
    for name, addresses in INTERFACES.items():
        commands += [
            f"link add {name} type veth peer name {name}-end",
            f"link set {name}-end up",
            f"link set {name} up",
        ]
        commands += [f"address add {one}/24 dev {name} label {name}{':1' * n}" for n, one in enumerate(addresses)]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
    Path("/proc/sys/net/ipv4/conf/all/accept_local").write_text("1")
    for setting in Path("/proc/sys/net/ipv4/conf").glob("*/rp_filter"):
        setting.write_text("0")


def test_a_port_that_another_program_holds_is_logged():
    with Sandbox() as sandbox, socket.socket(type=socket.SOCK_DGRAM) as other:
        other.bind(("0.0.0.0", 5353))
        server = Mesh(sandbox).join("centre")
        server.start(*OPTIONS)
        server.wait_for_log("DNS-SD on lan: cannot open a socket: Address already in use")


def test_each_interface_announces_its_own_addresses_under_a_certified_name():
    with Sandbox() as sandbox:
        server = Mesh(sandbox).join("centre")
        server.start(*OPTIONS)
        # Queries for other services must not use up the budget of 20 replies per second.
        names = ["_printer._tcp.local"] * 30 + ["_holdfast._tcp.local"]
        found = {name: eventually(lambda name=name: ask(name, names), name, 20) for name in INTERFACES}
        # Each query has a new source port, by which the kernel may choose among sockets that share a port.
        assert all(ask("lan", names[-1:], seconds=10) for _ in range(12))
        server.ctl("site", "certificate", "hq", "--host=10.9.1.1", "--keys=keys")
        check = sandbox.run("/usr/bin/openssl", "x509", "-in", "hq.crt", "-noout", "-checkhost", found["lan"][1])
    assert {name: one[0] for name, one in found.items()} == INTERFACES
    assert "does match" in check.stdout
