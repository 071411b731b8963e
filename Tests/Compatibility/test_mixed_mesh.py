# SPDX-License-Identifier: Apache-2.0
"""A server goes back to the previous release with its records, and the two releases work in one mesh."""

import pytest
from harness import ExitCode, Mesh, Sandbox, eventually, find_bytes, old_programs, settle

from .archives import assert_responds, values
from .compat.fixture import photo, populate, responses, upload, write
from .compat.fleet import apply
from .compat.released import bearer

pytestmark = pytest.mark.release


def test_a_server_goes_back_with_all_its_records(mesh):
    centre, shop, sealed = populate(mesh)
    for server in (sealed, shop):
        assert server.stop() == ExitCode.SUCCESS
    write(centre, "PUT", "orders/unsent", {"soup": 3})
    expected = responses(centre)
    assert centre.stop() == ExitCode.SUCCESS

    # Alone at first, so that replication cannot hide a loss.
    centre.programs = old_programs()
    centre.start()
    assert_responds(centre, expected)
    write(centre, "PUT", "orders/later", {"soup": 4})
    shop.start("--mesh-seeds", centre.address)
    settle(shop, centre)
    assert {"unsent", "later"} <= values(shop, "orders").keys()


@pytest.fixture(scope="module", params=["centre", "shop"], ids="old-{}".format)
def pair(request):
    """A centre and a shop, of which one runs the previous release. Today's server comes first, to run the syncs."""
    with Sandbox() as sandbox:
        mesh = Mesh(sandbox)
        servers = {"centre": mesh.join("centre"), "shop": mesh.join("shop", "york")}
        centre, shop = servers.values()
        servers[request.param].programs = old_programs()
        centre.start()
        for namespace in ("photos", "holds", "members"):
            mesh.namespace(centre, namespace, "register")
        shop.start("--mesh-seeds", centre.address)
        shop.wait_until_caught_up()
        yield dict(sorted(servers.items(), key=lambda item: item[0] == request.param))


@pytest.mark.parametrize("writer", ["centre", "shop"])
def test_a_file_is_served_by_both(pair, writer):
    upload(pair[writer], f"photos/{writer}", photo(writer))
    settle(*pair.values())
    for server in pair.values():
        assert server.http("GET", f"/v1/files/photos/{writer}").body == photo(writer), server.name


@pytest.mark.parametrize("writer", ["centre", "shop"])
def test_a_record_expires_at_both(pair, writer):
    path = f"/v1/records/holds/{writer}"
    # A brief record could expire before it was seen, so it starts with a day.
    write(pair[writer], "PUT", f"holds/{writer}?ttl=1d", 1)
    settle(*pair.values())
    for server in pair.values():
        assert "Mesh-Expires" in server.http("GET", path).headers, server.name
    write(pair[writer], "PUT", f"holds/{writer}?ttl=1s", 2)
    for server in pair.values():
        eventually(lambda s=server: s.http("GET", path).status == 404, f"the expiry at {server.name}")


def test_an_erasure_leaves_no_copy_at_either(pair):
    centre = pair["centre"]
    for key in ("alice", "bob"):
        write(pair["shop"], "PUT", f"members/{key}", 1)
    settle(*pair.values())
    for server in pair.values():
        assert find_bytes(server.data, ["alice"]), server.name

    centre.ctl("erase", "members", "alice", "--yes")
    [erasure] = centre.admin("GET", "/v1/erasures").json()["erasures"]
    centre.ctl("erasures", erasure["id"], "--wait=60")
    for server in pair.values():
        assert values(server, "members") == {"bob": 1}, server.name
        assert find_bytes(server.data, ["alice"]) == {}, server.name


@pytest.mark.parametrize("pair", ["shop"], indirect=True, ids="old-{}".format)
def test_a_token_that_leaves_the_fleet_file_fails_at_an_old_shop_until_the_revert(pair):
    centre, shop = pair["centre"], pair["shop"]
    without = {"sites": {"hq": {"central": True, "servers": ["centre"]}, "york": {"servers": ["shop"]}}}
    full = without | {"tokens": {"till": {"sites": ["york"], "allow": ["holds:r"]}}}
    apply(centre, full)
    till = bearer((centre.sandbox.path / "tokens/york/till.token").read_text().strip())
    for fleet, status in ((full, 200), (without, 401), (full, 200)):
        apply(centre, fleet, "--yes")
        eventually(lambda s=status: shop.http("GET", "/v1/records/holds", None, till).status == s, f"status {status}")
