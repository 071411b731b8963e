# SPDX-License-Identifier: Apache-2.0
"""A server that may lack sales uses no counter rights until a peer or an operator lets it."""

import shutil
import signal
import struct
import subprocess
import uuid
from http import HTTPStatus

import pytest
from harness import ExitCode, eventually

ADDED = SOLD = HTTPStatus.OK
SOLD_OUT = HTTPStatus.CONFLICT
WITHHELD = HTTPStatus.SERVICE_UNAVAILABLE


def change(server, amount, wait="0ms"):
    headers = {"Idempotency-Key": uuid.uuid4().hex}
    return server.http("POST", f"/v1/records/stock/soup/increment?wait={wait}", {"by": amount, "floor": 0}, headers)


def put_back(server, copy):
    shutil.rmtree(server.data)
    shutil.copytree(copy, server.data)


def take_copy(server):
    server.stop()
    return shutil.copytree(server.data, server.sandbox.path / "copy", ignore=shutil.ignore_patterns("*.sock"))


class TestACopiedDirectory:
    """The shop's copy has three soups, which it sells afterwards."""

    @pytest.fixture(scope="class")
    def centre(self, shared_mesh):
        centre = shared_mesh.join("centre")
        centre.start()
        shared_mesh.namespace(centre, "stock", "counter", "site", "site")
        return centre

    @pytest.fixture(scope="class")
    def shop(self, shared_mesh, centre):
        shop = shared_mesh.join("a", "s1")
        shop.start("--mesh-seeds", centre.address)
        shop.wait_until_caught_up()
        assert change(shop, 3).status == ADDED
        return shop

    @pytest.fixture(scope="class")
    def copy(self, shop):
        return take_copy(shop)

    @pytest.fixture(scope="class")
    def sale(self, centre, shop, copy):
        centre.stop()
        shop.start()
        return change(shop, -3)

    def test_a_plain_restart_needs_no_peer(self, sale):
        assert sale.status == SOLD

    @pytest.fixture(scope="class")
    def restored(self, centre, shop, copy, sale):
        """The centre learns of the sale and stops. The shop starts from the copy, and crashes once."""
        centre.start()
        eventually(lambda: centre.http("GET", "/v1/records/stock/soup?site=s1").json() == {"value": 0}, "the sale")
        centre.stop()
        shop.stop()
        put_back(shop, copy)
        shop.start()
        shop.stop(signal.SIGKILL)
        shop.start()

    @pytest.mark.parametrize("amount", [pytest.param(1, id="within its stock"), pytest.param(4, id="beyond its stock")])
    def test_a_sale_waits(self, shop, restored, amount):
        refusal = change(shop, -amount)
        assert refusal.status == WITHHELD
        assert b"catching up" in refusal.body

    def test_the_status_names_the_remedy(self, shop, restored):
        assert "meshctl rights resume" in shop.ctl("rights", "status").stderr

    @pytest.fixture(scope="class")
    def caught_up(self, centre, shop, restored):
        centre.start()
        eventually(lambda: "catching_up" not in shop.admin("GET", "/v1/rights").json(), "the catch-up")

    def test_the_centre_ends_the_wait_with_the_missing_sale(self, shop, caught_up):
        assert change(shop, -1).status == SOLD_OUT

    @pytest.fixture(scope="class")
    def restored_again(self, centre, shop, copy, caught_up):
        centre.stop()
        shop.stop()
        put_back(shop, copy)
        shop.start()

    def test_resuming_needs_a_confirmation(self, shop, restored_again):
        assert shop.ctl("rights", "resume", check=False).returncode != ExitCode.SUCCESS
        assert change(shop, -1).status == WITHHELD

    def test_an_operator_ends_the_wait_for_good(self, shop, restored_again):
        for _ in range(2):
            shop.ctl("rights", "resume", "--confirm=a")
        assert change(shop, -1).status == SOLD
        shop.stop()
        shop.start()
        assert change(shop, -1).status == SOLD


