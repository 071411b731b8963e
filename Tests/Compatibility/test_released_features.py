# SPDX-License-Identifier: Apache-2.0
"""The files, expiring records, receipt numbers, rights and sessions of each release keep working."""

import pytest
from harness import Server, eventually, free_port
from harness.clock import start_shifted

from .archives import assert_responds, each_release, shift_to, values
from .compat.fixture import photo, upload, write
from .compat.released import bearer, rights, sell


@pytest.mark.smoke
@each_release("files", since="b789e0fb")
def test_files_are_served_replicated_replaced_and_collected(sandbox, expected):
    centre, shop = (Server(sandbox, name) for name in ("centre", "shop"))
    shop.start()
    assert_responds(shop, expected["shop"])
    assert shop.http("GET", "/v1/files/photos/deleted").status == 404

    def await_file(server, path, content):
        eventually(lambda: server.http("GET", f"/v1/files/photos/{path}").body == content, f"{path} at {server.name}")

    centre.start("--mesh-seeds", shop.address)
    await_file(centre, "unsent", photo("unsent"))
    for server in (centre, shop):
        for writer, version in expected["uploads"].items():
            await_file(server, f"disputed?upload={version}", photo(writer))
    upload(centre, "photos/disputed", photo("new"))
    await_file(shop, "disputed", photo("new"))
    assert shop.admin("GET", "/v1/conflicts").json()["conflicts"] == []

    def has_deleted_chunks():
        return photo("deleted")[:1000].hex().encode() in shop.admin("GET", "/v1/export/photos").body

    assert has_deleted_chunks()
    assert shop.stop() == 0
    shop.start("--files-grace=1", "--mesh-seeds", centre.address)
    eventually(lambda: not has_deleted_chunks(), "the collection of the deleted file")
    await_file(shop, "unsent", photo("unsent"))


@pytest.mark.smoke
@each_release("expiry", since="b789e0fb")
def test_an_offline_server_keeps_deadlines_and_expires_what_is_due(sandbox, expected):
    # Without the centre, a server counts only its running time, so today's date does not matter.
    shop = Server(sandbox, "shop")
    shop.start()
    eventually(lambda: shop.http("GET", "/v1/records/holds/brief").status == 404, "the expiry")
    assert_responds(shop, expected["shop"])
    assert shop.http("GET", "/v1/changes?namespace=holds&follow=false").body.count(b'"removal":"expired"') == 2
    deadline = shop.http("GET", "/v1/records/carts/renewed").headers["Mesh-Expires"]
    write(shop, "PATCH", "carts/renewed", {"tea": 1})
    assert shop.http("GET", "/v1/records/carts/renewed").headers["Mesh-Expires"] == deadline


@each_release("expiry", since="b789e0fb")
def test_stored_timers_count_the_days_that_a_server_was_off(sandbox, expected):
    centre, shop = (Server(sandbox, name) for name in ("centre", "shop"))
    hours = shift_to(expected, days=2)
    start_shifted(centre, hours)
    start_shifted(shop, hours, f"--mesh-seeds={centre.address}")
    eventually(lambda: values(centre, "holds?site=s1") == {"seat/year": 2, "seat/permanent": 3}, "the expiry")
    assert values(shop, "carts") == {"renewed": {"soup": 1}}


@pytest.mark.smoke
@each_release("sales", since="b789e0fb")
def test_receipts_keep_their_numbers_and_released_rights_sell_once(sandbox, expected):
    heir, released = (Server(sandbox, name) for name in ("a", "b"))
    heir.start()
    assert_responds(heir, expected["a"])
    assert rights(heir) == expected["rights"]
    for key, numbers in expected["numbers"].items():
        assert sell(heir, key).json()["numbers"] == numbers

    # The heir has 3 of its own, and needs the release for the other 4.
    sales = [sell(heir, "fourth", 6), sell(heir, "fifth")]
    assert [sale.status for sale in sales] == [200, 200], sales
    # An unpacked directory is a copy, which must not continue the series of its original.
    numbers = [sale.json()["numbers"][0] for sale in sales]
    assert [one["number"] for one in numbers] == [1, 2]
    assert numbers[0]["series"] == numbers[1]["series"] != expected["numbers"]["first"][0]["series"]

    released.start("--mesh-seeds", heir.address)
    eventually(lambda: released.http("GET", "/v1/records/stock/soup").json() == {"value": 0}, "the heir's sales")
    assert sell(released, "sixth").json()["code"] == "floor"


@each_release("sessions", since="b789e0fb")
def test_sessions_only_read_and_end_with_their_parent_or_their_lifetime(sandbox, expected):
    centre = Server(sandbox, "centre")
    content = f"--content-listen=127.0.0.1:{free_port()}"

    def statuses(method):
        secrets = expected["secrets"].items()
        return {name: centre.http(method, "/v1/records/menu/soup", None, bearer(one)).status for name, one in secrets}

    start_shifted(centre, shift_to(expected, days=29), content)
    assert_responds(centre, expected["centre"])
    assert statuses("GET") == {"manager": 200, "child": 200, "revoked": 401}
    assert statuses("DELETE") == {"manager": 403, "child": 403, "revoked": 401}
    centre.ctl("token", "revoke", "parent")
    assert statuses("GET") == {"manager": 200, "child": 401, "revoked": 401}
    assert centre.stop() == 0
    start_shifted(centre, shift_to(expected, days=31), content)
    assert statuses("GET")["manager"] == 401
