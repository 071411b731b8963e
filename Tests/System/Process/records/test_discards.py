# SPDX-License-Identifier: Apache-2.0
"""Writes that a revocation or a fork removes are reported, and can be recovered from the centre."""

import json
import re
import shutil
import signal
import struct
import tempfile
from http import HTTPStatus
from pathlib import Path

import pytest
from harness import ExitCode, eventually
from harness.residue import find_bytes


@pytest.fixture(scope="class")
def centre(shared_mesh):
    centre = shared_mesh.join("centre")
    centre.start()
    return centre


def without(key, records):
    return {name: value for name, value in records.items() if name != key}


def values(server, namespace):
    page = server.http("GET", f"/v1/records/{namespace}?site=s1").json()
    return {record["key"]: json.loads(record["text"]) for record in page.get("records", [])}


def put(server, namespace, records, ack="local"):
    for key, value in records.items():
        response = server.http("PUT", f"/v1/records/{namespace}/{key}?site=s1&ack={ack}&wait=20s", value)
        assert response.status in (HTTPStatus.OK, HTTPStatus.CREATED)


def add_soup(server, amount, ack):
    path = f"/v1/records/stock/soup/increment?ack={ack}&wait=20s"
    assert server.http("POST", path, {"by": amount}, {"Idempotency-Key": f"add{amount}"}).status == HTTPStatus.OK


def wait_for_incident(centre):
    found = eventually(lambda: re.search(r"discarded-\w+", centre.ctl("incidents", check=False).stdout), "the incident")
    return found[0]


def export(centre, namespace, server):
    return centre.ctl("incidents", "export", wait_for_incident(centre), namespace, "--from", server, check=False)


def restore(centre, namespace, result):
    assert result.stdout, result.stderr
    (centre.sandbox.path / "lost.ndjson").write_text(result.stdout)
    centre.ctl("import", namespace, "lost.ndjson", "--key=key", "--site=*")


def erase(mesh, centre, namespace, key):
    centre.ctl("erase", namespace, key, "--site=s1", "--yes", "--wait=50", f"--keys={mesh.keys}")


class TestTheWritesOfARevokedServer:
    """Server a writes while the centre is down, and is revoked. Its neighbour b must discard those writes."""

    ORDERS = {f"order-{n:02}": f"dish-{n:02}" for n in range(29)} | {"large": "x" * 60_000}

    @pytest.fixture(scope="class")
    def shop(self, shared_mesh, centre):
        for name, merge in [("orders", "log"), ("stock", "counter"), ("cards", "fields")]:
            shared_mesh.namespace(centre, name, merge, "site", "site")
        a, b = shared_mesh.join("a", "s1"), shared_mesh.join("b", "s1")
        b.start("--mesh-seeds", centre.address)
        a.start("--mesh-seeds", f"{centre.address},{b.address}")
        a.wait_until_caught_up()
        add_soup(a, 100, "central")
        put(a, "cards", {"ann": {"name": "Ann", "points": 1}}, "central")
        return a, b

    @pytest.fixture(scope="class")
    def unsent_writes(self, centre, shop):
        a, _ = shop
        centre.stop()
        assert a.http("PUT", "/v1/files/orders/scan?ack=site:2&wait=20s", b"scan").status == HTTPStatus.CREATED
        put(a, "orders", self.ORDERS, "site:2")
        add_soup(a, -30, "site:2")
        patch = {"Content-Type": "application/merge-patch+json"}
        response = a.http("PATCH", "/v1/records/cards/ann?ack=site:2&wait=20s", {"points": 2}, patch)
        assert response.status == HTTPStatus.OK

    @pytest.fixture(scope="class")
    def neighbour(self, shared_mesh, centre, shop, unsent_writes):
        a, b = shop
        a.stop(signal.SIGKILL)
        b.stop()
        centre.start()
        centre.ctl("revoke", "s1/a", "--reason=broken", "--confirm=a", f"--keys={shared_mesh.keys}")
        b.start("--mesh-seeds", centre.address)
        eventually(lambda: values(b, "stock") == {"soup": {"value": 100}}, "the revocation")
        return b

    def test_the_neighbour_no_longer_serves_them(self, neighbour):
        assert values(neighbour, "orders") == {}

    def test_an_export_has_every_record_and_names_a_lost_file(self, centre, neighbour):
        result = export(centre, "orders", "s1/b")
        assert result.returncode == ExitCode.DEGRADED, result.stderr
        assert len(result.stdout.splitlines()) == len(self.ORDERS)
        assert "scan: the content of a discarded file is not kept" in result.stderr

    def test_an_export_names_an_increment(self, centre, neighbour):
        assert "soup: increment by -30 " in export(centre, "stock", "s1/b").stderr

    def test_an_unaffected_namespace_has_no_export(self, shared_mesh, centre, neighbour):
        shared_mesh.namespace(centre, "menu", "register")
        assert "keeps no records" in export(centre, "menu", "s1/b").stderr

    def test_an_application_cannot_read_them(self, neighbour):
        assert neighbour.http("GET", "/v1/discarded/orders/b?incident=x").status == HTTPStatus.FORBIDDEN

    @pytest.fixture(scope="class")
    def erasure(self, shared_mesh, centre, neighbour):
        assert find_bytes(neighbour.data, ["dish-00"])
        erase(shared_mesh, centre, "orders", "order-00")

    def test_an_erasure_reaches_them(self, centre, neighbour, erasure):
        for server in (centre, neighbour):
            assert find_bytes(server.data, ["dish-00", "order-00"]) == {}

    def test_an_import_recovers_all_but_the_erased_one(self, centre, neighbour, erasure):
        expected = {"orders": without("order-00", self.ORDERS), "cards": {"ann": {"name": "Ann", "points": 2}}}
        for name in expected:
            restore(centre, name, export(centre, name, "s1/b"))
        eventually(lambda: {name: values(neighbour, name) for name in expected} == expected, "the import")

    def test_the_revoked_server_is_not_asked_for_them(self, centre, neighbour):
        assert "s1/a is revoked" in export(centre, "orders", "s1/a").stderr

    def test_the_neighbour_mentions_them_when_it_leaves(self, centre, neighbour):
        wait_for_incident(centre)
        assert "keeps the records of discarded-" in neighbour.ctl("leave", "--yes").stderr


