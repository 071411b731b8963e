# SPDX-License-Identifier: Apache-2.0
"""A slow link between the clients and the servers, on the loopback interface of a private network."""

import subprocess
from contextlib import ExitStack, contextmanager


def _run(command):
    return subprocess.check_output(command.split())


@contextmanager
def wifi(servers, mbit, loss_percent=1, queue_seconds=0.1):
    """Each direction has this rate, loss and queue. The servers' own links stay fast."""
    assert not _run("ip -o address show scope global"), "the network is not private"
    with ExitStack() as stack:
        _run("ip link set lo mtu 1500 gso_max_segs 1")
        _run("tc qdisc add dev lo root handle 1: htb")
        stack.callback(_run, "tc qdisc del dev lo root")
        _run("nft add table ip wifi")
        stack.callback(_run, "nft delete table ip wifi")
        # At the output hook, the sender would learn of each loss at once.
        _run("nft add chain ip wifi loss { type filter hook input priority 0 ; }")
        for flow, side in ("1:1", "sport"), ("1:2", "dport"):
            _run(f"tc class add dev lo parent 1: classid {flow} htb rate {mbit}mbit quantum 1500")
            _run(f"tc qdisc add dev lo parent {flow} bfifo limit {int(mbit * 125_000 * queue_seconds)}")
            for port in (server.http_port for server in servers):
                _run(f"tc filter add dev lo parent 1: protocol ip u32 match ip {side} {port} 0xffff flowid {flow}")
                _run(f"nft add rule ip wifi loss tcp {side} {port} numgen random mod 100 < {loss_percent} drop")
        yield
