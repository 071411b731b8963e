# SPDX-License-Identifier: Apache-2.0
"""A centre and a shop in private network namespaces, joined by a router that can limit the line."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from harness.network.line import CLONE_NEWNET, libc

CENTRE = "192.0.2.1"
GATEWAY = "198.51.100.1"
NEIGHBOUR = "198.51.100.2"
TERMINAL = "198.51.100.3"
SHOP = (GATEWAY, NEIGHBOUR)
QUEUE_SECONDS = 2
ETHERNET_HEADER = 14


@dataclass(frozen=True)
class Rates:
    down_kbit: int
    up_kbit: int


def run(command: str) -> str:
    return subprocess.run(command.split(), stdout=subprocess.PIPE, text=True, check=True).stdout


class Network:
    """Create it inside `isolated()`, whose namespace becomes the router. A host's name is its address.

    The queues are at the router. At the sender, TCP would notice its own queue and keep it short.
    """

    def __init__(self, rates: Rates | None = None) -> None:
        run("sysctl -qw net.ipv4.ip_forward=1")
        run("ip link add lan type bridge")
        self._add_host(CENTRE, "wan", rates)
        for number, host in enumerate([*SHOP, TERMINAL]):
            self._add_host(host, f"port{number}", rates)
            run(f"ip link set port{number} master lan")
        for device, host in (("wan", CENTRE), ("lan", GATEWAY)):
            run(f"ip address add {self._subnet(host)}.254/24 dev {device}")
            run(f"ip link set {device} up")
        if rates:
            for device, kbit in (("lan", rates.down_kbit), ("wan", rates.up_kbit)):
                run(f"tc qdisc add dev {device} root tbf rate {kbit}kbit burst 3028 limit {kbit * 125 * QUEUE_SECONDS}")

    @staticmethod
    def _subnet(host: str) -> str:
        return host.rpartition(".")[0]

    def _add_host(self, host: str, port: str, rates: Rates | None) -> None:
        run(f"ip netns add {host}")
        run(f"ip link add {port} up type veth peer name eth0 netns {host}")
        with self.at(host):
            run("sysctl -qw net.ipv4.tcp_no_metrics_save=1")
            run("ip link set lo up")
            run("ip link set eth0 addrgenmode none")
            if rates:
                # Each packet then has its own headers, as on a real line.
                run("ip link set eth0 gso_max_segs 1")
            run("ip link set eth0 up")
            run(f"ip address add {host}/24 dev eth0 noprefixroute")
            run(f"ip route add {self._subnet(host)}.0/24 dev eth0 congctl cubic")
            run(f"ip route add default via {self._subnet(host)}.254 congctl cubic")

    @contextmanager
    def at(self, host: str) -> Iterator[None]:
        """Sockets and processes that this thread creates in the block belong to the host."""
        with open("/proc/thread-self/ns/net") as home, open(os.path.join("/run/netns", host)) as target:
            libc("setns", target.fileno(), CLONE_NEWNET)
            try:
                yield
            finally:
                libc("setns", home.fileno(), CLONE_NEWNET)

    def lift_limits(self) -> None:
        """Lets the transfers end quickly after a measurement, so that their files can be compared."""
        for device in ("lan", "wan"):
            run(f"tc qdisc replace dev {device} root tbf rate 1gbit burst 1mb limit 10mb")

    def ip_bytes(self) -> int:
        """What has entered the line in both directions, including retransmissions."""
        counters = json.loads(run("ip -json -statistics link show wan"))[0]["stats64"]
        return sum(counters[way]["bytes"] - ETHERNET_HEADER * counters[way]["packets"] for way in ("rx", "tx"))
