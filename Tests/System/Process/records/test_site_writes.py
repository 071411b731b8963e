# SPDX-License-Identifier: Apache-2.0
"""Acknowledgement levels, batches, retries and conflicts at the two servers of a site."""

import json
from urllib.parse import parse_qs, urlsplit

import pytest
from harness import ExitCode, settle

from ..tooling.node import problem, refusal

BOTH = "?ack=site:2&wait=30s"


@pytest.fixture
def second(centre):
    centre.namespace("orders", "log")
    centre.namespace("stock", "counter")
    node = centre.add("second", "hq")
    settle(centre, node)
    assert sell(node, "0", BOTH).json()["reached"]
    return node


def sell(node, key, query=""):
    writes = [
        {"namespace": "stock", "op": "increment", "key": "shirt", "by": -1},
        {"op": "put", "key": key, "value": {"pieces": 1}},
        {"namespace": "menu", "op": "put", "key": key, "text": "one shirt"},
    ]
    return node.post("/v1/batch" + query, {"namespace": "orders", "writes": writes}, {"Idempotency-Key": key})


def order(node, path, dish, key):
    return node.put(f"orders/{path}", dish, {"Idempotency-Key": key})


def outcome(response, *members):
    return response.status, *(response.json()[name] for name in members)


def test_a_level_is_reached_only_when_enough_servers_have_the_write(centre, second):
    assert outcome(centre.put("menu/0" + BOTH), "durable_on") == (200, ["hq/centre", "hq/second"])
    assert outcome(centre.put("menu/0?ack=site:3&wait=50ms"), "reached") == (202, False)
    second.kill()
    alone = centre.put("menu/a?ack=site:2&wait=300ms")
    assert outcome(alone, "durable_on") == (202, ["hq/centre"])
    assert centre.get("menu/a").status == 200
    assert centre.get(alone.json()["ask"]).status == 202
    second.start()
    settle(centre, second)
    assert centre.get(alone.json()["ask"]).status == 200


def test_the_writing_server_counts_towards_every_level(centre, second):
    assert centre.put("menu/a?ack=local").json()["ack"] == "local"
    assert centre.put("menu/a?ack=central").json()["reached"]
    assert centre.put("menu/a?ack=site:1").json()["durable_on"][0] == "hq/centre"
    batch = {"namespace": "menu", "writes": [{"op": "put", "key": "b", "text": "1"}]}
    assert centre.post("/v1/batch" + BOTH, batch, {"Prefer": "return=minimal"}).status == 204
    second.kill()
    assert centre.http("DELETE", "menu/none?ack=site:2").status == 200


def test_a_namespace_sets_the_default_level(centre):
    change = "namespace create menu --audience=all --writers=any --merge=register --keys=keys --change".split()
    refusal(centre.attempt(*change, "--ack=site:0"), ExitCode.USAGE)
    centre.ctl(*change, "--ack=site:2")
    assert outcome(centre.put("menu/a?wait=50ms"), "ack") == (202, "site:2")
    assert centre.put("menu/a?ack=local").status == 200
    assert b'"ack":"site:2"' in centre.get("/v1/namespaces").body
    centre.ctl(*change, "--ack=local", "--yes")
    assert centre.put("menu/a?wait=50ms").json()["ack"] == "local"


def test_malformed_levels_waits_and_status_urls_are_refused(centre):
    for level in ("two", "site:0", "site:17", "site:02", "Central", "", "0", "99"):
        assert problem(centre.put(f"menu/a?ack={level}")) == (400, "bad_ack"), level
    for wait in ("1", "31s", "-1s", "1m", "1.5s", "999999ms"):
        assert problem(centre.put(f"menu/a?ack=site:2&wait={wait}")) == (400, "bad_wait"), wait
    for path, code in [
        ("menu@all/x", "bad_place"),
        ("menu@all/1-0", "bad_place"),
        ("menu/1-1", "bad_scope"),
        ("menu@all/1-99999999999999999999", "bad_place"),
        ("menu@all/1-1", "not_found"),
        ("menu@all/1-1?at=now", "bad_place"),
        ("menu@all/0-0", "not_found"),
        (f"menu@all/{'a' * 64}-1-1", "not_found"),
        (f"menu@all/0-0?at={'a' * 16}-1", "not_found"),
        ("menu@all/1-1?also=menu@all", "bad_place"),
        ("menu@all/1-1?also=menu@all:1-1,menu@all:1-1", "not_found"),
    ]:
        assert centre.get(f"/v1/acknowledgements/{path}").json()["code"] == code, path


def test_a_batch_over_several_namespaces_counts_once_at_both_servers(centre, second):
    assert outcome(sell(centre, "1", BOTH), "values", "reached") == (200, [-2, None, None], True)
    for node in (centre, second, second):
        assert outcome(sell(node, "1"), "values") == (200, [-2, None, None])
    assert second.get("stock/shirt").json() == {"value": -2}
    assert centre.keys("orders") == ["0", "1"]