def test_the_only_server_of_a_mesh_waits_for_nobody(mesh):
    centre = mesh.join("centre")
    centre.start("--mesh-seeds", centre.address)
    mesh.namespace(centre, "stock", "counter")
    assert [change(centre, amount, "20s").status for amount in (2, -1)] == [ADDED, SOLD]
    put_back(centre, take_copy(centre))
    centre.start()
    assert [change(centre, -1).status for _ in range(2)] == [SOLD, SOLD_OUT]


def stocked_shop(mesh):
    centre = mesh.join("centre")
    shop = mesh.join("a", "s1")
    centre.start()
    mesh.namespace(centre, "stock", "counter")
    shop.start("--mesh-seeds", centre.address)
    shop.wait_until_caught_up()
    assert change(shop, 5).status == ADDED
    return centre, shop


def test_a_new_vm_generation_withholds_rights_until_the_centre_confirms(mesh):
    device = mesh.sandbox.path / "vmclock"
    device.write_bytes(struct.pack("<4s20xQ72xQ", b"VCLK", 1 << 8, 7))
    mesh.sandbox.env["VMCLOCK_DEVICE"] = str(device)
    centre, shop = stocked_shop(mesh)
    centre.stop()
    assert change(shop, -1).status == SOLD
    device.write_bytes(struct.pack("<4s20xQ72xQ", b"VCLK", 1 << 8, 8))
    eventually(lambda: "catching_up" in shop.admin("GET", "/v1/rights").json(), "the wait, before any write")
    assert change(shop, -1).status == WITHHELD
    centre.start()
    eventually(lambda: change(shop, -1).status == SOLD, "a sale after the catch-up")


class TestWhatCountsAsACopy:
    @pytest.fixture(scope="class")
    def saved_shop(self, shared_mesh):
        centre, shop = stocked_shop(shared_mesh)
        centre.stop()
        shop.stop()
        subprocess.run(["cp", "-a", ".", "../saved"], cwd=shop.data, check=True)
        return shop

    @pytest.fixture
    def shop(self, saved_shop):
        """It is stopped, and has the use of its rights."""
        yield saved_shop
        saved_shop.ctl("rights", "resume", "--confirm=a")
        saved_shop.stop()

    @pytest.mark.parametrize(
        ("command", "outcome"),
        [
            pytest.param("chmod -R go-rwx . && chown -R $(id -u) . && cp -a . ../read", SOLD, id="new attributes"),
            pytest.param("cp -a ../saved/. .", WITHHELD, id="a copy in place"),
            pytest.param("touch certificate", WITHHELD, id="a touch"),
        ],
    )
    def test_a_sale_after_a_change_to_the_directory(self, shop, command, outcome):
        subprocess.run(["sh", "-c", command], cwd=shop.data, check=True)
        shop.start()
        assert change(shop, -1).status == outcome


def test_a_restored_centre_waits_for_the_shop_that_has_its_sale(mesh):
    centre, early = stocked_shop(mesh)
    late = mesh.join("b", "s2")
    late.start("--mesh-seeds", centre.address)
    late.wait_until_caught_up()
    assert [change(early, -5).status, change(centre, 3).status] == [SOLD, ADDED]
    eventually(lambda: centre.http("GET", "/v1/records/stock/soup").json() == {"value": 3}, "the shop's sale")
    early.stop()
    copy = take_copy(centre)
    centre.start()
    assert change(centre, -3).status == SOLD
    assert change(centre, 1).status == ADDED
    eventually(lambda: late.http("GET", "/v1/records/stock/soup").json() == {"value": 1}, "the sale")
    late.stop()
    centre.stop()
    put_back(centre, copy)
    centre.start()
    early.start("--mesh-seeds", centre.address)
    assert change(centre, -3, "4s").status == WITHHELD
    late.start("--mesh-seeds", centre.address)
    assert [change(centre, -1, "20s").status for _ in range(2)] == [SOLD, SOLD_OUT]
