# SPDX-License-Identifier: Apache-2.0
"""Gateways, content and health together with groups, tokens, partitions and the previous release."""

import os
import signal

import pytest
from harness import ExitCode, Sandbox, Server, eventually, old_programs
from partitions.fleet import Fleet, linked_centres

from ..shards.test_partitions import HIGH
from ..tooling.node import Verdict
from .test_assessment import Case


def page(server, name="index.html"):
    response = server.http("GET", f"/content/web/{name}")
    return response.body.decode() if response.status == 200 else response.status


def order(server, key):
    """Write an order, and wait until the centre has confirmed it."""
    eventually(lambda: server.http("GET", "/v1/records/orders").status == 200, "the namespace")
    response = server.http("PUT", f"/v1/records/orders/{key}?ack=central&wait=30s", b"1")
    assert response.status == 201, response.body


class Site(Case):
    def start_pair(self, site, seed, gateway_programs=None):
        gateway, neighbour = self.join(site, "a"), self.join(site, "b")
        gateway.programs = gateway_programs or gateway.programs
        gateway.start(f"--mesh-seeds={seed.address}", "--gateway-priority=9")
        neighbour.start(f"--mesh-seeds={seed.address},{gateway.address}")
        order(neighbour, "first")
        eventually(lambda: not linked_centres(neighbour), "the neighbour to rely on its gateway")
        return gateway, neighbour

    def assert_heals(self, gateway, neighbour, site):
        """While the gateway is paused, an order and a release pass it by and the centre names it."""
        gateway.process.send_signal(signal.SIGSTOP)
        try:
            order(neighbour, "second")
            self.publish("during the pause")
            eventually(lambda: page(neighbour) == "during the pause", "the release")
            self.wait_for(self.centre, "check --fleet", Verdict.WARNING, f"{site}/a")
            self.wait_for(self.centre, "content status", ExitCode.DEGRADED, f"{site}/a")
        finally:
            gateway.process.send_signal(signal.SIGCONT)
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS)
        self.wait_for(neighbour, "check", ExitCode.SUCCESS)
        eventually(lambda: page(gateway) == "during the pause", "the release at the gateway")


class Groups(Site):
    def test_a_site_that_leaves_a_group_serves_none_of_its_content(self):
        shop = self.join("s1", "a")
        shop.start(self.seeds)
        self.publish("for all")
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS, "2 sites")
        self.mesh.namespace(self.centre, "offers", "register", audience="group:north")
        self.centre.ctl("group", "add", "north", "s1", "--keys=keys")
        asset, secret = "app.3f9a1c7e.js", os.urandom(16).hex()
        (self.sandbox.path / "web" / asset).write_text(secret)
        self.publish("for the north", "--to=group:north")
        eventually(lambda: page(shop, asset) == secret, "the group's release")
        self.centre.ctl("group", "remove", "north", "s1", "--yes", "--keys=keys")
        eventually(lambda: page(shop) == "for all", "the site's own release")
        self.assertEqual(page(shop, asset), 404)
        for server, command in ((self.centre, "check --fleet"), (self.centre, "content status"), (shop, "check")):
            self.wait_for(server, command, ExitCode.SUCCESS)


class Tokens(Site):
    def test_a_token_without_the_grant_is_refused_rather_than_shown_nothing(self):
        self.mesh.namespace(self.centre, "menu", "register")
        self.publish("one")
        secret = self.centre.admin("POST", "/v1/tokens", {"name": "till", "allow": ["menu:w"]}).json()["secret"]
        header = {"Authorization": f"Bearer {secret}"}
        for path in ("/v1/peers", "/v1/sites", "/v1/status", "/v1/why/menu", "/v1/content", "/metrics"):
            self.assertEqual(self.centre.http("GET", path, headers=header).status, 403, path)
        (self.sandbox.path / "token").write_text(secret)
        remote = f"--url=http://127.0.0.1:{self.centre.http_port} --token-file=token"
        self.wait_for(self.centre, f"check --fleet {remote}", Verdict.UNKNOWN, "does not allow")
        for command in ("sites", "peers", "content status", "content prune web"):
            self.wait_for(self.centre, f"{command} {remote}", ExitCode.ERROR, "does not allow")


class Partitions(Site):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        fleet = Fleet(self.sandbox)
        self.mesh = fleet.mesh
        self.mesh.namespace(fleet.centres["hq"], "orders", "log", "site", "site")
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")
        self.centre, self.other = fleet.centres["p1"], fleet.centres["p2"]

    def test_one_partition_reports_the_faults_of_anothers_site(self):
        gateway, neighbour = self.start_pair(HIGH[0], self.other)
        self.assert_heals(gateway, neighbour, HIGH[0])
        shop = self.join(HIGH[1], "a")
        shop.start(f"--mesh-seeds={self.other.address}", "--content-probe=false")
        for command, code in {
            "check --fleet": Verdict.WARNING,
            "sites": ExitCode.DEGRADED,
            f"why {HIGH[1]}/a": ExitCode.BLOCKED,
        }.items():
            self.wait_for(self.centre, command, code, f"{HIGH[1]}/a cannot serve web")
        self.wait_for(self.centre, "content status", ExitCode.BLOCKED, f"web on {HIGH[1]}/a: the probe failed")


@pytest.mark.release
class PreviousRelease(Site):
    def test_a_neighbour_takes_over_from_an_old_gateway(self):
        self.mesh.namespace(self.centre, "orders", "log", "site", "site")
        gateway, neighbour = self.start_pair("s1", self.centre, old_programs())
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS, "2 sites")
        self.assert_heals(gateway, neighbour, "s1")

    def test_a_site_heals_under_an_old_centre(self):
        self.centre = Server(self.sandbox, "old-centre")
        self.centre.programs = old_programs()
        self.centre.ctl("join", self.mesh.ticket("old"), f"--data={self.centre.data}")
        self.centre.start()
        self.mesh.namespace(self.centre, "orders", "log", "site", "site")
        gateway, neighbour = self.start_pair("s1", self.centre)
        self.wait_for(neighbour, "check", ExitCode.SUCCESS)
        gateway.process.send_signal(signal.SIGSTOP)
        order(neighbour, "second")
        self.wait_for(neighbour, "check", Verdict.WARNING, "s1/a")
        gateway.process.send_signal(signal.SIGCONT)
        self.wait_for(neighbour, "check", ExitCode.SUCCESS)
        self.wait_for(self.centre, "sites", ExitCode.SUCCESS)
