# SPDX-License-Identifier: Apache-2.0
"""What an application's token allows, at one server and across its site."""

import http.client
from contextlib import closing

import pytest
from harness import ExitCode, eventually

from ..tooling.node import Node, refusal


@pytest.fixture
def guarded(mesh):
    """A server that requires a token on loopback too."""
    node = Node(mesh, "centre", "--http-loopback=token")
    node.namespace("desk", "register", "site", "site")
    node.namespace("orders", "log", "site", "site")
    return node


def test_a_token_has_only_its_grants_until_it_is_revoked(server):
    server.put("menu/a")
    reader = server.token("reader", "menu:r")
    assert (server.sandbox.path / "reader.token").stat().st_mode & 0o777 == 0o600
    assert server.get("menu/a", reader).status == 200
    assert server.put("menu/a", "2", reader).status == 403
    assert server.get("menu/a", {"Authorization": "Bearer nonsense"}).status == 401
    server.ctl("token", "revoke", "reader")
    assert server.get("menu/a", reader).status == 401
    assert server.get("/v1/tokens").status == 403
    assert server.put("/v1/namespaces/x", {}).status == 422
    assert server.put("/v1/namespaces/x", {}, reader).status == 401


def test_idempotency_keys_of_two_tokens_do_not_collide(server):
    for app in ("till", "kiosk"):
        assert server.put(f"menu/{app}", app, server.token(app, "menu:w") | {"Idempotency-Key": "1"}).status == 201


def test_an_expired_token_is_refused(server):
    token = {"name": "old", "allow": ["menu:w"], "expires_ms": 1_700_000_000_000}
    secret = server.admin("POST", "/v1/tokens", token).json()["secret"]
    assert server.get("menu", {"Authorization": f"Bearer {secret}"}).status == 401


def test_a_feed_ends_with_its_token_even_if_the_name_is_reused(server):
    with closing(http.client.HTTPConnection("127.0.0.1", server.http_port, timeout=30)) as client:
        client.request("GET", "/v1/changes", headers=server.token("board", "menu:r"))
        feed = client.getresponse()
        assert b"event: checkpoint\n" in iter(feed.readline, b"")
        server.ctl("token", "revoke", "board")
        server.ctl("token", "create", "--allow=menu:r", "--out=board")
        assert server.put("menu/late", "secret").status == 201
        for line in feed:
            assert b"secret" not in line


def test_a_token_works_at_every_server_of_its_site_until_one_revokes_it(guarded):
    second = guarded.add("second", "hq", "--http-loopback=token")
    till = guarded.token("till", "desk:w")
    assert guarded.put("desk/a", "1", till).status == 201
    eventually(lambda: second.put("desk/a", "1", till).status < 300, "the token")
    assert guarded.get("desk/a").status == 401
    assert {"till", "hq/centre", "desk:w"} <= set(second.ctl("token", "list").stdout.split())
    second.ctl("token", "revoke", "till")
    assert second.put("desk/a", "1", till).status == 401
    eventually(lambda: guarded.put("desk/a", "1", till).status == 401, "the revocation")
    refusal(guarded.attempt("token", "revoke", "till"), ExitCode.NOT_FOUND)


def test_a_grant_limits_operations_and_key_prefixes(guarded):
    till = guarded.token("till", "desk:a:till-4/", "orders:r")
    writes = [{"op": "put", "key": f"till-{n}/b", "text": "1"} for n in (4, 5)]
    for method, path, body, status in [
        ("PUT", "desk/till-4/a", "1", 201),
        ("PUT", "desk/till-4/a", "2", 412),
        ("DELETE", "desk/till-4/a", None, 403),
        ("PUT", "desk/other", "1", 403),
        ("GET", "desk/till-4/a", None, 200),
        ("GET", "desk/other", None, 403),
        ("GET", "desk", None, 403),
        ("GET", "desk?prefix=till-4/", None, 200),
        ("GET", "orders", None, 200),
        ("PUT", "orders/x", "1", 403),
        ("POST", "/v1/batch", {"namespace": "desk", "writes": writes}, 403),
        ("GET", "desk/till-4/b", None, 404),
    ]:
        assert guarded.http(method, path, body, till).status == status, (method, path)
    assert guarded.put("desk/other", "x", guarded.token("clerk", "desk:w")).status == 201
    feed = guarded.get("/v1/changes?follow=false", till).body
    assert b"till-4/a" in feed and b"other" not in feed


def test_a_session_cookie_works_only_for_the_same_origin(guarded):
    session = guarded.post("/v1/session", None, guarded.token("board", "desk:r"))
    assert session.status == 204
    assert "HttpOnly; SameSite=Strict" in session.headers["Set-Cookie"]
    cookie = {"Cookie": session.headers["Set-Cookie"].split(";")[0]}
    assert guarded.get("desk", cookie).status == 200
    for foreign in ({"Origin": "http://other.example"}, {"Sec-Fetch-Site": "same-site"}):
        assert guarded.get("desk", cookie | foreign).status == 403
    guarded.ctl("token", "revoke", "board")
    assert guarded.get("desk", cookie).status == 401


def add_advertised_neighbour(centre):
    second = centre.add("second", "hq")
    second.stop()
    second.start(f"--http-urls={second.url}")
    eventually(lambda: second.url.encode() in centre.get("/v1/servers").body, "the neighbour's URL")
    return second


def test_the_servers_of_a_site_are_listed_without_a_token(sandbox, centre):
    second = add_advertised_neighbour(centre)
    eventually(lambda: b"away" not in centre.get("/v1/servers").body, "the neighbour to be alive")
    second.kill()
    eventually(lambda: b'"state":"away"' in centre.get("/v1/servers").body, "the neighbour to be away")
    assert "http.urls" in refusal(
        sandbox.run("meshd", *second.flags, f"--http-urls={second.url}/x", check=False), ExitCode.USAGE
    )


def test_a_page_of_a_neighbour_needs_a_token_and_an_own_page_does_not(centre):
    url = add_advertised_neighbour(centre).url
    allowed = centre.get("menu", {"Origin": url} | centre.token("app", "menu:w"))
    assert (allowed.status, allowed.headers["Access-Control-Allow-Origin"]) == (200, url)
    assert centre.get("menu", {"Origin": url}).status == 403
    preflight = centre.http("OPTIONS", "menu/a", None, {"Origin": url, "Access-Control-Request-Method": "PUT"})
    assert preflight.headers["Access-Control-Allow-Origin"] == url
    assert centre.get("/v1/status", {"Origin": centre.url}).status == 200
