# SPDX-License-Identifier: Apache-2.0
"""Two shops share a second LAN. Links take the best path, and one shop carries the other to the centre."""

import json
import os
import re

import pytest
from harness import Sandbox, eventually
from harness.lab import Lab

pytestmark = pytest.mark.root
CONFIRMED = ("200", "201")


class Airport:
    def __init__(self, directory):
        self.directory = directory
        self.lab = Lab(f"carry{os.getpid()}", directory)
        self.lab.env["LAB_SHARED"] = "s1,s2"

    def define(self, name, *policy):
        self.lab.exec("centre", "meshctl", "namespace", "create", name, "--keys", self.directory / "keys", *policy)

    def sell(self, node, key, wait=30):
        url = f"http://127.0.0.1:7373/v1/records/orders/{key}?ack=central&wait={wait}s"
        return self.lab.exec(node, "curl", "-so/dev/null", "-w%{http_code}", "-XPUT", "-d1", url).stdout

    def links(self, node):
        """The address of each linked peer."""
        peers = json.loads(self.lab.ctl(node, "peers", "-o", "json").stdout)["peers"]
        return {peer["node"]: peer["path"][4:] for peer in peers if peer.get("path", "")[:3] in ("lan", "wan")}

    def carrier(self):
        peers = json.loads(self.lab.ctl("centre", "peers", "-o", "json").stdout)["peers"]
        carried = [peer["carrier"] for peer in peers if "carrier" in peer]
        return carried[0].split("/")[1] if carried else None

    def bytes_on_line(self, number):
        statistics = json.loads(self.lab.exec("router", "ip", "-s", "-j", "link", "show", f"w{number}").stdout)
        return sum(statistics[0]["stats64"][direction]["bytes"] for direction in ("rx", "tx"))


@pytest.fixture(scope="class")
def airport():
    with Sandbox() as sandbox:
        airport = Airport(sandbox.path / "lab")
        with airport.lab as lab:
            lab.up(3, 2)
            airport.define("orders", "--audience", "site", "--writers", "site", "--merge", "log")
            for node in lab.nodes():
                eventually(lambda node=node: airport.sell(node, f"first-{node}") in CONFIRMED, f"a sale at {node}")
            yield airport


class TestPaths:
    def test_a_shop_without_its_line_sells_through_its_neighbour_and_returns(self, airport):
        lab = airport.lab
        airport.define("vouchers", "--audience", "all", "--writers", "any", "--merge", "counter")
        lab.exec("centre", "meshctl", "increment", "vouchers", "gift", 100)
        lab.run("wan", "cut", "s1")
        assert airport.sell("s1-1", "a") in CONFIRMED
        assert airport.sell("s1-2", "b") in CONFIRMED
        # Each server needs the rights that only the centre holds.
        for node in ("s1-1", "s1-2"):
            lab.exec(node, "meshctl", "increment", "vouchers", "gift", -50, "--floor")
        carrier = airport.carrier()
        assert "orders@site/s1" not in lab.ctl(carrier, "digest").stdout

        lab.run("kill", carrier)
        assert airport.sell("s1-1", "c") in CONFIRMED
        assert airport.carrier() not in (None, carrier)
        digest = lab.ctl("centre", "digest", "orders@site/s1", "-o", "json").stdout
        assert '"records":5' in digest

        lab.run("start", carrier)
        lab.run("wan", "heal", "s1")
        eventually(lambda: airport.carrier() is None, "the shop's own line")
        assert airport.sell("s1-2", "d") in CONFIRMED

    def test_a_link_returns_to_the_interface_with_the_lower_metric(self, airport):
        def uses(network):
            return re.search(network, airport.links("s1-1").get("s1-2", ""))

        better = r"^10\.77\.|^\[fd77:|%eth0"
        eventually(lambda: uses(better), "the better interface")
        airport.lab.exec("sw-s1", "ip", "link", "set", "p2", "down")
        eventually(lambda: uses(r"^10\.78\.|%eth1"), "the other interface", 60)
        airport.lab.exec("sw-s1", "ip", "link", "set", "p2", "up")
        eventually(lambda: uses(better), "the better interface again", 60)

    @pytest.mark.parametrize("priority", [0, 9])
    def test_an_empty_server_fills_from_its_neighbour(self, airport, priority):
        lab, name = airport.lab, f"catalogue{priority}"
        lab.run("stop", "s3-2")
        for file in (airport.directory / "s3-2").glob("mesh.sqlite*"):
            file.unlink()
        table = airport.directory / "catalogue.csv"
        table.write_text("id,text\n" + "".join(f"{row},x{os.urandom(1000).hex()}\n" for row in range(1000)))
        airport.define(name, "--audience", "all", "--writers", "central", "--merge", "register")
        lab.exec("centre", "meshctl", "import", name, table, "--key", "id")

        def has_catalogue(node):
            return '"records":1000' in lab.ctl(node, "digest", f"{name}@all", "-o", "json").stdout

        eventually(lambda: has_catalogue("s3-1"), "the catalogue at the neighbour")
        before = airport.bytes_on_line(3)
        lab.run("start", "s3-2", env={"LAB_MESHD_ARGS": f"MESH_GATEWAY_PRIORITY={priority}"})
        eventually(lambda: has_catalogue("s3-2"), "the catalogue at the empty server")
        gateway = "s3-2" if priority else "s3-1"
        eventually(lambda: {"s3-1", "s3-2"} & airport.links("centre").keys() == {gateway}, "the gateway's link")
        assert airport.sell("s3-2", name) in CONFIRMED
        assert airport.bytes_on_line(3) - before < 200_000
