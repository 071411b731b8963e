# SPDX-License-Identifier: Apache-2.0
"""Settings from a fleet file on real servers. SettingsRolloutTests, TurnQueueTests and SettingsTimingTests
have the rules."""

import json
import socket

import pytest
from harness import ExitCode, Server, eventually, free_port
from harness.server import request

from ..tooling.node import Node

pytestmark = pytest.mark.early


def apply(centre, settings, servers=("a", "b")):
    """Declare the settings of the site york."""
    sites = {"hq": {"central": True, "servers": ["centre"]}, "york": {"servers": servers, "settings": settings}}
    path = centre.sandbox.path / "fleet.yaml"
    path.write_text(json.dumps({"seeds": [centre.address], "sites": sites}))
    centre.ctl("fleet", "apply", path, f"--keys={centre.mesh.keys}", "--prune", "--confirm=test")


def wait_for(centre, *states):
    """Wait until york's servers are in these states, and return their rows in the same order."""

    def rows():
        servers = json.loads(centre.attempt("fleet", "status", "-o", "json").stdout)["servers"]
        found = sorted((row for row in servers if row["site"] == "york"), key=lambda row: row["settings"])
        return [row["settings"] for row in found] == list(states) and found

    return eventually(rows, f"york to be {states}", 300)


def effective(centre, server):
    view = json.loads(centre.ctl("ask", f"york/{server.name}", "settings", "-o", "json").stdout)
    return {entry.pop("name"): entry for entry in view["settings"]}


def starts(server):
    return server.log.read_text().count("meshd: ready")


def has_turn(server):
    return server.admin("POST", "/v1/turn").json()["granted"]


@pytest.fixture
def shop(centre):
    a = centre.add("a", "york", "--content-keep=7", "--content-probe=true hunter2")
    ticket = centre.mesh.ticket("b", "york")
    b = Node(centre.mesh, "b", f"--mesh-seeds={centre.address},{a.address}", ticket=ticket)
    for server, other in ((a, "b"), (b, "a")):
        server.wait_for_states(other, "alive")
    return a, b


def test_a_site_applies_settings_in_turn_and_only_one_server_tries_bad_ones(centre, shop):
    a, b = shop
    eventually(lambda: has_turn(a), "the installer's turn at a")
    good = {"content.keep": 5, "content.open": True}
    apply(centre, good)
    wait_for(centre, "waiting", "waiting")
    a.kill()
    a.start()
    eventually(lambda: has_turn(a), "the turn to outlast the restart")
    assert starts(b) == 1
    a.admin("DELETE", "/v1/turn")
    wait_for(centre, "applied", "applied")
    centre.ctl("fleet", "status")
    values = effective(centre, a)
    assert values["content.open"] == {"value": "true", "source": "site york"}
    assert values["content.keep"] == {"value": "7", "source": "--content-keep", "declared": "5"}
    assert values["content.probe"] == {"source": "--content-probe"}

    apply(centre, good | {"metrics.listen": centre.address})
    failed, held = wait_for(centre, "failed", "held")
    assert failed["reason"] == f"metrics.listen: {centre.address}: Address already in use"
    assert held["reason"] == f"the same change failed on york/{failed['node']}"
    assert centre.attempt("fleet", "status").returncode == ExitCode.DEGRADED
    centre.wait_for_output("sites -o json", "settings_not_applied")

    apply(centre, good | {"log.level": "info"})
    wait_for(centre, "applied", "applied")
    assert [starts(server) for server in (centre, a, b)] == [1, 2, 2]


def test_an_encrypted_server_goes_back_without_being_locked(centre, mesh):
    a = mesh.join("a", "york", sealed=True)
    port = free_port()
    apply(centre, {"metrics.listen": f"127.0.0.1:{port}"}, ["a"])
    a.start(f"--mesh-seeds={centre.address}")
    wait_for(centre, "applied")
    # The check cannot probe a port that the server itself has, so only the start fails.
    with socket.create_server(("127.0.0.2", port)):
        apply(centre, {"metrics.listen": f"127.0.0.2:{port}"}, ["a"])
        assert "Address already in use" in wait_for(centre, "failed")[0]["reason"]
    assert starts(a) == 3
    assert request(port, "GET", "/livez").status == 200
    assert "no server on its LAN" in a.admin("POST", "/v1/turn").json()["reason"]


def test_a_ticket_brings_settings_and_neither_a_power_cut_nor_a_lost_port_stops_the_server(centre, sandbox):
    port = free_port()
    first = {"metrics.listen": f"127.0.0.1:{port}"}
    apply(centre, first, ["a"])
    centre.stop()
    a = Server(sandbox, "a")
    a.start("--join-ticket=tickets/york/a.ticket")
    assert request(port, "GET", "/livez").status == 200
    centre.start()
    wait_for(centre, "applied")
    assert starts(a) == 1

    # Nothing serves this URL, so the trial is still open at the kill.
    url = f"https://127.0.0.1:{free_port()}"
    apply(centre, first | {"http.urls": [url]}, ["a"])
    a.wait_for_log("meshd: ready", 2)
    a.process.kill()
    a.process.wait()
    with socket.create_server(("127.0.0.1", port)):
        a.start()
        assert "Address already in use" in wait_for(centre, "failed")[0]["reason"]
        assert effective(centre, a)["http.urls"] == {"source": "default", "declared": url}


@pytest.mark.release
def test_a_proxy_is_kept_only_once_it_works_although_a_neighbour_reaches_the_centre(centre, shop, sandbox):
    port = free_port()
    apply(centre, {}, {"a": {"settings": {"mesh.proxy": f"http://127.0.0.1:{port}"}}, "b": {}})
    assert wait_for(centre, "applied", "failed")[1]["reason"] == "it did not reach the centre"
    config = sandbox.path / "proxy.conf"
    config.write_text(f"Listen 127.0.0.1\nPort {port}\nConnectPort {centre.link_port}\n")
    sandbox.spawn("/usr/bin/tinyproxy", "-d", "-c", config, log=sandbox.path / "proxy.log")
    wait_for(centre, "applied", "applied")
    assert list(map(starts, shop)) == [4, 1]
