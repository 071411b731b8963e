# SPDX-License-Identifier: Apache-2.0
"""The servers' part in an upgrade, and the content probe. Lab/test_installer.py runs the installer itself."""

import json
import re
import subprocess
import time
from http import HTTPStatus

import pytest
from harness import TOP, ExitCode, Mesh, Sandbox, Server, eventually, free_port


def package(sandbox, version, name="holdfast", depends="libc6"):
    control = sandbox.path / f"{name}-{version}/DEBIAN/control"
    control.parent.mkdir(parents=True)
    control.parent.chmod(0o755)
    control.write_text(f"Package: {name}\nVersion: {version}\nArchitecture: amd64\nDepends: {depends}\n")
    sandbox.run("/usr/bin/dpkg-deb", "--build", f"{name}-{version}")
    return f"{name}-{version}.deb"


def check_in(server, phase, release="1.2", reason=""):
    return server.admin("POST", "/v1/upgrade", {"release": release, "phase": phase, "reason": reason}).json()


def status(centre):
    return json.loads(centre.ctl("upgrade", "status", "-o", "json", check=False).stdout)


def is_due(server, release="1.2"):
    return check_in(server, "prepared", release)["is_due"]


class TestAStagedRollout:
    """The shop in York is the first stage. The first attempt is release 1.2 of the channel, and the second is 1.4."""

    @pytest.fixture(scope="class")
    def centre(self, shared_mesh):
        centre = shared_mesh.join("centre")
        centre.start()
        return centre

    @pytest.fixture(scope="class")
    def shop(self, shared_mesh, centre):
        a, b = shared_mesh.join("a", "york"), shared_mesh.join("b", "york")
        a.start(f"--mesh-seeds={centre.address}", "--content-probe=false", "--content-open=true")
        b.start(f"--mesh-seeds={centre.address},{a.address}")
        return a, b

    @pytest.fixture(scope="class")
    def deb(self, shared_mesh):
        return package(shared_mesh.sandbox, "90.1")

    @pytest.mark.parametrize(
        "second_file",
        [
            pytest.param(lambda sandbox: package(sandbox, "90.1", "other"), id="another product"),
            pytest.param(lambda sandbox: package(sandbox, "90.2", "holdfast-postgres"), id="another version"),
            pytest.param(lambda _: "holdfast-90.1.deb", id="the same package"),
            pytest.param(lambda _: "keys/root", id="no package"),
        ],
    )
    def test_a_file_that_does_not_belong_is_refused(self, centre, deb, second_file):
        result = centre.ctl("upgrade", "publish", deb, second_file(centre.sandbox), check=False)
        assert result.returncode != ExitCode.SUCCESS

    def publish(self, centre, deb):
        return centre.ctl("upgrade", "publish", deb, "--stage=site:york", "--hold=0")

    @pytest.fixture(scope="class")
    def publication(self, centre, shop, deb):
        return self.publish(centre, deb)

    def test_publishing_again_makes_no_new_release(self, centre, deb, publication):
        repeat = self.publish(centre, deb)
        assert publication.stdout == repeat.stdout == "holdfast.upgrade 1.2\n"
        assert "already has these files\n" in repeat.stderr

    @pytest.fixture(scope="class")
    def offer(self, shop, publication):
        eventually(lambda: [is_due(server) for server in shop] == [True, True], "the offer")

    def test_a_later_stage_gets_no_offer(self, centre, offer):
        assert "release" not in check_in(centre, "prepared")

    def test_the_package_is_not_served_as_content(self, shop, offer):
        a, _ = shop
        assert a.http("GET", "/content/holdfast.upgrade/holdfast_amd64.deb").status == HTTPStatus.NOT_FOUND

    def test_an_application_cannot_check_in(self, shop, offer):
        a, _ = shop
        assert a.http("POST", "/v1/upgrade", {"release": "1.2", "phase": "failed"}).status == HTTPStatus.FORBIDDEN

    def test_a_server_waits_while_its_neighbour_installs(self, shop, offer):
        a, b = shop
        check_in(a, "installing")
        eventually(lambda: not is_due(b), "b to wait for a")

    @pytest.fixture(scope="class")
    def halt(self, centre, shop, offer):
        a, _ = shop
        check_in(a, "failed", reason="90.1 does not start")
        eventually(lambda: status(centre)["is_halted"], "the halt")

    def test_a_failure_withdraws_the_offer(self, shop, halt):
        _, b = shop
        assert not is_due(b)

    def test_a_failure_is_a_health_issue(self, centre, halt):
        issue = "york/a has not installed the upgrade: 90.1 does not start"
        eventually(lambda: issue in centre.ctl("sites", check=False).stdout, "the issue")

    @pytest.fixture(scope="class")
    def second_attempt(self, centre, deb, halt):
        return self.publish(centre, deb)

    def test_publishing_after_a_halt_makes_a_new_release(self, second_attempt):
        assert second_attempt.stdout == "holdfast.upgrade 1.4\n"

    @pytest.fixture(scope="class")
    def completion(self, centre, shop, second_attempt):
        for server in (*shop, centre):
            check_in(server, "installed", "1.4")
        eventually(lambda: centre.ctl("upgrade", "status", check=False).returncode == ExitCode.SUCCESS, "every stage")

    def test_a_good_upgrade_passes_through_every_stage(self, centre, completion):
        assert len(status(centre)["servers"]) == 3

    @pytest.fixture(scope="class")
    def next_version(self, centre, completion):
        centre.ctl("upgrade", "publish", package(centre.sandbox, "90.3"))

    def test_an_upgrade_is_not_rolled_back_like_content(self, centre, next_version):
        assert "no pre-signed rollback" in centre.ctl("content", "rollback", "holdfast.upgrade", check=False).stderr

    def test_servers_wait_for_the_declared_hours(self, centre, next_version):
        hours = "-".join(f"{(time.localtime().tm_hour + ahead) % 24:02}:00" for ahead in (6, 7))
        exported = centre.ctl("fleet", "export").stdout
        (centre.sandbox.path / "fleet.yaml").write_text(f"{exported}upgrades: {{hours: '{hours}'}}\n")
        centre.ctl("fleet", "apply")
        assert not is_due(centre, "1.6")
        eventually(lambda: status(centre)["servers"][0]["detail"] == f"waiting for {hours}", "the declared hours")
        fleet = json.loads(centre.ctl("fleet", "status", "-o", "json", check=False).stdout)
        assert [server["upgrade"] for server in fleet["servers"]] == ["waiting"] * 3


