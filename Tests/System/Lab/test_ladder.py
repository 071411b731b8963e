# SPDX-License-Identifier: Apache-2.0
"""Takes the rungs of discovery away in the lab, one after the other; servers must find each other by those that are left.

First a network that routes multicast, with no seeds; then a site whose interfaces vanish, whose addresses change, that has no
IPv4, and three faults that no server can mend but whose causes 'meshctl discovery' must name.
"""
import json
import pathlib
import time

import pytest
from harness import TOP, Lab

pytestmark = pytest.mark.root
lab = Lab("hfl", TOP / ".build/ladder-lab", timeout=120)
# How long a server may take to use an interface or an address that came. A dead link ends after 5 s.
BACK_SECONDS = 12
# Nobody must have been heard for 45 s before multicast is said to be blocked.
CAUSE_SECONDS = 90


@pytest.fixture(autouse=True)
def empty_lab():
    with lab:
        yield


def view(node, command):
    run = lab.ctl(node, command, "-o", "json")
    # Status 2 means that something is not well; the answer is there all the same.
    if run.returncode not in (0, 2):
        pytest.fail(f"{node}: meshctl {command}: {run.stderr.strip()}")
    return json.loads(run.stdout)


def peers(node):
    return {peer["node"]: peer for peer in view(node, "peers").get("peers", [])}


def seen(node, other):
    return peers(node).get(other, {})


def sees(node, others):
    found = peers(node)
    return all(found.get(other, {}).get("state") == "alive" for other in others)


def joined(node):
    """Whether a host has joined the IPv4 group of the beacons."""
    return "239.255.73.74" in lab.exec(node, "ip", "maddr", "show", "dev", "eth0").stdout


def all_see_all():
    nodes = lab.nodes()
    return all(sees(node, [other for other in nodes if other != node]) for node in nodes)


def names(node, *words):
    return any(all(word in cause for word in words) for cause in view(node, "discovery").get("causes", []))


def within(seconds, what, holds):
    began = asked = time.monotonic()
    while not holds():
        # A slow probe reports an old state, so only one that began after the limit shows that the limit was missed.
        if asked - began > seconds:
            for node in lab.nodes():
                print(f"-- {node}", lab.ctl(node, "peers").stdout,
                      lab.ctl(node, "discovery").stdout, sep="\n")
            pytest.fail(f"not within {seconds} s: {what}")
        time.sleep(0.2)
        asked = time.monotonic()
    print(f"  {time.monotonic() - began:5.1f} s  {what}", flush=True)


def drop(node, *rules):
    lab.exec(node, "nft", "add table inet fault")
    for chain, rule in rules:
        hook = "{ type filter hook %sput priority 0; }" % chain
        lab.exec(node, "nft", f"add chain inet fault {chain} {hook}")
        lab.exec(node, "nft", f"add rule inet fault {chain} {rule} drop")


def restart(node):
    lab.run("stop", node)
    lab.run("start", node)


def test_sites_without_seeds_meet_by_routed_multicast():
    """Sites without seeds, in a network that routes multicast."""
    # A kernel that routes it shows its table in every network namespace.
    if not pathlib.Path("/proc/net/ip_mr_vif").exists():
        pytest.skip("this machine's kernel does not route multicast")
    lab.up(2, 1, seeds=False, settings="MESH_DISCOVERY_TTL=4")
    # Nothing signals that an announcement was lost, so only elapsed time shows that the sites stay apart.
    time.sleep(3)
    if peers("s1-1").keys() - {"s1-1"}:
        pytest.fail("sites found each other before anything was routed: this shows nothing")
    lab.run("mroute", "on")
    within(30, "two sites and the centre, no seeds: multicast is routed, all know all", all_see_all)
    lab.run("mroute", "off")


def own_segment():
    """A site whose interfaces and addresses come and go."""
    lab.up(1, 4)
    within(10, "four servers of one site and the centre: all know all", all_see_all)
    # With IPv6 it would be linked by that all the same.
    lab.exec("s1-2", "sysctl", "-qw", "net.ipv6.conf.eth0.disable_ipv6=1")
    lab.exec("s1-2", "ip", "link", "set", "eth0", "down")
    within(15, "s1-2 lost its interface: s1-1 knows", lambda: seen("s1-1", "s1-2").get("state") == "away")
    lab.exec("s1-2", "ip", "link", "set", "eth0", "up")
    within(BACK_SECONDS, "s1-2 has its interface back: all of its site are known again",
           lambda: sees("s1-2", ["s1-1", "s1-3", "s1-4"]) and sees("s1-1", ["s1-2"]))
    lab.exec("s1-2", "ip", "-4", "addr", "flush", "dev", "eth0")
    lab.exec("s1-2", "ip", "addr", "add", "10.77.1.42/24", "dev", "eth0")
    within(BACK_SECONDS, "s1-2 has another address: s1-1 is linked with it there",
           lambda: "10.77.1.42" in (seen("s1-1", "s1-2").get("path") or ""))
    lab.exec("s1-3", "ip", "-4", "addr", "flush", "dev", "eth0")
    restart("s1-3")
    within(BACK_SECONDS, "s1-3 has no IPv4: it is found by IPv6",
           lambda: sees("s1-3", ["s1-1", "s1-4"]) and sees("s1-1", ["s1-3"]))
    within(1, "apps on s1-3 itself are served all the same",
           lambda: lab.exec("s1-3", "curl", "-sf", "http://127.0.0.1:7373/v1/status", check=False).returncode == 0)
    lab.exec("s1-3", "ip", "addr", "add", "10.77.1.43/24", "dev", "eth0")
    within(BACK_SECONDS, "s1-3 has IPv4 now: s1-2, which has nothing else, is linked with it, and hears its beacons",
           lambda: "10.77.1.43" in (seen("s1-2", "s1-3").get("path") or "") and joined("s1-3"))


def causes():
    """Faults outside the servers: each is named where it is seen."""
    drop("s1-4", ("in", "udp dport 7375"))
    restart("s1-4")
    drop("s1-3", ("in", "tcp dport 7374"), ("out", "tcp dport 7374"))
    restart("s1-3")
    lab.exec("s1-2", "ip", "-4", "addr", "flush", "dev", "eth0")
    lab.exec("s1-2", "ip", "addr", "add", "10.99.0.2/24", "dev", "eth0")
    within(CAUSE_SECONDS, "s1-2 is in another network: s1-1 says so",
           lambda: names("s1-1", "10.99.0.2", "interfaces_differ"))
    within(CAUSE_SECONDS, "s1-3 is behind a firewall: s1-1 says that it cannot be reached",
           lambda: names("s1-1", "s1-3 announces", "cannot be reached"))
    within(CAUSE_SECONDS, "s1-4 hears no multicast: it says so, and is linked by its seed",
           lambda: names("s1-4", "eth0: s1-1", "blocks multicast") and sees("s1-4", ["s1-1", "centre"]))


def test_discovery_survives_changed_interfaces_and_names_outside_faults():
    own_segment()
    causes()
