# SPDX-License-Identifier: Apache-2.0
"""Each release's fleet keeps working: its state, revisions, settings, tickets, certificates and upgrades."""

import json

import pytest
from harness import Server, eventually

from .archives import assert_contains, assert_responds, each_release
from .compat.features import public
from .compat.fleet import (
    any_certificate,
    apply,
    certificate,
    declared_settings,
    has_certificate_of,
    report,
    settings_states,
)
from .compat.host import Host, package, rollout
from .compat.released import bearer

# A centre listens at its recorded address, which is sure to be free only in a network namespace.
pytestmark = pytest.mark.root


def start_centre(sandbox, expected):
    centre = Server(sandbox, "centre")
    centre.address = expected.get("address", centre.address)
    centre.start()
    # A server without namespaces counts as new at each start, and refuses to list all tokens until a peer has linked.
    eventually(lambda: centre.admin("GET", "/v1/tokens?site=*").status == 200, "all tokens")
    return centre


@each_release("fleet", since="0.4.0")
def test_an_applied_fleet_file_shows_no_difference_and_takes_a_change(sandbox, expected):
    centre = start_centre(sandbox, expected)
    assert_responds(centre, expected["centre"])
    assert_contains(report(centre, "ticket", "list"), expected["tickets"], "the tickets")
    assert centre.ctl("fleet", "export").stdout == expected["export"]
    assert centre.ctl("fleet", "diff").stdout == ""

    # The shop has no seed but the declared one.
    shop = Server(sandbox, "shop")
    shop.start()
    till = bearer((sandbox.path / "tokens/york/till.token").read_text().strip())
    assert shop.http("PUT", "/v1/records/orders/1?wait=30s", 1, till).status == 201
    assert centre.http("PUT", "/v1/records/menu/tea", {"name": "Tea"}).status == 422

    fleet = expected["fleet"]
    fleet["tokens"]["till"]["allow"].append("offers:r")
    fleet["sites"]["leeds"]["servers"].append("new")
    assert "+ server leeds/new" in apply(centre, fleet)
    assert centre.http("PUT", "/v1/records/offers/tea", {"cents": 1}).status == 201
    eventually(lambda: shop.http("GET", "/v1/records/offers/tea", None, till).status == 200, "the new grant")
    assert centre.ctl("fleet", "diff").stdout == ""


@each_release("settings", since="0.4.0")
def test_a_server_keeps_its_working_settings_and_its_failure_until_a_correction(sandbox, expected):
    sandbox.use_default_loopback()
    shop = Server(sandbox, "shop")
    shop.start()
    assert shop.http("GET", "/v1/namespaces").status == 401
    eventually(lambda: report(shop, "ask", "shop", "settings").get("reason") == expected["reason"], "the failure")
    assert declared_settings(shop) == expected["shop"]

    centre = start_centre(sandbox, expected)
    fleet = expected["fleet"]
    fleet["sites"]["york"]["servers"]["shop"]["settings"] = {"gateway.priority": 8}
    apply(centre, fleet, "--prune", "--confirm=test")
    shop.wait_for_log("meshd: ready", 2)
    eventually(lambda: settings_states(centre) == {"centre": "applied", "shop": "applied"}, "the correction")
    assert declared_settings(shop)["gateway.priority"]["value"] == "8"


@each_release("tickets", since="0.4.0")
def test_tickets_bring_settings_and_tls_and_their_certificates_are_renewed(sandbox, expected):
    # The recorded certificates last 820 days, so only the renewed ones must be valid today.
    box, spare = Server(sandbox, "box"), Server(sandbox, "spare")
    box.start()
    eventually(lambda: certificate(box, "renewed.example", any_date=True), "the recorded renewal")
    spare.start("--join-ticket=tickets/york/spare.ticket")
    assert certificate(spare, "york.example", any_date=True)
    assert not certificate(spare, "renewed.example", any_date=True)
    assert declared_settings(spare)["content.keep"]["value"] == "5"

    centre = start_centre(sandbox, expected)
    eventually(lambda: has_certificate_of(centre, spare), "the new server's certificate at the centre")
    fleet = expected["fleet"]
    fleet["sites"]["york"]["hosts"].append("today.example")
    apply(centre, fleet)
    for server in (box, spare):
        eventually(lambda server=server: certificate(server, "today.example"), f"the renewal at {server.name}")


@each_release("installer", since="0.4.0")
def test_installers_repeat_their_results_and_accept_the_next_release(sandbox, expected):
    centre, shop = Server(sandbox, "centre"), Server(sandbox, "shop")
    centre.start()
    shop.start("--mesh-seeds", centre.address)
    previous = package(sandbox, "90.0")
    hosts = [Host(centre, package(sandbox, "90.1")), Host(shop, previous)]
    assert [host.run_installer() for host in hosts] == ["1.2 installed", "1.2 failed"]
    running = {"running": centre.ctl("--version").stdout.strip()}
    expected["servers"] = [row | running for row in expected["servers"]]
    eventually(lambda: rollout(centre)["servers"] == expected["servers"], "the reports")
    assert_contains(rollout(centre), expected, "the rollout")

    # The previous package takes the centre back. Each host verifies it with the keys that it has pinned.
    centre.ctl("upgrade", "publish", previous, "--hold=0")
    for host in hosts:
        eventually(lambda host=host: host.run_installer() == "1.4 installed", f"the release at {host.server.name}")
    for host in hosts:
        assert "Version: 90.0" in (host.folder / "lib/dpkg/status").read_text()
    eventually(lambda: centre.ctl("upgrade", "status", check=False).returncode == 0, "the end of the rollout")


@each_release("revisions", since="0.5.0")
def test_revisions_are_listed_and_a_revert_removes_only_what_they_declared(sandbox, expected):
    centre = start_centre(sandbox, expected)
    assert_contains(report(centre, "fleet", "history"), expected["history"], "the history")
    for revision, plan in expected["plans"].items():
        assert centre.ctl("fleet", "history", revision).stdout == plan

    (sandbox.path / "fleet.yaml").write_text(json.dumps(expected["first"]))
    centre.ctl("fleet", "apply", f"--confirm={report(centre, 'fleet', 'diff')['plan']}")
    for file, status in (("tokens/hq/declared.token", 401), ("single.token", 200)):
        token = bearer((sandbox.path / file).read_text().strip())
        assert centre.http("GET", "/v1/records/menu", None, token).status == status, file
    assert len(report(centre, "fleet", "history")) == len(expected["history"]) + 1


@each_release("public", since="0.5.0")
def test_a_public_certificate_is_presented_and_passed_on_to_a_new_server(sandbox, expected):
    # The certificate lasts 90 days, but a server presents it whatever the date.
    box, spare = Server(sandbox, "box"), Server(sandbox, "spare")

    def is_presented(server):
        return any_certificate(server, public.NAME).hex() == expected["certificate"]

    box.start()
    assert is_presented(box)
    centre = start_centre(sandbox, expected)
    assert_responds(centre, expected["centre"])

    spare.start("--join-ticket=tickets/york/spare.ticket")
    eventually(lambda: is_presented(spare), "the key at a new server")
