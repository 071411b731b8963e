# SPDX-License-Identifier: Apache-2.0
"""Each stream of POST /v1/streams is authorized, and ends, on its own."""

import json
import socket
from collections import defaultdict

import pytest
from harness import Mesh, Sandbox, eventually

FEED = "/v1/changes?follow=false&namespace="


@pytest.fixture(scope="module")
def server():
    with Sandbox() as sandbox:
        mesh = Mesh(sandbox)
        server = mesh.join("centre")
        server.start()
        for name in ("menu", "wages"):
            mesh.namespace(server, name, "register")
            server.http("PUT", f"/v1/records/{name}/{name}-key", 1)
        eventually(lambda: server.http("GET", "/v1/records/wages/wages-key").status == 200, "the record")
        yield server


def bearer(server, name, *allow):
    secret = server.admin("POST", "/v1/tokens", {"name": name, "allow": allow}).json()["secret"]
    return {"Authorization": f"Bearer {secret}"}


def outcomes(server, streams, headers):
    """Return the keys that each stream sent, followed by the code of its error."""
    response = server.http("POST", "/v1/streams", streams, headers)
    assert response.status == 200, response.body
    found = defaultdict(list)
    for line in response.body.decode().splitlines():
        field, _, value = line.partition(": ")
        if field == "stream":
            own = found[int(value)]
        elif field == "data":
            data = json.loads(value)
            own += filter(None, [data.get("key"), data.get("error", {}).get("code")])
    return [found[index] for index in range(len(found))]


def test_a_stream_gets_what_its_own_request_would(server):
    cases = [
        ({"path": FEED + "menu"}, "menu-key"),
        ({"path": FEED + "wages"}, "forbidden"),
        ({"path": "/v1/query/wages", "query": {}}, "forbidden"),
        ({"path": FEED + "menu&since=00-1"}, "cursor_gone"),
        ({"path": FEED + "menu&misspelt=1"}, "unknown_parameter"),
        ({"path": "/v1/records/menu/menu-key"}, "bad_request"),
        ({"path": "/v1/batch", "query": {"writes": []}}, "bad_request"),
        ({"path": "/v1/streams", "query": {}}, "bad_request"),
    ]
    found = outcomes(server, [stream for stream, _ in cases], bearer(server, "waiter", "menu:r"))
    assert found == [[outcome] for _, outcome in cases]


def test_a_guest_gets_sixteen_streams(server):
    invitation = bearer(server, "door", "_delegate:w", "menu:r", "menu:a:guests/{name}/")
    guest = server.http("POST", "/v1/tokens/delegated", {}, invitation).json()["secret"]
    found = outcomes(server, [{"path": FEED + "menu"}] * 17, {"Authorization": f"Bearer {guest}"})
    assert found == [["menu-key"]] * 16 + [["too_many_feeds"]]


def test_a_poll_works_while_the_feeds_are_full_and_a_half_close_frees_them(server):
    till = bearer(server, "till", "menu:r")
    body = json.dumps([{"path": "/v1/changes?namespace=menu&since=now"}] * 2048)
    head = f"POST /v1/streams HTTP/1.1\r\nHost: localhost\r\nAuthorization: {till['Authorization']}\r\n"
    head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"

    def pager():
        return server.http("POST", "/v1/changes", {"namespaces": ["menu"], "follow": False}, till).status

    with socket.create_connection(("127.0.0.1", server.http_port), 30) as client:
        client.sendall((head + body).encode())
        received = b""
        while received.count(b"event: open") < 2048:
            received += client.recv(1 << 20) or pytest.fail(received[-500:].decode())
        assert pager() == 503
        poll = server.http("GET", FEED + "menu", None, till).status
        client.shutdown(socket.SHUT_WR)
        eventually(lambda: pager() == 200, "a free slot")
    assert poll == 200
