# SPDX-License-Identifier: Apache-2.0
"""Writes that a revocation or a fork removes are reported, and can be recovered from the centre."""

import json
import re
import shutil
import signal
import struct
import tempfile
from pathlib import Path

import pytest
from harness import eventually
from harness.residue import find_bytes


def values(server, namespace):
    page = server.http("GET", f"/v1/records/{namespace}?site=s1").json()
    return {record["key"]: json.loads(record["text"]) for record in page.get("records", [])}


def put(server, namespace, records, ack="local"):
    for key, value in records.items():
        assert server.http("PUT", f"/v1/records/{namespace}/{key}?site=s1&ack={ack}&wait=20s", value).status < 202


def export(centre, namespace, server):
    found = eventually(lambda: re.search(r"discarded-\w+", centre.ctl("incidents", check=False).stdout), "the incident")
    return centre.ctl("incidents", "export", found[0], namespace, "--from", server, check=False)


def restore(centre, namespace, result):
    assert result.stdout, result.stderr
    (centre.sandbox.path / "lost.ndjson").write_text(result.stdout)
    centre.ctl("import", namespace, "lost.ndjson", "--key=key", "--site=*")


def erase(mesh, centre, namespace, key):
    centre.ctl("erase", namespace, key, "--site=s1", "--yes", "--wait=50", f"--keys={mesh.keys}")


def test_the_orders_of_a_revoked_server_are_recovered_or_erased(mesh):
    centre, a, b = mesh.join("centre"), mesh.join("a", "s1"), mesh.join("b", "s1")
    centre.start()
    for name, merge in [("orders", "log"), ("stock", "counter"), ("cards", "fields")]:
        mesh.namespace(centre, name, merge, "site", "site")
    b.start("--mesh-seeds", centre.address)
    a.start("--mesh-seeds", f"{centre.address},{b.address}")
    a.wait_until_caught_up()

    def add(amount, ack):
        path = f"/v1/records/stock/soup/increment?ack={ack}&wait=20s"
        assert a.http("POST", path, {"by": amount}, {"Idempotency-Key": f"add{amount}"}).status == 200

    add(100, "central")
    put(a, "cards", {"ann": {"name": "Ann", "points": 1}}, "central")
    centre.stop()
    orders = {f"order-{n:02}": f"dish-{n:02}" for n in range(29)} | {"large": "x" * 60_000}
    assert a.http("PUT", "/v1/files/orders/scan?ack=site:2&wait=20s", b"scan").status == 201
    put(a, "orders", orders, "site:2")
    add(-30, "site:2")
    patch = {"Content-Type": "application/merge-patch+json"}
    assert a.http("PATCH", "/v1/records/cards/ann?ack=site:2&wait=20s", {"points": 2}, patch).status == 200
    a.stop(signal.SIGKILL)
    b.stop()
    centre.start()
    centre.ctl("revoke", "s1/a", "--reason=broken", "--confirm=a", f"--keys={mesh.keys}")
    b.start("--mesh-seeds", centre.address)
    eventually(lambda: values(b, "stock") == {"soup": {"value": 100}}, "the revocation")
    assert values(b, "orders") == {}

    result = export(centre, "orders", "s1/b")
    assert (result.returncode, len(result.stdout.splitlines())) == (2, 30), result.stderr
    assert "scan: the content of a discarded file is not kept" in result.stderr
    assert "soup: increment by -30 " in export(centre, "stock", "s1/b").stderr
    mesh.namespace(centre, "menu", "register")
    assert "keeps no records" in export(centre, "menu", "s1/b").stderr
    assert b.http("GET", "/v1/discarded/orders/b?incident=x").status == 403

    assert find_bytes(b.data, ["dish-00"])
    erase(mesh, centre, "orders", "order-00")
    for server in (centre, b):
        assert find_bytes(server.data, ["dish-00", "order-00"]) == {}
    del orders["order-00"]
    expected = {"orders": orders, "cards": {"ann": {"name": "Ann", "points": 2}}}
    for name in expected:
        restore(centre, name, export(centre, name, "s1/b"))
    eventually(lambda: {name: values(b, name) for name in expected} == expected, "the import")
    assert "s1/a is revoked" in export(centre, "orders", "s1/a").stderr
    assert "keeps the records of discarded-" in b.ctl("leave").stderr


@pytest.fixture
def runtime():
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        yield Path(folder)


def test_the_writes_that_a_fork_hides_are_recovered_or_erased(mesh, runtime):
    def branch(name):
        return {f"key-{n:02}": f"{name}-{n:02}" for n in range(20)}

    def start_shop():
        mesh.sandbox.env["RUNTIME_DIRECTORY"] = str(runtime)
        shop.start("--mesh-seeds", centre.address)
        del mesh.sandbox.env["RUNTIME_DIRECTORY"]

    centre, shop = mesh.join("centre"), mesh.join("a", "s1")
    centre.start()
    mesh.namespace(centre, "notes", "register", "site", "site")
    start_shop()
    shop.wait_until_caught_up()
    put(shop, "notes", {"old": "replaced on purpose"}, "central")
    shop.stop()
    image = shutil.copytree(shop.data, mesh.sandbox.path / "image", ignore=shutil.ignore_patterns("*.sock"))
    marker = (runtime / "start").read_bytes()
    start_shop()
    put(shop, "notes", branch("first"), "central")
    shop.stop()
    put(centre, "notes", branch("centre") | {"old": 0})
    centre.stop()
    shutil.rmtree(shop.data)
    shutil.copytree(image, shop.data)
    (runtime / "start").write_bytes(marker)
    start_shop()
    put(shop, "notes", branch("second"))
    centre.start()
    eventually(lambda: values(shop, "notes").get("old") == 0, "the centre's writes")

    def recoverable():
        lines = map(json.loads, export(centre, "notes", "s1/a").stdout.splitlines())
        return values(shop, "notes") | {line["key"]: json.loads(line["text"]) for line in lines}

    expected = branch("second") | {"old": 0}
    eventually(lambda: recoverable() == expected, "all 20 writes")
    erase(mesh, centre, "notes", "key-00")
    for server in (centre, shop):
        assert find_bytes(server.data, ["second-00", "key-00"]) == {}
    del expected["key-00"]
    restore(centre, "notes", export(centre, "notes", "s1/a"))
    eventually(lambda: values(shop, "notes") == expected, "the import")
    shop.ctl("leave")
    eventually(lambda: re.search(r"s1 +troubled .* 0/0", centre.ctl("sites", check=False).stdout), "the closed site")


def test_a_new_vm_generation_begins_a_writer_generation_and_a_receipt_series(mesh):
    device = mesh.sandbox.path / "vmclock"

    def sell(key, generation):
        device.write_bytes(struct.pack("<4s20xQ72xQ", b"VCLK", 1 << 8, generation))
        sale = centre.http("PUT", f"/v1/records/sales/{key}?series=till", 1, {"Idempotency-Key": key}).json()
        return centre.http("GET", "/v1/digest/sales@all").body.count(b'"life"'), sale["numbers"][0]["number"]

    device.touch()
    mesh.sandbox.env["VMCLOCK_DEVICE"] = str(device)
    centre = mesh.join("centre")
    centre.start()
    mesh.namespace(centre, "sales", "log")
    assert list(map(sell, "abcd", (7, 7, 8, 8))) == [(1, 1), (1, 2), (2, 1), (2, 2)]