def branch(name):
    return {f"key-{n:02}": f"{name}-{n:02}" for n in range(20)}


class TestTheWritesThatAForkHides:
    """The shop is restored together with its runtime directory, so it cannot tell, and writes a second branch."""

    LATEST = branch("second") | {"old": 0}

    @pytest.fixture(scope="class")
    def runtime(self):
        with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
            yield Path(folder)

    @pytest.fixture(scope="class")
    def shop(self, shared_mesh, centre, runtime):
        shared_mesh.namespace(centre, "notes", "register", "site", "site")
        shop = shared_mesh.join("a", "s1")
        shop.wrapper = ["env", f"RUNTIME_DIRECTORY={runtime}"]
        shop.start("--mesh-seeds", centre.address)
        shop.wait_until_caught_up()
        put(shop, "notes", {"old": "replaced on purpose"}, "central")
        return shop

    @pytest.fixture(scope="class")
    def fork(self, centre, shop, runtime):
        shop.stop()
        image = shutil.copytree(shop.data, shop.sandbox.path / "image", ignore=shutil.ignore_patterns("*.sock"))
        marker = (runtime / "start").read_bytes()
        shop.start("--mesh-seeds", centre.address)
        put(shop, "notes", branch("first"), "central")
        shop.stop()
        put(centre, "notes", branch("centre") | {"old": 0})
        centre.stop()
        shutil.rmtree(shop.data)
        shutil.copytree(image, shop.data)
        (runtime / "start").write_bytes(marker)
        shop.start("--mesh-seeds", centre.address)
        put(shop, "notes", branch("second"))
        centre.start()
        eventually(lambda: values(shop, "notes").get("old") == 0, "the centre's writes")

    def expect_recoverable(self, centre, shop):
        def recoverable():
            lines = map(json.loads, export(centre, "notes", "s1/a").stdout.splitlines())
            return values(shop, "notes") | {line["key"]: json.loads(line["text"]) for line in lines}

        eventually(lambda: recoverable() == self.LATEST, "all 20 writes")

    def test_each_is_visible_or_in_the_export(self, centre, shop, fork):
        self.expect_recoverable(centre, shop)

    @pytest.fixture(scope="class")
    def erasure(self, shared_mesh, centre, shop, fork):
        self.expect_recoverable(centre, shop)
        erase(shared_mesh, centre, "notes", "key-00")

    def test_an_erasure_reaches_them(self, centre, shop, erasure):
        for server in (centre, shop):
            assert find_bytes(server.data, ["second-00", "key-00"]) == {}

    def test_an_import_recovers_all_but_the_erased_one(self, centre, shop, erasure):
        restore(centre, "notes", export(centre, "notes", "s1/a"))
        eventually(lambda: values(shop, "notes") == without("key-00", self.LATEST), "the import")

    def test_the_site_stays_troubled_after_its_server_leaves(self, centre, shop, erasure):
        shop.ctl("leave", "--yes")
        eventually(lambda: re.search(r"s1 +Fault +0/0", centre.ctl("sites", check=False).stdout), "the closed site")


def test_a_new_vm_generation_begins_a_writer_generation_and_a_receipt_series(mesh):
    device = mesh.sandbox.path / "vmclock"

    def sell(key, vm_generation):
        device.write_bytes(struct.pack("<4s20xQ72xQ", b"VCLK", 1 << 8, vm_generation))
        sale = centre.http("PUT", f"/v1/records/sales/{key}?series=till", 1, {"Idempotency-Key": key}).json()
        digest = centre.http("GET", "/v1/digest/sales@all").body
        return {"writers": digest.count(b'"life"'), "receipt": sale["numbers"][0]["number"]}

    device.touch()
    mesh.sandbox.env["VMCLOCK_DEVICE"] = str(device)
    centre = mesh.join("centre")
    centre.start()
    mesh.namespace(centre, "sales", "log")
    assert [sell(key, vm_generation=7) for key in "ab"] == [{"writers": 1, "receipt": n} for n in (1, 2)]
    assert [sell(key, vm_generation=8) for key in "cd"] == [{"writers": 2, "receipt": n} for n in (1, 2)]
