# SPDX-License-Identifier: Apache-2.0
"""A token for a key prefix queries and follows its own records, and no other record shows in the responses."""

import http.client
import json
import re
from contextlib import closing, contextmanager

import pytest
from harness import Mesh, Sandbox

from ..tooling.node import Node, problem

OWN = {"_key": {"$beginsWith": "ann/"}}


@pytest.fixture(scope="module")
def shop():
    with Sandbox() as sandbox:
        node = Node(Mesh(sandbox), "centre")
        node.namespace("orders", "register", "site", "site")
        node.namespace("menu")
        node.ctl("index", "create", "orders", "cents:number", "dish", "lines[].size", "--text=note")
        node.put("menu/soup", {"hot": True})
        for number, note in enumerate(["salt salt pepper", "salt pepper pepper", "plain"]):
            node.put(f"orders/ann/{number}", order(9 - number, note))
        node.wait_for_index("orders?cents=gt.0")
        node.wait_for_index("menu?total=true")
        yield node


@pytest.fixture(scope="module")
def ann(shop):
    return shop.token("ann", "orders:a:ann/", "menu:r", "_delegate:w")


def order(cents, note=""):
    return {"cents": cents, "dish": "soup", "note": note, "lines": [{"size": cents}]}


@contextmanager
def stream(shop, path, headers):
    """Yield an iterator over the data of the events."""
    with closing(http.client.HTTPConnection("127.0.0.1", shop.http_port, timeout=60)) as connection:
        connection.request("GET", path, headers=headers | {"Accept": "text/event-stream"})
        with connection.getresponse() as response:
            assert response.status == 200
            yield (json.loads(line[6:]) for line in response if line.startswith(b"data: "))


def test_other_records_change_no_result(shop, ann):
    queries = [
        ({"sort": ["cents"], "limit": 2}, "210"),
        ({"total": True, "facets": ["dish", "cents"], "limit": 2}, "012"),
        ({"selector": OWN | {"lines[].size": {"$lt": 9}}}, "12"),
        ({"selector": {"_key": "ann/1"}}, "1"),
        ({"text": "salt pepper", "limit": 1}, "01"),
        ({"join": {"namespace": "menu", "key": "{dish}"}}, "012"),
        ({"sort": ["cents"], "scan": True}, "210"),
    ]

    def pages(query):
        response = shop.post("/v1/query/orders", {"selector": OWN} | query, ann)
        assert response.status == 200, response.body
        page = response.json()
        return [page, *(pages(query | {"page": page["page"]}) if "page" in page else [])]

    before = [pages(query) for query, _ in queries]
    for result, (query, numbers) in zip(before, queries, strict=True):
        assert [one["key"] for page in result for one in page["records"]] == [f"ann/{n}" for n in numbers], query
    for key in ("al/1", "ann", "anna/1", "bob/1"):
        shop.put(f"orders/{key}", order("free", "salt"))
    assert shop.get("orders?prefix=ann/&order=cents").json()["warnings"]
    assert [pages(query) for query, _ in queries] == before

    foreign = shop.get("orders?order=_key&limit=1").json()["page"]
    for position in ("after=a", f"order=_key&page={foreign}"):
        records = shop.get(f"orders?prefix=ann/&{position}", ann).json()["records"]
        assert [one["key"] for one in records] == ["ann/0", "ann/1", "ann/2"]


def test_a_query_beyond_the_grant_is_refused(shop, ann):
    for query in (
        {},
        {"selector": {"_key": {"$beginsWith": "ann"}}},
        {"selector": {"$or": [OWN, {"cents": 1}]}},
        {"selector": {"$not": OWN}},
        {"selector": OWN, "join": {"namespace": "orders", "key": "bob/{cents}"}},
    ):
        for accept in ("application/json", "text/event-stream"):
            assert problem(shop.post("/v1/query/orders", query, ann | {"Accept": accept})) == (403, "forbidden")


def test_index_advice_does_not_sample_other_records(shop, ann):
    path = "orders?prefix=ann/&order=tip"
    assert "index create" in shop.get(path).json()["detail"]
    assert problem(shop.get(path, ann))[1] == "needs_index"
    assert "index create" not in shop.get(path, ann).json()["detail"]


def test_a_live_query_and_a_feed_follow_only_the_prefix(shop):
    def runs():
        return int(re.search(rb"^mesh_live_query_runs_total (\d+)", shop.get("/metrics").body, re.MULTILINE)[1])

    eve = shop.token("eve", "orders:r:eve/", "orders:r:table/", "menu:r")
    path = "/v1/records/orders?prefix=eve/&order=cents"
    with stream(shop, path, eve) as live, stream(shop, "/v1/changes?namespace=orders,menu&since=now", eve) as feed:
        assert next(live)["records"] == []
        before = runs()
        shop.put("orders/zoe/1", order("free"))
        # An equal query of another client waits for the index, and must not share the result.
        with stream(shop, path, {}) as unconfined:
            assert next(unconfined)["warnings"]
            assert runs() == before + 1
        changed = (event["key"] for event in feed if "key" in event)
        for namespace, key in (("orders", "eve/1"), ("orders", "table/1"), ("menu", "tea")):
            shop.put(f"{namespace}/{key}", order(1))
            assert next(changed) == key
        assert next(live)["record"]["key"] == "eve/1"


@pytest.mark.parametrize("selection", ["namespace=orders&", ""])
def test_a_feed_outside_the_grant_says_so(shop, ann, selection):
    till = shop.token(f"till{len(selection)}", "orders:r:ann/")
    path = f"/v1/changes?{selection}follow=false&prefix="
    response = shop.get(path + "bob/", till)
    assert response.status == 403
    assert "no key with this prefix" in response.json()["detail"]
    for prefix in ("", "a", "ann/1"):
        allowed = shop.get(path + prefix, till)
        assert (allowed.status, "Mesh-Warning" in allowed.headers) == (200, False)
    secret = shop.post("/v1/tokens/delegated", {"allow": ["orders:r:ann/"]}, ann).json()["secret"]
    child = {"Authorization": f"Bearer {secret}"}
    assert [shop.get(path + prefix, child).status for prefix in ("ann/", "bob/")] == [200, 403]
