# SPDX-License-Identifier: Apache-2.0
"""Limits on what requests cost, alone or together. A till sells while each is tried past its value."""

import http.client
import json
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from harness import eventually, request

from ..access.test_delegation import bearer, create, delegate
from ..records.test_costly_writes import members, patch, put
from ..tooling.node import refusal
from ..tooling.till import MEMORY_KIBIBYTES, PATIENCE_SECONDS

WIDE_KEYS = 127
# Each element takes about a hundred steps.
COSTLY_SCHEMA = {"properties": {"list": {"items": {"allOf": [{"minimum": -n} for n in range(100)]}}}}


@pytest.fixture(scope="module")
def staff(server):
    for name in ("cards", "left", "right"):
        server.namespace(name, "fields")
    for name in ("left", "right"):
        assert server.admin("PUT", f"/v1/schemas/{name}", COSTLY_SCHEMA).status == 204
    server.ctl("index", "create", "left", "name")
    server.wait_for_index("left?order=name")
    for number in range(WIDE_KEYS):
        assert server.put(f"cards/wide/{number}", members(512)).status == 201
    return server.token("staff", "_sql", "cards:w", "left:w", "right:w", "menu:w")


@pytest.fixture(scope="module")
def ask(server, staff):
    def send(path, body=None, method=None, patience=PATIENCE_SECONDS):
        return request(server.http_port, method or ("POST" if body else "GET"), path, body, staff, patience)

    return send


def beside_a_till(server, ask, work):
    with ThreadPoolExecutor(1) as threads:
        result = threads.submit(work)
        while True:
            assert ask("/v1/records/menu/sale", {}, "PUT").status < 300
            if result.done():
                assert server.peak_kibibytes() < MEMORY_KIBIBYTES
                return result.result()


def instructions(copies):
    """Each copy takes 27,000."""
    table = f"WITH a AS NOT MATERIALIZED (SELECT ?1 IN ({','.join('1' * 9000)}) x) "
    return "/v1/sql", {
        "sql": table + " UNION ALL ".join(["SELECT x FROM a"] * copies) + " /* left */",
        "params": [1],
        "seconds": 5,
    }


def validated(*writes):
    """Each write takes over half of the steps."""
    value = {"list": [1] * 12_000}
    listed = [write(str(number), value) | {"namespace": name} for number, (write, name) in enumerate(writes)]
    return "/v1/batch", {"writes": listed}


@pytest.mark.parametrize(
    ("within", "beyond", "status", "cause"),
    [
        (instructions(1), instructions(2), 400, "50000 instructions"),
        (validated((put, "left")), validated((put, "left"), (put, "left")), 413, "2000000 steps"),
        (validated((put, "left")), validated((put, "left"), (put, "right")), 413, "2000000 steps"),
        (validated((patch, "left")), validated((patch, "left"), (patch, "right")), 413, "2000000 steps"),
        (validated((put, "right")), validated((patch, "left"), (put, "right")), 413, "2000000 steps"),
    ],
    ids=["instructions", "validation", "puts in two namespaces", "patches in two namespaces", "a put and a patch"],
)
def test_a_limit_admits_what_is_within_it_and_names_itself(server, ask, within, beyond, status, cause):
    accepted, refused = beside_a_till(server, ask, lambda: (ask(*within), ask(*beyond)))
    assert accepted.status == 200, accepted.body
    assert refused.status == status
    assert cause in refused.json()["detail"]


def test_a_page_of_conflicts_ends_at_its_stored_records(server, ask):
    page = beside_a_till(server, ask, lambda: ask("/v1/conflicts?namespace=cards").json())
    assert page["conflicts"] == []
    assert page["next"].partition(":")[2].startswith("wide/")


def test_costly_batches_that_arrive_together_are_each_applied_once(server, ask):
    def send(number):
        writes = [patch(f"wide/{key}", {}) for key in range(WIDE_KEYS)]
        batch = {"namespace": "cards", "writes": [*writes, put(f"witness/{number}", {}) | {"if_absent": True}]}
        return ask("/v1/batch", batch, patience=120).status

    with ThreadPoolExecutor(16) as threads:
        assert beside_a_till(server, ask, lambda: set(threads.map(send, range(16)))) == {200}
    assert len(server.keys("cards?prefix=witness/")) == 16


def follow(server, stack, headers, path, body=None):
    """Returns the response's head, and leaves the connection open until the stack resets it."""
    client = stack.enter_context(closing(http.client.HTTPConnection("127.0.0.1", server.http_port, timeout=60)))
    client.connect()
    client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    fields = headers | {"Accept": "text/event-stream", "Content-Type": "application/json"}
    client.request("POST" if body else "GET", path, body and json.dumps(body), fields)
    return stack.enter_context(client.getresponse())


def fill_and_leave(server, count, *stream):
    """Returns the refusal of one stream more than `count`, whose place is free once the clients have gone."""
    with ExitStack() as stack:
        assert [follow(server, stack, *stream).status for _ in range(count)] == [200] * count
        refused = follow(server, stack, *stream)
        assert refused.status == 503
        detail = json.load(refused)["detail"]
    with ExitStack() as stack:
        eventually(lambda: follow(server, stack, *stream).status == 200, "a free place")
    return detail


def test_the_feeds_of_a_guest_end_when_it_has_gone(server, ask):
    guest = bearer(delegate(server, create([server], "door", "_delegate:w", "right:w:guests/{name}/")))
    assert "16" in beside_a_till(server, ask, lambda: fill_and_leave(server, 16, guest, "/v1/changes"))


def test_open_queries_share_the_memory_for_their_expressions(server, staff, ask):
    query = {"selector": {"$or": [{"$or": [{"name": {"$regex": "x"}}] * 64}] * 2}}
    assert "256 MiB" in beside_a_till(server, ask, lambda: fill_and_leave(server, 8, staff, "/v1/query/left", query))


def test_large_live_results_share_their_memory(server, staff, ask):
    for number in range(7):
        assert server.put(f"left/large/{number}", {"name": "large", "note": "x" * 60_000}).status == 201

    board = server.token("board", "left:r")

    def page(stack, limit, client=staff):
        return follow(server, stack, client, "/v1/query/left", {"selector": {"name": "large"}, "limit": limit})

    def fill():
        with ExitStack() as stack:
            pages = (page(stack, limit) for limit in range(10, 200))
            refused = next(response for response in pages if response.status != 200)
            # One more subscriber of a result takes no memory.
            shared, other = page(stack, 10), page(stack, 999, board)
            return json.load(refused)["detail"], refused.status, shared.status, other.status

    detail, *statuses = beside_a_till(server, ask, fill)
    assert statuses == [503, 200, 200]
    assert "64 MiB" in detail
    with ExitStack() as stack:
        eventually(lambda: page(stack, 1000).status == 200, "memory for a result")


def test_meshctl_refuses_to_read_a_huge_file(server):
    path = server.sandbox.path / "huge.json"
    with path.open("wb") as file:
        file.truncate((64 << 20) + 1)
    assert "larger than 64.0 MiB" in refusal(server.attempt("namespace", "schema", "menu", path))
