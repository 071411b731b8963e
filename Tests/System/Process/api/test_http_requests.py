# SPDX-License-Identifier: Apache-2.0
"""Routing, validation, conditional requests and compression."""

import pytest

from ..tooling.node import problem


def batch(server, *writes, namespace="menu"):
    return server.post("/v1/batch", {"namespace": namespace, "writes": writes})


def test_a_record_is_created_replaced_conditionally_and_deleted(server):
    path = "menu/soup/1"
    created = server.put(path, "hot")
    assert (created.status, created.json()["durable_on"]) == (201, ["hq/centre"])
    assert server.put(path, "hotter").status == 200
    assert server.get(path).body == b"hotter"
    head = server.http("HEAD", path).headers
    assert head["Mesh-Siblings"] == "0"
    assert server.get(path, {"If-None-Match": head["ETag"]}).status == 304
    assert server.put(path, "x", {"If-Match": head["ETag"]}).status == 200
    assert server.put(path, "y", {"If-Match": head["ETag"]}).status == 412
    assert server.put(path, "y", {"If-None-Match": "*"}).status == 412
    assert server.http("DELETE", path).status == 200
    assert server.get(path).status == 404


def test_weak_tags_match_only_reads_and_a_deleted_record_has_no_tag(server):
    def put(header, value):
        return server.put("menu/tagged", "x", {header: value})

    assert put("If-Match", "").status == 412
    (old,) = server.put("menu/tagged").json()["etags"]
    for tags, status in [(f'W/"{old}"', 304), (f'"x", "{old}"', 304), ("*", 304), ('"a', 400)]:
        assert server.get("menu/tagged", {"If-None-Match": tags}).status == status, tags
    assert put("If-Match", f'W/"{old}"').status == 412
    (new,) = put("If-Match", f'"{old}"').json()["etags"]
    assert new not in (old, "")
    assert put("If-None-Match", f'"{new}"').status == 412
    assert put("If-None-Match", f'"{old}"').status == 200
    assert server.http("DELETE", "menu/tagged").status == 200
    assert put("If-Match", "*").status == 412
    assert put("If-None-Match", "*").status == 200


def test_an_idempotency_key_identifies_one_write(server):
    key = {"Idempotency-Key": "till-7-1"}
    first = server.put("menu/once", "x", key)
    assert server.put("menu/once", "x", key).body == first.body
    assert server.put("menu/another", "x", key).status == 422


def test_a_cached_list_follows_every_write(server):
    server.namespace("cached")
    for number in range(5):
        server.put(f"cached/k{number % 2}", f"v{number}")
        listed = server.get("cached").body
        assert b'"text":"v%d"' % number in listed
        assert server.get("cached").body == listed
        assert server.get(f"cached/k{number % 2}").body == b"v%d" % number
    assert server.http("DELETE", "cached/k0").status == 200
    assert server.get("cached/k0").status == 404
    assert server.keys("cached") == ["k1"]


def test_ambiguous_keys_are_refused(server):
    for key in ("%2e%2e", "a/%2e%2e/b", "a%00b", "a%252eb", "a//b", "%ff", "%zz"):
        assert problem(server.put(f"menu/{key}")) == (400, "bad_key"), key
    assert batch(server, {"op": "put", "key": "a%41", "text": "x"}).status == 400


def test_ambiguous_or_incomplete_json_is_refused(server):
    repeated = b'{"namespace":"menu","namespace":"menu","writes":[]}'
    for text in (repeated, b'{"a":1e400}', rb'{"a":"\ud800"}', b"nothing", b'{"namespace":"menu"}', b""):
        assert problem(server.post("/v1/batch", text)) == (400, "bad_json"), text


def test_a_value_with_a_json_media_type_must_be_json(server):
    assert b"byte 9" in server.put("menu/json", '{"price":}', {"Content-Type": "application/json"}).body
    assert server.put("menu/json", "x", {"Content-Type": "application/vnd.x+json; charset=utf-8"}).status == 400
    assert server.put("menu/json", {"price": 1}).status == 201
    assert server.put("menu/json", "{").status == 200
    text = {"op": "put", "key": "text", "text": "{"}
    refused = batch(server, text, text | {"key": "broken", "content_type": "application/json"})
    assert refused.status == 400 and b"write 1" in refused.body
    assert server.get("menu/text").status == 404


