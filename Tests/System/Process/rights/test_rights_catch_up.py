# SPDX-License-Identifier: Apache-2.0
"""A server that may lack sales uses no counter rights until a peer or an operator lets it."""

import shutil
import signal
import struct
import subprocess
import uuid

from harness import eventually


def change(server, amount, wait="0ms"):
    headers = {"Idempotency-Key": uuid.uuid4().hex}
    return server.http("POST", f"/v1/records/stock/soup/increment?wait={wait}", {"by": amount, "floor": 0}, headers)


def put_back(server, copy):
    shutil.rmtree(server.data)
    shutil.copytree(copy, server.data)


def take_copy(server):
    server.stop()
    return shutil.copytree(server.data, server.sandbox.path / "copy", ignore=shutil.ignore_patterns("*.sock"))


def test_a_copied_directory_waits_for_the_centre_or_an_operator(mesh):
    centre = mesh.join("centre")
    shop = mesh.join("a", "s1")
    centre.start()
    mesh.namespace(centre, "stock", "counter", "site", "site")
    shop.start("--mesh-seeds", centre.address)
    shop.wait_until_caught_up()
    assert change(shop, 3).status == 200
    copy = take_copy(shop)
    centre.stop()
    shop.start()
    assert change(shop, -3).status == 200, "a plain restart needs no peer"
    centre.start()
    eventually(lambda: centre.http("GET", "/v1/records/stock/soup?site=s1").json() == {"value": 0}, "the sale")
    centre.stop()
    shop.stop()

    put_back(shop, copy)
    shop.start()
    shop.stop(signal.SIGKILL)
    shop.start()
    for amount in (-1, -4):
        refusal = change(shop, amount)
        assert (refusal.status, b"catching up" in refusal.body) == (503, True)
    assert "meshctl rights resume" in shop.ctl("rights", "status").stderr
    centre.start()
    eventually(lambda: "catching_up" not in shop.admin("GET", "/v1/rights").json(), "the catch-up")
    assert change(shop, -1).status == 409
    centre.stop()
    shop.stop()

    put_back(shop, copy)
    shop.start()
    assert shop.ctl("rights", "resume", check=False).returncode != 0
    assert change(shop, -1).status == 503
    for _ in range(2):
        shop.ctl("rights", "resume", "--confirm=a")
    assert change(shop, -1).status == 200
    shop.stop()
    shop.start()
    assert change(shop, -1).status == 200


def test_the_only_server_of_a_mesh_waits_for_nobody(mesh):
    centre = mesh.join("centre")
    centre.start("--mesh-seeds", centre.address)
    mesh.namespace(centre, "stock", "counter")
    assert [change(centre, amount, "20s").status for amount in (2, -1)] == [200, 200]
    put_back(centre, take_copy(centre))
    centre.start()
    assert [change(centre, -1).status for _ in range(2)] == [200, 409]


def stocked_shop(mesh):
    centre = mesh.join("centre")
    shop = mesh.join("a", "s1")
    centre.start()
    mesh.namespace(centre, "stock", "counter")
    shop.start("--mesh-seeds", centre.address)
    shop.wait_until_caught_up()
    assert change(shop, 5).status == 200
    return centre, shop


def test_a_new_vm_generation_withholds_rights_until_the_centre_confirms(mesh):
    device = mesh.sandbox.path / "vmclock"
    device.write_bytes(struct.pack("<4s20xQ72xQ", b"VCLK", 1 << 8, 7))
    mesh.sandbox.env["VMCLOCK_DEVICE"] = str(device)
    centre, shop = stocked_shop(mesh)
    centre.stop()
    assert change(shop, -1).status == 200
    device.write_bytes(struct.pack("<4s20xQ72xQ", b"VCLK", 1 << 8, 8))
    eventually(lambda: "catching_up" in shop.admin("GET", "/v1/rights").json(), "the wait, before any write")
    assert change(shop, -1).status == 503
    centre.start()
    eventually(lambda: change(shop, -1).status == 200, "a sale after the catch-up")


def test_new_attributes_are_no_copy_but_a_touch_and_a_copy_in_place_are(mesh):
    centre, shop = stocked_shop(mesh)
    centre.stop()
    for command, status in [
        ("chmod -R go-rwx . && chown -R $(id -u) . && cp -a . ../saved", 200),
        ("cp -a ../saved/. .", 503),
        ("touch certificate", 503),
    ]:
        shop.ctl("rights", "resume", "--confirm=a")
        shop.stop()
        subprocess.run(["sh", "-c", command], cwd=shop.data, check=True)
        shop.start()
        assert change(shop, -1).status == status, command


def test_a_restored_centre_waits_for_the_shop_that_has_its_sale(mesh):
    centre, early = stocked_shop(mesh)
    late = mesh.join("b", "s2")
    late.start("--mesh-seeds", centre.address)
    late.wait_until_caught_up()
    assert [change(early, -5).status, change(centre, 3).status] == [200, 200]
    eventually(lambda: centre.http("GET", "/v1/records/stock/soup").json() == {"value": 3}, "the shop's sale")
    early.stop()
    copy = take_copy(centre)
    centre.start()
    assert change(centre, -3).status == 200
    assert change(centre, 1).status == 200
    eventually(lambda: late.http("GET", "/v1/records/stock/soup").json() == {"value": 1}, "the sale")
    late.stop()
    centre.stop()
    put_back(centre, copy)
    centre.start()
    early.start("--mesh-seeds", centre.address)
    assert change(centre, -3, "4s").status == 503
    late.start("--mesh-seeds", centre.address)
    assert [change(centre, -1, "20s").status for _ in range(2)] == [200, 409]
