# SPDX-License-Identifier: Apache-2.0
"""No write occupies the server for long, and a guest pays for what it causes."""

import json
import random
import time
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus

import pytest
from harness.levels import is_soak, seed
from harness.server import request

from ..access.test_delegation import bearer, create, delegate
from ..tooling.till import PATIENCE_SECONDS

pytestmark = pytest.mark.usefixtures("till")

WIDE_KEYS = 260
LARGE_KEYS = 90


def members(count, value=1):
    return dict.fromkeys(map(str, range(count)), value)


def nested(depth, value):
    return {"x": nested(depth - 1, value)} if depth else value


def compact(value):
    return json.dumps(value, separators=(",", ":")).encode()


def post(server, token, writes, path="/v1/batch"):
    headers = bearer(token) | {"Content-Type": "application/json"}
    body = compact({"namespace": "cards", "writes": writes})
    return request(server.http_port, "POST", path, body, headers, timeout=PATIENCE_SECONDS)


def put(key, value):
    return {"op": "put", "key": key, "value": value}


def patch(key, value):
    return {"op": "patch", "key": key, "value": value}


@pytest.fixture(scope="module")
def shop(server):
    server.namespace("cards", "fields", "site", "site")
    return server


@pytest.fixture(scope="module")
def staff(shop):
    """A token, once the shop has objects with many fields, with large fields and with deep ones."""
    token = create([shop], "staff", "cards:w")
    wide = [put(f"wide/{number}", members(512)) for number in range(WIDE_KEYS)]
    large = [put(f"large/{number}", nested(1, members(5500))) for number in range(LARGE_KEYS)]
    deep = [put(f"deep/{number}", nested(25, members(5500))) for number in range(10)]
    for write in wide + large + deep:
        assert post(shop, token, [write]).status == HTTPStatus.OK
    return token


@pytest.fixture(scope="module")
def door(shop, staff):
    return create([shop], "door", "_delegate:w", "cards:w:guests/{name}/")


def test_patches_that_change_nothing_are_accepted(shop, staff):
    assert post(shop, staff, [patch("large/0", {"x": {}})] * 1000).status == HTTPStatus.OK


@pytest.mark.parametrize(
    ("writes", "cause"),
    [
        ([patch(f"wide/{number}", {}) for number in range(128)], "stored records"),
        ([{"op": "delete", "key": f"wide/{number}"} for number in range(1000)], "stored records"),
        ([patch(f"large/{number}", {"x": {}}) for number in range(LARGE_KEYS)], "nested objects"),
    ],
    ids=["planned", "never_loaded", "merged"],
)
def test_a_batch_past_its_budget_writes_nothing(shop, staff, writes, cause):
    response = post(shop, staff, [put("witness", {}), *writes[:999]])
    assert response.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE
    assert cause in response.json()["detail"]
    assert "split the batch" in response.json()["detail"]
    assert shop.admin("GET", "/v1/records/cards/witness").status == HTTPStatus.NOT_FOUND
    assert shop.admin("GET", "/v1/records/cards/wide/0").status == HTTPStatus.OK


def test_a_page_of_wide_objects_ends_early(shop, staff):
    page = shop.admin("GET", "/v1/records/cards?prefix=wide/&limit=1000").json()
    assert len(page["records"]) == 64
    assert page["next"] == page["records"][-1]["key"]


def test_a_burst_of_a_guest_stores_one_wide_object_and_refuses_no_neighbour(shop, door):
    greedy, other = delegate(shop, door), delegate(shop, door)

    def store(number):
        return post(shop, greedy, [put(f"guests/{greedy['name']}/{number}", members(500))]).status

    with ThreadPoolExecutor(12) as pool:
        assert sorted(pool.map(store, range(12))) == [HTTPStatus.OK] + [HTTPStatus.TOO_MANY_REQUESTS] * 11
    assert len(shop.admin("GET", f"/v1/records/cards?prefix=guests/{greedy['name']}/").json()["records"]) == 1
    assert post(shop, other, [put(f"guests/{other['name']}/1", members(3))]).status == HTTPStatus.OK


@pytest.mark.parametrize("path", ["/v1/batch", "/v1/batch/dry-run"])
def test_a_guest_pays_for_merging(shop, staff, door, path):
    guest = delegate(shop, door)
    key = f"guests/{guest['name']}/deep"
    assert post(shop, staff, [put(key, nested(25, members(5500)))]).status == HTTPStatus.OK
    # Its 25 levels of 48 KiB cost more than the guest's 500 points, and the write itself only 10.
    deadline = time.monotonic() + 60
    while (response := post(shop, guest, [patch(key, nested(25, {}))], path)).status == HTTPStatus.TOO_MANY_REQUESTS:
        assert time.monotonic() < deadline
        time.sleep(1)
    assert response.status < HTTPStatus.MULTIPLE_CHOICES
    assert shop.http("GET", "/v1/whoami", None, bearer(guest)).status == HTTPStatus.TOO_MANY_REQUESTS


def costly_batch(chance):
    family, size = chance.choice([("wide", WIDE_KEYS), ("large", LARGE_KEYS), ("deep", 10), ("new", 1000)])
    spread = chance.choice([1, 10, size])
    leaf = chance.choice([{}, {"0": 1}, {"0": 2}, members(512, None), members(5500, None), members(5500)])
    value = nested(chance.choice([0, 1, 2, 25]), leaf)
    shape = chance.choice([{"op": "patch", "value": value}] * 4 + [{"op": "put", "value": value}, {"op": "delete"}])
    if shape["op"] != "delete" and chance.random() < 0.25:
        shape = shape | {"ttl": "1h"}
    count = min(chance.choice([1, 100, 1000, 1000]), 3_500_000 // (len(compact(shape)) + 30))
    return [shape | {"key": f"{family}/{number % spread}"} for number in range(count)]


@pytest.mark.soak_too
def test_generated_batches_are_answered_while_a_till_sells(shop, staff):
    chance = random.Random(seed())
    for number in range(400 if is_soak() else 30):
        response = post(shop, staff, costly_batch(chance))
        assert response.status == HTTPStatus.OK or response.json()["code"] == "limit", (number, response.body)
