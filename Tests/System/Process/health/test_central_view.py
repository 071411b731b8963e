# SPDX-License-Identifier: Apache-2.0
"""The centre shows what only a shop can see."""

import signal
import subprocess
from datetime import UTC, datetime, timedelta

import pytest
from harness import ExitCode, Mesh, Sandbox, eventually
from harness.clock import start_shifted
from harness.namespaces import isolated

from ..tooling.node import Node, Verdict


def issues(observer, code):
    sites = observer.admin("GET", "/v1/sites").json()["sites"]
    found = (trouble["issue"] for site in sites for trouble in site["trouble"])
    return {issue["subject"]: issue["parameters"] for issue in found if issue["code"] == code}


def assert_every_view_shows(centre, server, code, text):
    eventually(lambda: server in issues(centre, code), f"{code} at {centre.name}")
    for command in ("check --fleet", "sites", "peers", f"why {server}"):
        centre.wait_for_output(command, text)
        assert centre.attempt(*command.split()).returncode != ExitCode.SUCCESS
    assert f'mesh_issues{{code="{code}"}} {len(issues(centre, code))}' in centre.admin("GET", "/metrics").body.decode()


@pytest.mark.root
@isolated()
def test_a_split_shop_is_a_fault_at_every_central_server(mesh):
    centre = Node(mesh, "centre")
    centre.namespace("menu")
    second = Node(mesh, "second", f"--mesh-seeds={centre.address}")
    a, b = centre.add("a", "s1"), centre.add("b", "s1")
    second.wait_for_healthy_sites(2)
    rule = f"meta l4proto {{ tcp, udp }} th dport {{ {a.link_port}, {b.link_port} }} drop"
    table = f"table ip switch {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}"
    subprocess.run(["nft", table], check=True)
    eventually(lambda: len(issues(centre, "neighbour_unreachable")) == 2, "the reports of both servers")
    for observer in (centre, second):
        assert_every_view_shows(observer, "s1/a", "neighbour_unreachable", "from its neighbour s1/b")
    a.wait_for_output("discovery", f"s1/b cannot be reached from its neighbour s1/a, which dialled {b.address}")
    subprocess.run(["nft", "delete table ip switch"], check=True)
    second.wait_for_healthy_sites(2)


def test_the_wait_for_download_hours_has_a_deadline_across_restarts(centre):
    now = datetime.now(UTC)
    hours = f"--content-hours={now + timedelta(hours=8):%H:%M}-{now + timedelta(hours=9):%H:%M}"
    shop = centre.add("a", "s1", hours)
    centre.publish({"index.html": b"new"})
    shop.wait_for_output("content status", "content.hours")
    centre.wait_for_healthy_sites(2)
    for server in (shop, centre):
        server.stop()
    for server in (centre, shop):
        start_shifted(server, 27)
    centre.wait_for_states("a", "alive")
    assert_every_view_shows(centre, "s1/a", "content_behind", "content.hours")
    shop.stop()
    shop.options.remove(hours)
    start_shifted(shop, 27)
    centre.wait_for_healthy_sites(2)


@pytest.mark.release
def test_a_dead_metered_shop_shows_once_a_record_waits(centre):
    shop = centre.add("a", "s1", "--mesh-metered=true")
    centre.wait_for_healthy_sites(2)
    shop.process.send_signal(signal.SIGSTOP)
    try:
        assert centre.put("menu/tea").status == 201
        eventually(lambda: "s1/a" in issues(centre, "suspect"), "the missing confirmation")
        assert centre.attempt("check", "--fleet").returncode == Verdict.WARNING
    finally:
        shop.kill()


@pytest.mark.release
def test_a_server_of_another_mesh_leaves_a_shop_healthy(centre):
    shop = centre.add("a", "s1")
    with Sandbox() as other:
        Node(Mesh(other), "stranger", f"--mesh-seeds={shop.address}")
        shop.wait_for_output("discovery", "wrong_mesh")
        eventually(lambda: shop.admin("GET", "/v1/status").json()["uptime_seconds"] > 25, "several assessments")
        shop.ctl("check")
        centre.ctl("check", "--fleet")
