# SPDX-License-Identifier: Apache-2.0
"""A write that can only be a mistake is refused, and changes nothing."""

from http import HTTPStatus

import pytest
from harness import eventually, settle

PATCH = {"Content-Type": "application/merge-patch+json"}


def refusal(response):
    return response.json().get("code")


class TestAtTheCentre:
    @pytest.fixture(scope="class")
    def centre(self, shared_mesh):
        centre, shop = shared_mesh.join("centre"), shared_mesh.join("a", "s1")
        centre.start()
        shared_mesh.namespace(centre, "prices", "register", "site", "central")
        for name in ("carts", "notes", "meshbridge"):
            shared_mesh.namespace(centre, name, "register", "site")
        for name, merge in (("orders", "log"), ("stock", "counter"), ("tabs", "fields")):
            shared_mesh.namespace(centre, name, merge, "site")
        shop.start("--mesh-seeds", centre.address)
        shop.wait_until_caught_up()
        settle(centre, shop)
        return centre

    @pytest.mark.parametrize(
        ("method", "path", "body"),
        [
            ("PUT", "records/prices/tea", 1),
            ("DELETE", "records/prices/tea", None),
            ("PUT", "files/prices/tea", b"1"),
            ("POST", "batch", {"namespace": "prices", "writes": [{"op": "put", "key": "tea", "value": 1}]}),
        ],
    )
    def test_a_write_needs_a_site(self, centre, method, path, body):
        assert refusal(centre.http(method, f"/v1/{path}", body)) == "bad_site"
        assert centre.http("GET", "/v1/records/prices?site=hq").json()["records"] == []

    @pytest.mark.parametrize("name", ["carts", "orders"])
    def test_an_operator_needs_a_site_every_time(self, centre, name):
        assert centre.admin("PUT", f"/v1/records/{name}/own?site=hq", 1).status == HTTPStatus.CREATED
        assert refusal(centre.admin("PUT", f"/v1/records/{name}/slip", 1)) == "bad_site"
        assert centre.http("GET", f"/v1/records/{name}/slip?site=hq").status == HTTPStatus.NOT_FOUND

    def test_an_application_needs_one_until_the_centre_has_such_records(self, centre):
        assert refusal(centre.http("PUT", "/v1/records/notes/1", 1)) == "bad_site"
        for path in ("notes/1?site=hq", "notes/2"):
            assert centre.http("PUT", f"/v1/records/{path}", 1).status == HTTPStatus.CREATED

    def test_a_sale_and_a_request_to_a_bridge_need_none(self, centre):
        order = {"namespace": "orders", "op": "put", "key": "1", "value": 1}
        taking = {"namespace": "stock", "op": "increment", "key": "tea", "by": -1}
        keyed = {"Idempotency-Key": "once"}
        assert centre.http("POST", "/v1/batch", {"writes": [taking, order]}, keyed).status == HTTPStatus.OK
        assert centre.admin("PUT", "/v1/records/meshbridge/a", 1).status == HTTPStatus.CREATED

    def test_a_batch_names_one_site(self, centre):
        batch = {"namespace": "carts", "site": "s1", "writes": [{"op": "put", "key": "both", "value": 1}]}
        assert refusal(centre.http("POST", "/v1/batch?site=hq", batch)) == "bad_site"
        assert centre.http("POST", "/v1/batch?site=s1", batch).status == HTTPStatus.OK

    def test_a_deletion_takes_no_condition_in_a_body(self, centre):
        path = "/v1/records/carts/kept?site=s1"
        centre.http("PUT", path, 1)
        assert refusal(centre.http("DELETE", path, {"if_match": "0"})) == "bad_body"
        assert centre.http("GET", path).json() == 1

    def test_a_patch_leaves_no_fragment_of_an_expired_object(self, centre):
        path = "/v1/records/tabs/4?site=hq"
        assert centre.http("PATCH", f"{path}&ttl=1s", {"a": 1}, PATCH).status == HTTPStatus.OK
        eventually(lambda: centre.http("GET", path).status == HTTPStatus.NOT_FOUND, "the expiry")
        assert refusal(centre.http("PATCH", path, {"b": 2}, PATCH)) == "precondition_failed"
        assert centre.http("GET", path).status == HTTPStatus.NOT_FOUND
        assert centre.http("PATCH", path, {"c": 3}, PATCH | {"If-None-Match": "*"}).status == HTTPStatus.OK
        assert centre.http("GET", path).json() == {"c": 3}
