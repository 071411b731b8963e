# SPDX-License-Identifier: Apache-2.0
"""The servers' part in an upgrade, and the content probe. Lab/test_installer.py runs the installer itself."""

import json
import time

import pytest
from harness import eventually, free_port


def package(sandbox, version, name="holdfast"):
    control = sandbox.path / f"{name}-{version}/DEBIAN/control"
    control.parent.mkdir(parents=True)
    control.parent.chmod(0o755)
    control.write_text(f"Package: {name}\nVersion: {version}\nArchitecture: amd64\n")
    sandbox.run("/usr/bin/dpkg-deb", "--build", f"{name}-{version}")
    return f"{name}-{version}.deb"


def check_in(server, phase, release="1.2", reason=""):
    return server.admin("POST", "/v1/upgrade", {"release": release, "phase": phase, "reason": reason}).json()


def status(centre):
    return json.loads(centre.ctl("upgrade", "status", "-o", "json", check=False).stdout)


def test_a_failed_upgrade_halts_the_fleet_and_a_good_one_opens_the_next_stage(sandbox, mesh):
    centre, a, b = mesh.join("centre"), mesh.join("a", "york"), mesh.join("b", "york")
    centre.start()
    a.start(f"--mesh-seeds={centre.address}", "--content-probe=false", "--content-open=true")
    b.start(f"--mesh-seeds={centre.address},{a.address}")
    deb = package(sandbox, "90.1")
    for wrong in (package(sandbox, "90.1", "other"), package(sandbox, "90.2", "holdfast-postgres"), deb, "keys/root"):
        assert centre.ctl("upgrade", "publish", deb, wrong, check=False).returncode != 0
    publish = ["upgrade", "publish", deb, "--stage=site:york", "--hold=0"]
    first, repeat = centre.ctl(*publish), centre.ctl(*publish)
    assert first.stdout == repeat.stdout == "holdfast.upgrade 1.2\n"
    assert "already has these files\n" in repeat.stderr
    eventually(lambda: [check_in(server, "prepared")["is_due"] for server in (a, b)] == [True, True], "the offer")
    assert "release" not in check_in(centre, "prepared")
    assert a.http("GET", "/content/holdfast.upgrade/holdfast_amd64.deb").status == 404
    assert a.http("POST", "/v1/upgrade", {"release": "1.2", "phase": "failed"}).status == 403

    check_in(a, "installing")
    eventually(lambda: not check_in(b, "prepared")["is_due"], "b to wait for a")
    check_in(a, "failed", reason="90.1 does not start")
    eventually(lambda: status(centre)["is_halted"], "the halt")
    assert not check_in(b, "prepared")["is_due"]
    issue = "york/a has not installed the upgrade: 90.1 does not start"
    eventually(lambda: issue in centre.ctl("sites", check=False).stdout, "the issue")

    assert centre.ctl(*publish).stdout == "holdfast.upgrade 1.4\n"
    for server in (a, b, centre):
        check_in(server, "installed", "1.4")
    eventually(lambda: centre.ctl("upgrade", "status", check=False).returncode == 0, "every stage")
    assert len(status(centre)["servers"]) == 3

    centre.ctl("upgrade", "publish", package(sandbox, "90.3"))
    assert "no pre-signed rollback" in centre.ctl("content", "rollback", "holdfast.upgrade", check=False).stderr
    hours = "-".join(f"{(time.localtime().tm_hour + ahead) % 24:02}:00" for ahead in (6, 7))
    (sandbox.path / "fleet.yaml").write_text(f"{centre.ctl('fleet', 'export').stdout}upgrades: {{hours: '{hours}'}}\n")
    centre.ctl("fleet", "apply")
    assert not check_in(centre, "prepared", "1.6")["is_due"]
    eventually(lambda: status(centre)["servers"][0]["detail"] == f"waiting for {hours}", "the declared hours")
    fleet = json.loads(centre.ctl("fleet", "status", "-o", "json", check=False).stdout)
    assert [server["upgrade"] for server in fleet["servers"]] == ["waiting"] * 3


def test_the_last_live_server_of_a_site_waits_for_its_neighbour(sandbox, mesh):
    a, b = mesh.join("a"), mesh.join("b")
    a.start()
    b.start(f"--mesh-seeds={a.address}")
    a.ctl("upgrade", "publish", package(sandbox, "90.1"))
    check_in(b, "installed")
    eventually(lambda: [each["state"] for each in status(a)["servers"]] == ["waiting", "installed"], "b's report")
    eventually(lambda: check_in(a, "prepared")["is_due"], "the offer")
    b.stop()
    eventually(lambda: not check_in(a, "prepared")["is_due"], "a to wait")
    a.stop()
    a.start()
    assert not check_in(a, "prepared")["is_due"]
    eventually(lambda: "to come back" in status(a)["servers"][0]["detail"], "the reason")
    b.start(f"--mesh-seeds={a.address}")
    check_in(b, "installed")
    eventually(lambda: check_in(a, "prepared")["is_due"], "the offer after b's return")


def test_commands_point_out_what_would_stall_a_rollout(sandbox, mesh):
    centre, shop = mesh.join("centre"), mesh.join("a", "york")
    centre.start()
    shop.start(f"--mesh-seeds={centre.address}")
    eventually(lambda: "york/a" in centre.ctl("fleet", "status", check=False).stdout, "the shop")
    shop.stop()
    warnings = centre.ctl("upgrade", "publish", package(sandbox, "0.0.1"), "--stage=site:hq,yrok").stderr
    servers = eventually(lambda: status(centre)["servers"], "the release")
    advice = centre.ctl("replace", "york/a", "--out=new.ticket").stderr
    assert "keeps its version" in warnings and "'yrok'" in warnings and "'hq'" not in warnings
    assert [(server["site"], server["state"]) for server in servers[1:]] == [("york", "waiting")]
    assert "meshctl join --upgrades new.ticket" in advice


def test_a_lone_server_is_due_and_asking_for_the_offer_keeps_its_report(sandbox, mesh):
    server = mesh.join("centre")
    server.start()
    server.ctl("upgrade", "publish", package(sandbox, "90.1"))
    eventually(lambda: check_in(server, "prepared")["is_due"], "the offer")
    check_in(server, "blocked", reason="rejected")
    assert server.admin("POST", "/v1/upgrade", {}).json()["release"] == "1.2"
    assert status(server)["servers"][0]["detail"] == "rejected"


@pytest.mark.parametrize("has_content_port", [False, True])
def test_a_probe_gets_its_url_and_logs_its_error_and_its_removal_clears_the_failure(sandbox, mesh, has_content_port):
    server = mesh.join("centre")
    flags = [f"--content-listen=127.0.0.1:{free_port()}", "--content-open=true"] if has_content_port else []
    server.start(*flags, '--content-probe=curl -s --noproxy "*" "$MESH_CHANNEL_URL" >&2; false')
    (sandbox.path / "web").mkdir()
    (sandbox.path / "web/index.html").write_text("Gazpacho")
    server.ctl("content", "publish", "web", "web")
    server.wait_for_log("probe_failed")
    log = server.log.read_text()
    server.stop()
    server.start()
    assert ("Gazpacho" in log, server.ctl("content", "status", check=False).returncode) == (True, 0)