class TestTheLastLiveServerOfASite:
    @pytest.fixture(scope="class")
    def site(self, shared_mesh):
        """Server b has installed the upgrade, and a is due when b stops."""
        a, b = shared_mesh.join("a"), shared_mesh.join("b")
        a.start()
        b.start(f"--mesh-seeds={a.address}")
        a.ctl("upgrade", "publish", package(a.sandbox, "90.1"))
        check_in(b, "installed")
        eventually(lambda: [each["state"] for each in status(a)["servers"]] == ["waiting", "installed"], "b's report")
        eventually(lambda: is_due(a), "the offer")
        b.stop()
        eventually(lambda: not is_due(a), "a to wait")
        return a, b

    def test_it_waits_for_its_neighbour_even_after_a_restart(self, site):
        a, _ = site
        a.stop()
        a.start()
        assert not is_due(a)
        eventually(lambda: "to come back" in status(a)["servers"][0]["detail"], "the reason")

    def test_it_is_due_once_its_neighbour_returns(self, site):
        a, b = site
        b.start(f"--mesh-seeds={a.address}")
        check_in(b, "installed")
        eventually(lambda: is_due(a), "the offer after b's return")


class TestWhatWouldStallARollout:
    @pytest.fixture(scope="class")
    def centre(self, shared_mesh):
        """Its only shop is offline."""
        centre, shop = shared_mesh.join("centre"), shared_mesh.join("a", "york")
        centre.start()
        shop.start(f"--mesh-seeds={centre.address}")
        eventually(lambda: "york/a" in centre.ctl("fleet", "status", check=False).stdout, "the shop")
        shop.stop()
        return centre

    @pytest.fixture(scope="class")
    def warnings(self, centre):
        return centre.ctl("upgrade", "publish", package(centre.sandbox, "0.5.0"), "--stage=site:hq,yrok").stderr

    def test_publish_warns_of_an_older_version(self, warnings):
        assert "keeps its version" in warnings

    def test_publish_names_only_the_unknown_site(self, warnings):
        assert "site:yrok has no server" in warnings
        assert warnings.count("has no server") == 1

    @pytest.fixture(scope="class")
    def servers(self, centre, warnings):
        return eventually(lambda: status(centre)["servers"], "the release")

    def test_the_status_lists_an_offline_shop_as_waiting(self, servers):
        assert [(server["site"], server["state"]) for server in servers[1:]] == [("york", "waiting")]

    def test_a_replacement_is_told_to_join_with_upgrades(self, centre, servers):
        assert (
            "meshctl join --upgrades new.ticket" in centre.ctl("replace", "york/a", "--out=new.ticket", "--yes").stderr
        )


def test_a_lone_server_is_due_and_asking_for_the_offer_keeps_its_report(sandbox, mesh):
    server = mesh.join("centre")
    server.start()
    server.ctl("upgrade", "publish", package(sandbox, "90.1"))
    eventually(lambda: is_due(server), "the offer")
    check_in(server, "blocked", reason="rejected")
    assert server.admin("POST", "/v1/upgrade", {}).json()["release"] == "1.2"
    assert status(server)["servers"][0]["detail"] == "rejected"


