# SPDX-License-Identifier: Apache-2.0
"""Filters, facets, joins and live results on a small product catalogue."""

import http.client
import json
from contextlib import closing

import pytest
from harness import eventually

from ..tooling.node import problem


def create_index(shop):
    shop.ctl(*"index create products price:number kind v[].c v[].s v[].sku --text name".split())
    shop.wait_for_index("products?order=price")


@pytest.fixture
def shop(centre):
    centre.namespace("products")
    centre.namespace("stock", "counter")
    for key, name, kind, price, sizes in [
        ("a", "Vintage jeans", "jeans", 3900, {"blue": "M", "red": "L"}),
        ("b", "Plain shirt", "shirt", 1900, {"blue": "L", "red": "M"}),
        ("c", "Überhemd vintage", "shirt", 2900, {"blue": "M"}),
    ]:
        variants = [{"c": colour, "s": size, "sku": f"{key}-{colour}"} for colour, size in sizes.items()]
        assert centre.put(f"products/{key}", {"name": name, "kind": kind, "price": price, "v": variants}).status == 201
    return centre


def test_url_filters_work_once_the_suggested_index_exists(shop):
    refused = shop.get("products?price=lt.4000")
    assert problem(refused) == (400, "needs_index") and b"meshctl index create products price" in refused.body
    create_index(shop)
    for query, keys in [
        ("price=lt.4000&order=price.desc", "acb"),
        ("price=gte.1900&price=lt.3000", "bc"),
        ("kind=in.(jeans,skirt)", "a"),
        ("kind=not.eq.jeans&order=price", "bc"),
        ("text=vintag", "ac"),
        ("text=uberh", "c"),
        ("v%5B%5D.c=eq.red", "ab"),
        ("text=%20&order=price", "bca"),
        ("text=%22%CC%81", ""),
    ]:
        assert shop.keys(f"products?{query}") == list(keys), query
    assert problem(shop.get("products?limt=5")) == (400, "unknown_parameter")
    assert problem(shop.get("products?price=near.5")) == (400, "bad_selector")
    (jeans,) = shop.get("products?kind=eq.jeans&select=name,price").json()["records"]
    assert jeans["value"] == {"name": "Vintage jeans", "price": 3900}


def test_the_index_follows_each_write_and_survives_a_kill_and_corruption(shop):
    create_index(shop)
    assert shop.keys("products?kind=eq.jeans") == ["a"]
    for key in (f"d{n}" for n in range(20)):
        assert shop.put(f"products/{key}", {"kind": "jeans", "price": 1}).status == 201
        assert shop.keys("products?kind=eq.jeans&limit=100") == ["a", key]
        assert shop.http("DELETE", f"products/{key}").status == 200
        assert shop.keys("products?kind=eq.jeans") == ["a"]
    assert shop.put("products/a", {"kind": "skirt", "price": 1}).status == 200
    assert shop.keys("products?kind=eq.jeans") == []
    shop.kill()
    shop.start()
    shop.wait_for_index("products?order=price")
    assert shop.keys("products?kind=eq.skirt") == ["a"]
    shop.kill()
    (shop.data / "index.sqlite").write_text("corrupt")
    shop.start()
    shop.wait_for_index("products?order=price")
    assert shop.keys("products?kind=eq.skirt") == ["a"]


def test_a_query_counts_facets_joins_the_stock_and_pages(shop):
    def expect(keys, **query):
        result = shop.post("/v1/query/products", query).json()
        assert [record["key"] for record in result["records"]] == list(keys)
        return result

    create_index(shop)
    for sku, amount in [("a-blue", 3), ("a-blue", -3), ("b-red", 3), ("c-blue", 3)]:
        shop.ctl("increment", "stock", sku, amount)
    blue = {"v": {"$elemMatch": {"c": "blue", "s": "M"}}}
    counted = expect("ca", selector=blue, sort=["price"], facets=["kind", "v[].c"], total=True)
    assert counted["total"] == 2
    top = {facet["field"]: facet["counts"][0] for facet in counted["facets"]}
    assert top == {"kind": {"value": "jeans", "count": 1}, "v[].c": {"value": "blue", "count": 2}}
    in_stock = {"namespace": "stock", "key": "{v[].sku}", "selector": {"_value": {"$gt": 0}}}
    # The first join builds the index of the stock.
    eventually(lambda: shop.post("/v1/query/products", {"join": in_stock}).status != 503, "the joined index")
    (joined,) = expect("c", selector=blue, join=in_stock)["records"][0]["joined"]
    assert joined["key"] == "c-blue" and '"value": 3' in json.dumps(joined)
    expect("bc", join=in_stock)
    assert shop.post("/v1/query/products", {"selector": {"v": {"$near": 1}}}).status == 400
    assert expect("ab", limit=2)["page"].startswith("k")
    expect("c", limit=2, page="p2")


def test_a_query_reaches_only_the_namespaces_of_its_token(shop):
    create_index(shop)
    kiosk = shop.token("kiosk", "products:r")
    assert shop.get("products?kind=eq.jeans", kiosk).status == 200
    assert shop.post("/v1/query/products", {"join": {"namespace": "stock", "key": "{v[].sku}"}}, kiosk).status == 403
    assert shop.post("/v1/query/stock", {}, kiosk).status == 403
    assert shop.put("/v1/indexes/products", {"fields": []}, kiosk).status == 403
    assert b"stock" not in shop.get("/v1/indexes", kiosk).body


def test_a_live_query_sends_what_enters_changes_and_leaves(centre):
    def next_update():
        events = []
        for line in stream:
            if line.startswith(b"event: "):
                events.append((line.split()[1].decode(), stream.readline()))
                if events[-1][0] in ("answer", "told"):
                    break
        return [name for name, _ in events], events[0][1]

    centre.ctl("index", "create", "menu", "cents:number")
    centre.wait_for_index("menu?order=cents")
    centre.put("menu/soup", {"cents": 450})
    query = json.dumps({"selector": {"cents": {"$lt": 800}}, "sort": ["cents"]})
    with closing(http.client.HTTPConnection("127.0.0.1", centre.http_port, timeout=60)) as client:
        client.request("POST", "/v1/query/menu", query, {"Accept": "text/event-stream"})
        stream = client.getresponse()
        assert next_update()[0] == ["answer"]
        for cents, event, position in [(300, "enter", 0), (500, "change", 1)]:
            centre.put("menu/salad", {"cents": cents})
            names, data = next_update()
            assert names == [event, "told"]
            assert data.startswith(b'data: {"place":%d,"record":{"key":"salad"' % position)
        centre.put("menu/soup", {"cents": 900})
        assert next_update()[0] in (["leave", "told"], ["answer"])