def test_a_refused_batch_writes_nothing(centre, second):
    assert sell(centre, "2").status == 200
    writes = [
        {"namespace": "stock", "op": "increment", "key": "shirt", "by": -1},
        {"namespace": "menu", "op": "put", "key": "3", "text": "x"},
        {"namespace": "orders", "op": "put", "key": "2", "value": 1},
    ]
    assert problem(centre.post("/v1/batch", {"writes": writes}, {"Idempotency-Key": "3"})) == (409, "exists")
    assert centre.get("stock/shirt").json() == {"value": -2}
    assert centre.get("menu/3").status == 404


def test_the_status_url_of_a_batch_covers_all_its_namespaces(centre, second):
    second.kill()
    alone = sell(centre, "4", "?ack=site:2&wait=200ms")
    assert outcome(alone, "reached") == (202, False)
    url = alone.json()["ask"]
    (others,) = parse_qs(urlsplit(url).query)["also"]
    assert len(others.split(",")) == 2
    assert centre.get(url).status == 202
    assert centre.get(url.replace("also=", f"also={others},")).status == 202
    second.start()
    settle(centre, second)
    assert centre.get(url).status == 200


def test_a_neighbour_repeats_the_response_and_refuses_another_body(centre, second):
    first = order(centre, "a" + BOTH, "soup", "n1")
    assert first.status == 201
    assert outcome(order(second, "a", "soup", "n1"), "etags", "sequences") == outcome(first, "etags", "sequences")
    assert order(second, "a" + BOTH, "soup", "n1").json()["durable_on"] == ["hq/second", "hq/centre"]
    for node in (centre, second):
        assert problem(order(node, "a", "salad", "n1")) == (422, "idempotency_mismatch")
    assert order(second, "a", "soup", "n2").status == 409
    assert order(second, "b", "soup", "n3").status == 201


def test_a_neighbour_repeats_the_response_to_a_batch(centre, second):
    batch = {"namespace": "orders", "writes": [{"op": "put", "key": f"x/{n}", "text": n} for n in "12"]}
    first, retry = (node.post("/v1/batch" + BOTH, batch, {"Idempotency-Key": "b"}) for node in (centre, second))
    assert first.status == 200
    assert outcome(retry, "etags", "sequences") == outcome(first, "etags", "sequences")


def test_a_request_that_both_sides_of_a_partition_accepted_appears_once(centre, second):
    second.kill()
    assert order(centre, "a", "soup", "n1").status == 201
    assert order(centre, "b", "soup", "n2").status == 201
    centre.kill()
    second.start()
    assert order(second, "a", "soup", "n1").status == 201
    assert order(second, "b", "soup", "n3").status == 201
    centre.start()
    settle(centre, second)
    assert centre.keys("orders") == second.keys("orders") == ["0", "a", "b", "b"]
    for node in (centre, second):
        feed = node.get("/v1/changes?namespace=orders&follow=false", {"Accept": "application/x-ndjson"})
        events = map(json.loads, feed.body.splitlines())
        assert len({event["author"] for event in events if event.get("key") == "a"}) == 1
        assert node.get("orders").body.count(b'"twin":true') == 2
        assert node.get("orders/a").headers["Mesh-Siblings"] == "0"
    (tag,) = {node.get("orders/a").headers["ETag"] for node in (centre, second)}
    assert tag


def test_a_conflict_is_listed_everywhere_until_a_write_resolves_it(centre, second):
    def conflicts(node):
        return node.get("/v1/conflicts?namespace=desk").json()["conflicts"]

    centre.namespace("desk", audience="site", writers="site")
    settle(centre, second)
    assert second.put("desk/x").status == 201
    assert centre.get("/v1/conflicts").json()["conflicts"] == []
    centre.ctl("conflicts")
    second.kill()
    assert centre.put("desk/a", "tea").status == 201
    centre.kill()
    second.start()
    assert second.put("desk/a", "coffee").status == 201
    centre.start()
    settle(centre, second)
    assert len(conflicts(centre)) == len(conflicts(second)) == 1
    table = centre.attempt("conflicts")
    assert table.returncode == ExitCode.DEGRADED
    for word in ("desk@site/hq", "tea", "coffee", "hq/centre", "hq/second"):
        assert word in table.stdout
    (conflict,) = conflicts(second)
    assert len(conflict["versions"]) == 2
    assert second.put("desk/a", "both", {"If-Match": f'"{conflict["etag"]}"'}).status == 200
    settle(centre, second)
    assert conflicts(centre) == conflicts(second) == []
    assert centre.get("desk/a").body == second.get("desk/a").body == b"both"
