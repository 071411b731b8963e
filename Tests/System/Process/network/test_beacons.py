# SPDX-License-Identifier: Apache-2.0
"""Discovery by multicast, without seeds."""

import os
import shutil
import socket
import time

import pytest
from harness import Server, eventually

from ..tooling.node import Node

# The module then has its own network namespace, which no beacon leaves.
pytestmark = pytest.mark.root
PORT = 7400


@pytest.fixture
def first(mesh):
    return Node(mesh, "first", "--discovery-enabled=true", "--discovery-interfaces=lo", f"--discovery-port={PORT}")


def add_second(first):
    second = Node(first.mesh, "second", *first.options, ticket=first.mesh.ticket("second", "s1"))
    first.wait_for_states("second", "alive")
    second.wait_for_states("first", "alive")
    return second


def test_servers_find_each_other_in_either_order(first):
    second = add_second(first)
    first.kill()
    first.start()
    first.wait_for_states("second", "alive")
    second.wait_for_states("first", "alive")
    eventually(lambda: first.events("beacon_own"), "the server's own beacon")


def test_discovery_shows_interfaces_and_sources(first):
    views = [node.attempt("discovery", "-o", "json").stdout for node in (first, add_second(first))]
    assert all('"name":"lo"' in view for view in views)
    # The server that was dialled may not have heard a beacon yet.
    assert any('"rung":"beacon"' in view for view in views)
    table = first.ctl("discovery").stdout
    assert "INTERFACE" in table and "127.0.0.1" in table


def test_discovery_reports_a_port_that_another_program_holds(first):
    first.stop()
    with socket.socket(type=socket.SOCK_DGRAM) as other:
        other.bind(("0.0.0.0", PORT))
        first.start()
        first.wait_for_output("discovery", f"cannot listen on UDP port {PORT}: Address already in use")


def test_a_flood_of_beacons_is_left_to_the_kernel(first):
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton("127.0.0.1"))
        start = time.monotonic()
        while (seconds := time.monotonic() - start) < 2 or first.events("beacon_reading_paused") < 5:
            assert seconds < 60, "the server does not pause its reading"
            for _ in range(50):
                sender.sendto(os.urandom(84), ("239.255.73.74", PORT))
            time.sleep(0.01)
    assert 0 < first.events("beacon_foreign") < 1500 * seconds
    add_second(first)


def test_a_server_reports_a_running_copy_of_itself(sandbox, first):
    copy = Server(sandbox, "copy")
    first.stop()
    shutil.copytree(first.data, copy.data, ignore=shutil.ignore_patterns("admin.sock"))
    first.start()
    copy.start(*first.options)
    eventually(lambda: first.events("duplicate_node"), "the copy's beacon")
    assert "! another server is running with the key of" in first.attempt("peers").stdout