def test_a_batch_refuses_unknown_missing_and_contradictory_members(server):
    put = {"op": "put", "key": "members"}
    valid = b'{"namespace":"menu","writes":[{"op":"put","key":"members","value":{"n":[1,2]}}]}'
    assert server.post("/v1/batch", valid).status == 200
    assert server.get("menu/members").body == b'{"n":[1,2]}'
    unknown = batch(server, put | {"text": "x", "colour": 3})
    assert unknown.status == 400 and b"colour" in unknown.body
    assert batch(server, put | {"text": "x", "value": 1}).status == 400
    assert batch(server, put | {"op": "delete", "text": "x"}).status == 400
    assert b"write 0" in batch(server, put).body


def test_system_records_cannot_be_written_directly(server):
    assert server.put("_mesh/namespaces/orders").status == 403
    assert batch(server, {"op": "put", "key": "k", "text": "x"}, namespace="_mesh").status == 403


def test_a_wrong_method_is_told_the_allowed_ones(server):
    for method, path, allowed in [
        ("POST", "menu/a", "DELETE, GET, HEAD, OPTIONS, PATCH, PUT"),
        ("DELETE", "menu", "GET, HEAD, OPTIONS"),
        ("GET", "/v1/batch", "OPTIONS, POST"),
        ("PUT", "/v1/revocations", "GET, HEAD, OPTIONS, POST"),
        ("POST", "/metrics", "GET, HEAD, OPTIONS"),
    ]:
        response = server.http(method, path)
        assert (response.status, response.headers["Allow"]) == (405, allowed), path


def test_options_and_head_work_where_get_does(server):
    options = server.http("OPTIONS", "/v1/conflicts")
    assert (options.status, options.headers["Allow"]) == (204, "GET, HEAD, OPTIONS")
    for path in ("/v1/status", "menu", "/v1/namespaces", "/v1/digest/menu@all"):
        assert server.http("HEAD", path).status == server.get(path).status, path


def test_health_and_metrics_are_served_and_unknown_paths_are_not(server):
    assert server.get("/healthz").body == b"ok\n"
    assert b"mesh_links 0" in server.get("/metrics").body
    for path in ("/nowhere", "/v1", "/v1/", "/v2/records", "/v1/recordss/menu", "/v1/peers/x", "//v1/peers"):
        assert problem(server.get(path)) == (404, "not_found"), path


def test_a_bad_parameter_is_named(server):
    for path, text in [
        ("menu?limmit=3", b"'limmit'"),
        ("menu?limmit=3", b"limit, order, page, prefix"),
        ("menu?limit=3&limit=4", b"is repeated"),
        ("menu?prefix=%ff", b"bad_query"),
        ("menu?prefix=%zz", b"bad_query"),
        ("menu/a?siblings=yes", b"bad_siblings"),
        ("/v1/changes?follow=no", b"bad_follow"),
        ("/v1/changes?values=no", b"bad_values"),
        ("/v1/changes?since=00--1", b"bad_cursor"),
        ("/v1/changes?since=nonsense", b"bad_cursor"),
    ]:
        response = server.get(path)
        assert response.status == 400 and text in response.body, path


@pytest.mark.parametrize("accept", ["*/*", "application/x-ndjson"])
def test_only_long_generated_responses_are_compressed(server, accept):
    def get(path, coding):
        return server.get(path, {"Accept": accept, "Accept-Encoding": coding})

    batch(server, *({"op": "put", "key": f"dish/{n}", "text": "soup of the day"} for n in range(400)))
    path = "/v1/records/menu?prefix=dish/&limit=400"
    plain = get(path, "identity").body
    assert len(plain) > 40_000
    for coding in ("gzip", "zstd"):
        short = get(path, coding)
        assert (short.status, short.headers["Content-Encoding"]) == (200, coding)
        assert "Accept-Encoding" in short.headers.get_all("Vary")
        assert len(short.body) < len(plain) / 5
        flags = ["-sS", "--compressed", f"-HAccept: {accept}", f"-HAccept-Encoding: {coding}"]
        assert server.sandbox.run("/usr/bin/curl", *flags, server.url + path).stdout == plain.decode()
    assert "Content-Encoding" not in get(path, "gzip;q=0").headers
    for unchanged in ("menu?limit=1", "/client.js"):
        assert "Content-Encoding" not in server.get(unchanged, {"Accept-Encoding": "gzip"}).headers
