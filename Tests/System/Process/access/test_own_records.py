# SPDX-License-Identifier: Apache-2.0
"""Records name their writer, and a grant can cover only a token's own. The attack suite has the abuses."""

from harness import eventually
from harness.residue import find_bytes

from ..tooling.node import problem

PATCH = {"Content-Type": "application/merge-patch+json"}
NOT_OWNER = (412, "precondition_failed")


def test_a_hold_is_visible_to_all_and_ends_by_itself(server):
    server.namespace("holds", "register", "site", "site")
    door, brief = server.token("door", "_delegate:w", "holds:o+1h"), server.token("brief", "_delegate:w", "holds:o+2s")
    issued = [server.post("/v1/tokens/delegated", {}, parent).json() for parent in (door, door, brief)]
    ann, bob, cat = ({"Authorization": f"Bearer {token['secret']}"} for token in issued)
    assert server.put("holds/A1", "x", ann).status == 201
    assert server.get("holds/A1", bob).headers["Mesh-Writer"] == f"door/{issued[0]['name']}"
    assert problem(server.put("holds/A1", "y", bob)) == NOT_OWNER
    assert server.put("holds/A2", "x", cat).status == 201
    eventually(lambda: server.get("holds/A2", bob).status == 404, "the expiry")
    assert server.put("holds/A2", "y", bob).status == 200


def test_an_object_changes_hands_only_with_its_fields(server):
    server.namespace("carts", "fields", "site", "site")
    owner, staff = server.token("owner", "carts:o"), server.token("staff", "carts:w")
    assert server.put("carts/1", {"tea": 1}, owner).status == 201
    assert server.http("PATCH", "carts/1?ttl=1h", {}, staff | PATCH).status == 200
    assert server.http("PATCH", "carts/1", {"tea": 2}, owner | PATCH).status == 200
    assert server.http("PATCH", "carts/1", {"paid": True}, staff | PATCH).status == 200
    assert server.get("carts/1").headers["Mesh-Writer"] == "staff"
    assert problem(server.http("PATCH", "carts/1", {"tea": 3}, owner | PATCH)) == NOT_OWNER


def test_a_batch_without_room_for_its_writer_is_accepted_with_a_warning(server):
    till = server.token("t" * 63, "menu:w")
    for size, writer in ((800, "t" * 63), (900, None)):
        writes = [{"op": "put", "key": f"{size}/{number}", "value": "x" * size} for number in range(1000)]
        response = server.post("/v1/batch", {"namespace": "menu", "writes": writes}, till)
        assert (response.status, server.get(f"menu/{size}/0").headers["Mesh-Writer"]) == (200, writer)
        assert ("without a writer" in response.headers.get("Mesh-Warning", "")) == (writer is None)


def test_an_erasure_removes_the_writer(centre):
    till = centre.token("till", "_delegate:w", "menu:w")
    secret = centre.post("/v1/tokens/delegated", {"name": "Wilhelmina"}, till).json()["secret"]
    customer = {"Authorization": f"Bearer {secret}", "Idempotency-Key": "1"}
    assert centre.put("menu/order", "x", customer).status == 201
    assert find_bytes(centre.data, ["till/Wilhelmina"])
    centre.ctl("erase", "menu", "order", "--yes", "--wait=60", f"--keys={centre.mesh.keys}")
    assert find_bytes(centre.data, ["till/Wilhelmina"]) == {}