class TestAWayBack:
    @pytest.fixture(scope="class")
    def server(self, shared_mesh):
        server = shared_mesh.join("centre")
        server.start()
        server.ctl("upgrade", "publish", package(server.sandbox, "90.1"))
        eventually(lambda: is_due(server), "the offer")
        return server

    def test_a_pause_withdraws_the_offer_until_the_next_publication(self, server):
        server.ctl("upgrade", "pause")
        assert "already paused" in server.ctl("upgrade", "pause").stdout
        eventually(lambda: not is_due(server), "the pause")
        eventually(lambda: status(server)["servers"][0].get("detail") == "paused", "the status")
        assert (status(server)["is_paused"], status(server)["version"]) == (True, "90.1")
        release = server.ctl("upgrade", "publish", "holdfast-90.1.deb").stdout.split()[1]
        eventually(lambda: is_due(server, release), "the new offer")

    def test_only_a_new_library_is_named(self, server):
        result = server.ctl("upgrade", "publish", package(server.sandbox, "90.2", depends="libc6, libnew (>= 2)"))
        assert "newly needs libnew (>= 2);" in result.stderr

    def test_a_package_that_an_installer_skips_is_not_installed(self, server):
        release = server.ctl("upgrade", "publish", package(server.sandbox, "0.5.0")).stdout.split()[1]
        check_in(server, "installed", release)
        eventually(lambda: "it runs the newer" in status(server)["servers"][0].get("detail", ""), "the truth")
        (row,) = status(server)["servers"]
        assert (row["state"], row["running"]) == ("failed", server.ctl("--version").stdout.strip())

    def test_a_mistyped_audience_is_named(self, server):
        result = server.ctl("content", "publish", "web", "holdfast-90.1", "--to=site:yrok", "--dry-run")
        assert "--to site:yrok has no server" in result.stderr


class TestAFleetWithOfflineServersOfAnOldRelease:
    """The centre starts on recorded data, in which its shops last reported 0.4.0."""

    @pytest.fixture
    def centre(self, sandbox):
        archive = TOP / "Tests/Compatibility/Releases/a2088b0d/data.tar.xz"
        subprocess.run(["tar", "-xpf", archive, "-C", sandbox.path], check=True)
        centre = Server(sandbox, "centre")
        centre.start()
        return centre

    def publish(self, centre, version):
        return centre.ctl("upgrade", "publish", package(centre.sandbox, version), "--keys=keys", check=False)

    def test_a_version_that_would_strand_them_is_refused_until_they_are_revoked(self, centre):
        refused = self.publish(centre, "0.6.0")
        assert refused.returncode == ExitCode.BLOCKED
        assert "publish 0.5 first" in refused.stderr
        assert "version" not in status(centre)
        stranded = re.findall(r"(\S+)/(\S+) runs 0\.4\.0", refused.stderr)
        assert ("s1", "shop") in stranded
        for site, node in stranded:
            centre.ctl("revoke", f"{site}/{node}", f"--confirm={node}", "--keys=keys")
        assert self.publish(centre, "0.6.1").returncode == ExitCode.SUCCESS

    def test_the_version_that_links_with_both_is_published(self, centre):
        assert self.publish(centre, "0.5.0").returncode == ExitCode.SUCCESS

    def test_a_version_that_could_not_link_is_refused(self, centre):
        refused = self.publish(centre, "0.4.0")
        assert refused.returncode == ExitCode.BLOCKED
        assert "the oldest version to go back to is 0.5" in refused.stderr


class TestAFailingProbe:
    @pytest.fixture(scope="class", params=["on the API's port", "on a content port"])
    def server(self, request):
        own_port = [f"--content-listen=127.0.0.1:{free_port()}", "--content-open=true"]
        flags = own_port if request.param == "on a content port" else []
        with Sandbox() as sandbox:
            sandbox.use_default_loopback()
            server = Mesh(sandbox).join("centre")
            server.start(*flags, '--content-probe=curl -s --noproxy "*" "$MESH_CHANNEL_URL" >&2; false')
            (sandbox.path / "web").mkdir()
            (sandbox.path / "web/index.html").write_text("Gazpacho")
            server.ctl("content", "publish", "web", "web")
            server.wait_for_log("probe_failed")
            yield server

    def test_it_gets_the_url_of_the_release_and_its_error_is_logged(self, server):
        assert "Gazpacho" in server.log.read_text()

    def test_its_removal_clears_the_failure(self, server):
        server.stop()
        server.start()
        assert server.ctl("content", "status", check=False).returncode == ExitCode.SUCCESS
