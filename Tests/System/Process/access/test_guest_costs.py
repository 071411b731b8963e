# SPDX-License-Identifier: Apache-2.0
"""A guest pays for the records that it reads, and its feed reads only its own."""

import json
import time
from http import HTTPStatus

import pytest
from harness import Mesh, Sandbox

from .test_delegation import bearer, create, delegate, send

OTHERS = 6000
# A guest's allowance, in records.
BURST = 16_000
PER_SECOND = 3200


@pytest.fixture(scope="module")
def shop():
    with Sandbox() as sandbox:
        mesh = Mesh(sandbox)
        server = mesh.join("centre")
        server.start()
        mesh.namespace(server, "orders", "register", "site", "site")
        for start in range(0, OTHERS, 1000):
            keys = (f"till/{number}" for number in range(start, start + 1000))
            writes = [{"namespace": "orders", "op": "put", "key": key, "value": {"cents": 1}} for key in keys]
            assert server.admin("POST", "/v1/batch", {"writes": writes}).status == HTTPStatus.OK
        yield server


@pytest.fixture(scope="module")
def door(shop):
    return create([shop], "door", "_delegate:w", "orders:w:guests/{name}/")


def changes(response):
    assert response.status == HTTPStatus.OK, response.body
    lines = [json.loads(line) for line in response.body.splitlines() if line]
    assert "checkpoint" in lines[-1]
    return [(line["key"].split("/")[-1], line.get("deleted", False)) for line in lines[:-1]]


@pytest.mark.parametrize("query", ["", "&namespace=orders", "&namespace=orders&prefix=guests/"])
def test_a_feed_costs_less_than_half_a_pass_over_the_namespace(shop, door, query):
    guest = delegate(shop, door)
    for method, key in (("PUT", "c"), ("PUT", "b"), ("PUT", "a"), ("DELETE", "b")):
        body = {} if method == "PUT" else None
        assert send(shop, guest, f"{method} /v1/records/orders/guests/{guest['name']}/{key}", body).status < 300
    headers = bearer(guest) | {"Accept": "application/x-ndjson"}
    for _ in range(2):
        response = shop.http("GET", f"/v1/changes?follow=false{query}", None, headers)
        assert changes(response) == [("c", False), ("a", False), ("b", True)]

    # All its writes cost as much as 11,400 records. That overdraws the allowance only if the feeds read over 4,600.
    own = f"guests/{guest['name']}"
    writes = [{"op": "put", "key": f"{own}/{number}", "value": 1} for number in range(30)]
    assert send(shop, guest, "POST /v1/batch", {"namespace": "orders", "writes": writes}).status == HTTPStatus.OK
    assert shop.http("GET", f"/v1/records/orders/{own}/a", None, bearer(guest)).status == HTTPStatus.OK


def test_a_guest_that_reads_too_much_is_refused_alone(shop):
    door = create([shop], "readers", "_delegate:w", "orders:r", "orders:a:guests/{name}/")
    greedy, other = delegate(shop, door), delegate(shop, door)
    began = time.monotonic()
    # Each of these pages is new to the server's cache.
    for page in range(100):
        response = shop.http("GET", f"/v1/records/orders?limit=1000&after=till/1{page}", None, bearer(greedy))
        if response.status != HTTPStatus.OK:
            break
        assert page * 1000 < BURST + PER_SECOND * (time.monotonic() - began)
    else:
        pytest.skip("the server read too slowly to use up the allowance")
    assert response.status == HTTPStatus.TOO_MANY_REQUESTS
    assert "this guest" in response.json()["detail"]
    assert shop.http("GET", "/v1/records/orders?limit=1000", None, bearer(other)).status == HTTPStatus.OK


def test_a_long_stream_is_slowed_and_arrives_whole(shop):
    guest = delegate(shop, create([shop], "streams", "_delegate:w", "orders:r", "orders:a:guests/{name}/"))
    headers, began = bearer(guest) | {"Accept": "application/x-ndjson"}, time.monotonic()
    for _ in range(3):
        assert len(shop.http("GET", "/v1/records/orders?prefix=till/", None, headers).body.splitlines()) == OTHERS
    # Beyond the first 8,000 records, a stream gets 3,200 a second.
    assert time.monotonic() - began > 3


def test_a_paged_feed_is_slowed_by_the_keys_that_it_skips(shop, door):
    guest, began = delegate(shop, door), time.monotonic()
    for _ in range(3):
        response = send(shop, guest, "POST /v1/changes", {"follow": False})
        pages = [json.loads(line) for line in response.body.splitlines()]
        assert pages
        assert not any(page["events"] for page in pages)
    assert time.monotonic() - began > 2
