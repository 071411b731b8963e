# SPDX-License-Identifier: Apache-2.0
"""Damage leaves an incident that the shop and the centre show until one of them acknowledges it."""

import shutil
import signal
import tempfile
from http import HTTPStatus
from pathlib import Path

import pytest
from harness import ExitCode, Server, eventually
from harness.residue import find_bytes


def start_centre(mesh):
    server = mesh.join("centre")
    server.start()
    mesh.namespace(server, "stock", "counter", "site", "site")
    mesh.namespace(server, "receipts", "log", "site", "site")
    return server


def start_shop(mesh, centre):
    server = mesh.join("a", "s1")
    server.start("--mesh-seeds", centre.address)
    server.wait_until_caught_up()
    return server


@pytest.fixture
def centre(mesh):
    return start_centre(mesh)


@pytest.fixture
def shop(mesh, centre):
    return start_shop(mesh, centre)


def add(server, key, name, **increment):
    response = server.http("POST", f"/v1/records/stock/{key}/increment", increment, {"Idempotency-Key": key + name})
    assert response.status == HTTPStatus.OK, response.body


def issue(server, key, ack="local"):
    path = f"/v1/records/receipts/{key}?series=till&ack={ack}&wait=30s"
    assert server.http("PUT", path, {}, {"Idempotency-Key": key}).status == HTTPStatus.CREATED


def sell(server, prefix, count, ack="local"):
    for index in range(count):
        add(server, "seat", f"{prefix}{index}", by=-1, floor=0)
        add(server, "soup", f"{prefix}{index}", by=-1)
        issue(server, f"{prefix}{index}", ack)


def incidents(server):
    listed = server.admin("GET", "/v1/incidents").json()["incidents"]
    assert len({one["kind"] for one in listed}) == len(listed)
    return {one["kind"]: one for one in listed}


def affected(server, kind, member="key"):
    view = server.admin("GET", f"/v1/incidents/{incidents(server)[kind]['id']}").json()
    return {record.get(member) for record in view["records"]}


def is_reported(server):
    return b'"incident"' in server.admin("GET", "/v1/sites").body


def wait_until_unreported(*servers):
    eventually(lambda: not any(map(is_reported, servers)), "the end of the issue")


def wait_for_complaint(server, command):
    def complains():
        result = server.ctl(*command.split(), check=False)
        return result.returncode != ExitCode.SUCCESS and "incident" in result.stdout + result.stderr

    eventually(complains, f"{command} at {server.name}")


def take_image(server, *more):
    """Return a function that puts the files back in place, as a disk image does."""
    server.stop()
    saved = {path: path.read_bytes() for path in [*server.data.glob("mesh.sqlite*"), *more]}
    server.start()
    return lambda: [path.write_bytes(content) for path, content in saved.items()]


