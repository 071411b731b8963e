# SPDX-License-Identifier: Apache-2.0
"""Damage leaves an incident that the shop and the centre show until one of them acknowledges it."""

import shutil
import signal
import tempfile
from pathlib import Path

import pytest
from harness import Server, eventually
from harness.residue import find_bytes


@pytest.fixture
def centre(mesh):
    server = mesh.join("centre")
    server.start()
    mesh.namespace(server, "stock", "counter", "site", "site")
    mesh.namespace(server, "receipts", "log", "site", "site")
    return server


@pytest.fixture
def shop(mesh, centre):
    server = mesh.join("a", "s1")
    server.start("--mesh-seeds", centre.address)
    server.wait_until_caught_up()
    return server


def add(server, key, name, **increment):
    response = server.http("POST", f"/v1/records/stock/{key}/increment", increment, {"Idempotency-Key": key + name})
    assert response.status == 200, response.body


def issue(server, key, ack="local"):
    path = f"/v1/records/receipts/{key}?series=till&ack={ack}&wait=30s"
    assert server.http("PUT", path, {}, {"Idempotency-Key": key}).status == 201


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


def take_image(server, *more):
    """Return a function that puts the files back in place, as a disk image does."""
    server.stop()
    saved = {path: path.read_bytes() for path in [*server.data.glob("mesh.sqlite*"), *more]}
    server.start()
    return lambda: [path.write_bytes(content) for path, content in saved.items()]


def test_sales_on_an_old_disk_image_are_reported(mesh, centre, shop):
    for key in ("seat", "soup"):
        add(shop, key, "delivery", by=5)
    issue(shop, "first")
    put_back = take_image(shop)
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
    assert affected(centre, "number_repeated", "number") == {2, 3, 4}
    assert affected(centre, "floor_breached") == {"seat"}
    assert affected(centre, "rollback") == {"seat", "soup", *(f"before{index}" for index in range(5))}
    assert b'mesh_site_incidents{site="s1"} 3' in centre.admin("GET", "/metrics").body

    def says_so(server, command):
        result = server.ctl(*command.split(), check=False)
        return result.returncode != 0 and "incident" in result.stdout + result.stderr

    for server, check in ((shop, "check"), (centre, "check --fleet")):
        for command in (check, "peers", "sites", "why s1/a", "why stock"):
            eventually(lambda s=server, c=command: says_so(s, c), f"{command} at {server.name}")

    repeated = incidents(centre)["number_repeated"]["id"]
    path = f"/v1/incidents/{repeated}"
    shop.ctl("token", "create", "--allow=_operator:r", "--out=viewer")
    token = (shop.sandbox.path / "viewer").read_text().strip()
    viewer = {"Authorization": f"Bearer {token}"}
    assert shop.http("GET", path).status == 403
    assert shop.http("GET", path, None, viewer).json()["records"] == [{"scope": "receipts@site/s1"}] * 3
    assert shop.http("POST", f"{path}/acknowledgement", None, viewer).status == 403

    assert "before0" in centre.ctl("incidents", "show", repeated).stdout
    centre.ctl("erase", "receipts", "before0", "--site=s1", "--keys", mesh.keys, "--yes")
    eventually(lambda: affected(shop, "number_repeated") == {None, "before1", "before2"}, "the erasure")
    eventually(lambda: not find_bytes(centre.data, ["before0"]), "the key to leave the disk")

    assert centre.ctl("incidents", "ack", "fork-00000000", check=False).returncode == 4
    shop.ctl("incidents", "ack", repeated)
    eventually(lambda: "acknowledged" in incidents(centre)["number_repeated"], "the shop's acknowledgement")
    assert centre.ctl("incidents", check=False).returncode == 2
    centre.ctl("incidents", "ack", "--all")
    shop.stop()
    shop.start()
    issue(shop, "last", ack="central")
    eventually(lambda: not is_reported(shop) and not is_reported(centre), "the end of the issue")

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
        eventually(lambda: shop.ctl("check", check=False).returncode == 0, "a healthy shop")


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
    eventually(lambda: centre.ctl("check", "--fleet", check=False).returncode == 0, "a healthy fleet")
    assert incidents(shop) == incidents(centre) == {}