class TestSalesOnAnOldDiskImage:
    @pytest.fixture(scope="class")
    def centre(self, shared_mesh):
        return start_centre(shared_mesh)

    @pytest.fixture(scope="class")
    def shop(self, shared_mesh, centre):
        return start_shop(shared_mesh, centre)

    @pytest.fixture(scope="class")
    def put_back(self, shop):
        """The image has five seats, five soups and one receipt."""
        for key in ("seat", "soup"):
            add(shop, key, "delivery", by=5)
        issue(shop, "first")
        return take_image(shop)

    @pytest.fixture(scope="class")
    def damage(self, centre, shop, put_back):
        """The shop sells out, returns to the image, and makes three more sales while the centre is away."""
        sell(shop, "before", 5, ack="central")
        eventually(lambda: centre.http("GET", "/v1/records/stock/seat?site=s1").json() == {"value": 0}, "the sales")
        centre.stop()
        shop.stop()
        put_back()
        shop.start()
        sell(shop, "after", 3)
        centre.start()
        eventually(lambda: is_reported(centre), "the health issue")
        eventually(lambda: set(incidents(centre)) == {"rollback", "number_repeated", "floor_breached"}, "the incidents")

    def test_the_repeated_numbers_are_listed(self, centre, damage):
        assert affected(centre, "number_repeated", "number") == {2, 3, 4}

    def test_only_the_counter_with_a_floor_is_listed_as_breached(self, centre, damage):
        assert affected(centre, "floor_breached") == {"seat"}

    def test_the_rollback_lists_the_keys_written_since_the_image(self, centre, damage):
        assert affected(centre, "rollback") == {"seat", "soup", *(f"before{index}" for index in range(5))}

    def test_a_metric_counts_the_incidents_of_the_site(self, centre, damage):
        assert b'mesh_site_incidents{site="s1"} 3' in centre.admin("GET", "/metrics").body

    @pytest.mark.parametrize("words", ["check", "peers", "sites", "why s1/a", "why stock"])
    def test_a_command_at_the_shop_fails_and_mentions_an_incident(self, shop, damage, words):
        wait_for_complaint(shop, words)

    @pytest.mark.parametrize("words", ["check --fleet", "peers", "sites", "why s1/a", "why stock"])
    def test_a_command_at_the_centre_fails_and_mentions_an_incident(self, centre, damage, words):
        wait_for_complaint(centre, words)

    @pytest.fixture(scope="class")
    def repeated(self, centre, shop, damage):
        """The ID of the incident about the repeated numbers, once the shop has it too."""
        kind = "number_repeated"
        eventually(lambda: kind in incidents(shop) and len(affected(shop, kind)) == 3, "the incident at the shop")
        return incidents(centre)[kind]["id"]

    @pytest.fixture(scope="class")
    def viewer(self, shop, damage):
        shop.ctl("token", "create", "--allow=_operator:r", "--out=viewer")
        token = (shop.sandbox.path / "viewer").read_text().strip()
        return {"Authorization": f"Bearer {token}"}

    def test_an_application_cannot_read_an_incident(self, shop, repeated, viewer):
        assert shop.http("GET", f"/v1/incidents/{repeated}").status == HTTPStatus.FORBIDDEN

    def test_a_viewer_sees_only_the_scopes_of_the_records(self, shop, repeated, viewer):
        view = shop.http("GET", f"/v1/incidents/{repeated}", None, viewer).json()
        assert view["records"] == [{"scope": "receipts@site/s1"}] * 3

    def test_a_viewer_cannot_acknowledge(self, shop, repeated, viewer):
        response = shop.http("POST", f"/v1/incidents/{repeated}/acknowledgement", None, viewer)
        assert response.status == HTTPStatus.FORBIDDEN

    def test_an_operator_sees_the_keys(self, centre, repeated):
        assert "before0" in centre.ctl("incidents", "show", repeated).stdout

    @pytest.fixture(scope="class")
    def erased(self, shared_mesh, centre, shop, repeated):
        centre.ctl("erase", "receipts", "before0", "--site=s1", "--keys", shared_mesh.keys, "--yes")
        eventually(lambda: affected(shop, "number_repeated") == {None, "before1", "before2"}, "the erasure")

    def test_an_erased_key_leaves_the_incident_and_the_disk(self, centre, erased):
        eventually(lambda: not find_bytes(centre.data, ["before0"]), "the key to leave the disk")

    def test_an_unknown_incident_cannot_be_acknowledged(self, centre, damage):
        assert centre.ctl("incidents", "ack", "fork-00000000", check=False).returncode == ExitCode.NOT_FOUND

    @pytest.fixture(scope="class")
    def one_acknowledged(self, centre, shop, repeated, erased):
        shop.ctl("incidents", "ack", repeated)
        eventually(lambda: "acknowledged" in incidents(centre)["number_repeated"], "the shop's acknowledgement")

    def test_an_acknowledgement_at_the_shop_leaves_the_other_incidents_open(self, centre, one_acknowledged):
        assert centre.ctl("incidents", check=False).returncode == ExitCode.DEGRADED

    @pytest.fixture(scope="class")
    def all_acknowledged(self, centre, shop, one_acknowledged):
        """The centre acknowledges the rest. The shop then restarts and issues one more receipt."""
        centre.ctl("incidents", "ack", "--all")
        shop.stop()
        shop.start()
        issue(shop, "last", ack="central")

    def test_acknowledging_every_incident_ends_the_issue_despite_a_restart(self, centre, shop, all_acknowledged):
        wait_until_unreported(shop, centre)

    def test_new_damage_reopens_an_incident(self, centre, shop, put_back, all_acknowledged):
        wait_until_unreported(shop, centre)
        shop.stop()
        put_back()
        shop.start()
        eventually(lambda: is_reported(centre) and "last" in affected(centre, "rollback"), "new damage to reopen it")


def test_a_fork_is_reported_to_the_centre(sandbox, centre, shop):
    with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        sandbox.env["RUNTIME_DIRECTORY"] = memory
        shop.stop()
        shop.start()
        issue(shop, "first")
        put_back = take_image(shop, Path(memory, "start"))
        issue(shop, "before", ack="central")
        centre.stop()
        shop.stop()
        put_back()
        shop.start()
        issue(shop, "after")
        del sandbox.env["RUNTIME_DIRECTORY"]
        centre.start()
        eventually(lambda: is_reported(centre), "the health issue")
        eventually(lambda: set(incidents(centre)) == {"fork", "number_repeated"}, "the incidents")
        eventually(lambda: affected(centre, "fork") == {"before", "after"}, "both branches")
        centre.ctl("incidents", "ack", "--all")
        eventually(lambda: shop.ctl("check", check=False).returncode == ExitCode.SUCCESS, "a healthy shop")


def test_an_idle_clone_behind_the_same_address_is_reported(sandbox, centre, shop):
    shop.stop()
    clone = Server(sandbox, "clone")
    shutil.copytree(shop.data, clone.data, symlinks=True, ignore=shutil.ignore_patterns("*.sock"))
    for server in (shop, clone):
        server.start("--mesh-seeds", centre.address)
    eventually(lambda: is_reported(centre), "the health issue")
    assert {kind: one["server"] for kind, one in incidents(centre).items()} == {"clone": "s1/a"}


def test_a_power_cut_and_a_restore_are_no_incident(sandbox, centre, shop):
    add(shop, "seat", "delivery", by=3)
    shop.ctl("backup", sandbox.path / "backup")
    sell(shop, "a", 1)
    shop.stop(signal.SIGKILL)
    shop.start()
    sell(shop, "b", 1, ack="central")
    shop.stop()
    shutil.rmtree(shop.data)
    shop.ctl("restore", sandbox.path / "backup", "--data", shop.data)
    shop.start("--mesh-seeds", centre.address)
    shop.wait_until_caught_up()
    sell(shop, "c", 1, ack="central")
    eventually(lambda: centre.ctl("check", "--fleet", check=False).returncode == ExitCode.SUCCESS, "a healthy fleet")
    assert incidents(shop) == incidents(centre) == {}
