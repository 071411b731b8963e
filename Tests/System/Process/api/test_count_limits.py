# SPDX-License-Identifier: Apache-2.0
"""Limits on how much a server holds or returns. A till sells while each is tried past its value."""

import http.client
import json
import select
import socket
import uuid
from contextlib import ExitStack

import pytest
from harness import eventually, request

from ..access.test_delegation import bearer, create, delegate
from ..changes.test_streams import outcomes
from ..tooling.till import PATIENCE_SECONDS
from .test_shared_limits import follow

pytestmark = pytest.mark.usefixtures("till")

FEED = "/v1/changes?namespace=quiet&since=now"
ITEMS = 101


@pytest.fixture(scope="module")
def ask(server):
    def send(path, body=None, method=None, headers=None):
        verb = method or ("GET" if body is None else "POST")
        return request(server.data / "admin.sock", verb, path, body, headers, PATIENCE_SECONDS)

    return send


@pytest.fixture(scope="module")
def store(server, ask):
    def write(namespace, values):
        writes = [{"op": "put", "key": key, "value": value} for key, value in values.items()]
        response = ask("/v1/batch", {"namespace": namespace, "writes": writes})
        assert response.status == 200, response.body

    for name in ("quiet", "items", "sets", "large", "long"):
        server.namespace(name)
    write("items", {str(n): {"n": n} for n in range(ITEMS)})
    write("sets", {"all": {"parts": [{"n": n} for n in range(51)]}})
    for number in range(17):
        write("large", {str(number): {"n": number, "note": "x" * 63_000}})
    for name, field in (("items", "n"), ("sets", "parts[].n"), ("large", "n")):
        server.ctl("index", "create", name, field)
        server.wait_for_index(f"{name}?total=true")
    return write


def assert_refused(response, status, cause):
    assert response.status == status, response.body[:300]
    assert cause in response.json()["detail"]


def conditions(count):
    groups = [[{"n": n} for n in range(start, min(start + 64, count))] for start in range(0, count, 64)]
    return {"selector": {"$or": [{"$or": group} for group in groups]}}


def listed_values(count):
    lists = [{"n": {"$in": list(range(start, min(start + 200, count)))}} for start in range(0, count, 200)]
    return {"selector": {"$or": [{"$or": lists[:64]}, {"$or": lists[64:]}]}}


def progress(count):
    scopes = {f"gone{n}@all": {} for n in range(count)}
    return {"namespaces": ["quiet"], "follow": False, "progress": {"scopes": scopes}}


def padded(size):
    return json.dumps(progress(0)).encode().ljust(size)


def expressions(count):
    patterns = [{"n": {"$regex": f"x{n}"}} for n in range(count)]
    return {"selector": {"$or": [{"$or": patterns[start : start + 64]} for start in range(0, count, 64)]}}


@pytest.mark.parametrize(
    ("path", "body", "limit", "status"),
    [
        ("/v1/query/items", conditions, 1024, 400),
        ("/v1/query/items", listed_values, 16_384, 400),
        ("/v1/query/items", lambda n: {"page": f"p{n}"}, 100_000, 400),
        ("/v1/query/items", lambda n: {"scan": True, "selector": {f"f{i}": 1 for i in range(n)}}, 32, 400),
        pytest.param("/v1/changes", progress, 200_000, 413, marks=pytest.mark.soak),
        ("/v1/changes", padded, 30 << 20, 413),
        ("/v1/streams", lambda n: [{"path": FEED + "&follow=false"}] * n, 2048, 400),
        ("/v1/erasure-previews", lambda n: {"namespace": "quiet", "prefix": "k" * n}, 512, 400),
        ("/v1/erasure-previews", lambda n: {"namespace": "quiet", "keys": list(map(str, range(n)))}, 1000, 413),
    ],
    ids=[
        "conditions",
        "values",
        "depth of a page",
        "fields of a scan",
        "scopes of progress",
        "bytes of progress",
        "streams",
        "prefix of an erasure",
        "keys of an erasure",
    ],
)
@pytest.mark.usefixtures("store")
def test_a_limit_admits_its_value_and_names_itself(ask, path, body, limit, status):
    accepted = ask(path, body(limit))
    assert accepted.status == 200, accepted.body[:300]
    assert_refused(ask(path, body(limit + 1)), status, str(limit))


@pytest.mark.usefixtures("store")
def test_128_small_expressions_fill_the_memory_of_a_query(ask):
    assert ask("/v1/query/items", expressions(128)).status == 200
    assert_refused(ask("/v1/query/items", expressions(129)), 400, "16 MiB")


@pytest.mark.usefixtures("store")
def test_two_clients_can_take_all_the_memory_of_open_queries(server):
    first, second, third = (server.token(f"board{n}", "items:r") for n in range(3))
    query = ("/v1/query/items", expressions(128))
    with ExitStack() as stack:
        assert {follow(server, stack, client, *query).status for client in (first, second) * 8} == {200}
        refused = follow(server, stack, third, *query)
        assert refused.status == 503
        assert "256 MiB" in json.load(refused)["detail"]
    with ExitStack() as stack:
        eventually(lambda: follow(server, stack, third, *query).status == 200, "memory for a query")


def test_a_root_document_has_a_limit_of_its_own(ask):
    # Eight bytes hold the lengths.
    limit = (16 << 20) + (48 << 10) + 8
    assert ask("/v1/root", bytes(limit), "PUT").json()["code"] == "root_refused"
    assert_refused(ask("/v1/root", bytes(limit + 1), "PUT"), 413, str(limit))


def test_a_file_is_limited_in_its_key_and_its_size(server, ask):
    server.namespace("photos")
    assert ask("/v1/files/photos/" + "k" * 447, b"x", "PUT").status == 201
    assert_refused(ask("/v1/files/photos/" + "k" * 448, b"x", "PUT"), 400, "447")
    assert_refused(ask("/v1/files/photos/huge", bytes((64 << 20) + 1), "PUT"), 413, str(64 << 20))


def test_a_site_has_32_services_with_16_instances(ask):
    def claim(name, instance):
        return ask(f"/v1/leases/s{name}", {"instance": f"i{instance}"})

    assert {claim(0, instance).status for instance in range(16)} == {200}
    assert_refused(claim(0, 16), 413, "16 instances")
    assert {claim(name, 0).status for name in range(32)} == {200}
    assert_refused(claim(32, 0), 413, "32 leases")


def test_a_server_has_10000_series(server, ask):
    server.namespace("receipts", "log", "site", "site")

    def start(names):
        key = str(uuid.uuid4())
        writes = [{"op": "put", "key": f"{key}/{name}", "value": 1, "series": f"s{name}"} for name in names]
        return ask("/v1/batch", {"namespace": "receipts", "writes": writes}, headers={"Idempotency-Key": key})

    for first in range(0, 10_000, 500):
        response = start(range(first, first + 500))
        assert response.status == 200, response.body
    assert_refused(start([10_000]), 413, "10000")
    assert start([1]).status == 200


@pytest.mark.usefixtures("store")
def test_facets_and_joins_are_cut(server, ask):
    (facet,) = ask("/v1/query/items", {"facets": ["n"]}).json()["facets"]
    assert len(facet["counts"]) == 100
    (record,) = ask("/v1/query/sets", {"join": {"namespace": "items", "key": "{parts[].n}"}}).json()["records"]
    assert len(record["joined"]) == 50


@pytest.mark.usefixtures("store")
def test_a_live_result_holds_one_mebibyte(server):
    with ExitStack() as stack:
        within, beyond = (follow(server, stack, {}, "/v1/query/large", {"limit": limit}) for limit in (16, 17))
        assert (within.status, beyond.status) == (200, 413)
        assert str(1 << 20) in json.load(beyond)["detail"]


def test_the_oldest_of_17_unfinished_scans_must_start_again(ask, store):
    for number in range(150):
        store("long", {str(number): {"n": number, "note": "x" * 60_000}})
    scan = "/v1/records/long?order=n&limit=1&scan="
    tokens = [ask(scan + "true").json()["scan"]["resume"] for _ in range(17)]
    assert_refused(ask(scan + tokens[0]), 412, "start again")
    assert ask(scan + tokens[1]).status == 200


@pytest.mark.usefixtures("store")
def test_a_guest_has_16_streams_in_a_request(server):
    guest = bearer(delegate(server, create([server], "door", "_delegate:w", "sets:r", "quiet:a:guests/{name}/")))
    found = outcomes(server, [{"path": "/v1/changes?namespace=sets&follow=false"}] * 17, guest)
    assert found == [["all"]] * 16 + [["too_many_feeds"]]


@pytest.mark.usefixtures("store")
def test_two_clients_can_open_all_4096_feeds(server):
    first, second, third = (server.token(f"screen{n}", "quiet:r") for n in range(3))
    with ExitStack() as stack:
        for client, refused in ((first, first), (second, third)):
            streams, opened = (follow(server, stack, client, "/v1/streams", [{"path": FEED}] * 2048), 0)
            while opened < 2048:
                line = streams.readline()
                assert line and b'"error"' not in line, line
                opened += line == b"event: open\n"
            response = follow(server, stack, refused, FEED)
            assert (response.status, json.load(response)["code"]) == (503, "too_many_feeds")
    with ExitStack() as stack:
        eventually(lambda: follow(server, stack, third, FEED).status == 200, "a free feed")


@pytest.mark.usefixtures("store")
def test_one_client_may_send_half_of_the_bodies_in_progress(server):
    greedy, other = (server.token(name, "quiet:r") for name in ("greedy", "other"))
    head = f"POST /v1/changes HTTP/1.1\r\nHost: localhost\r\nAuthorization: {greedy['Authorization']}\r\n"
    head += f"Content-Length: {(16 << 20) + 2}\r\n\r\n"

    def send(client):
        return request(server.http_port, "POST", "/v1/changes", padded(17 << 20), client, PATIENCE_SECONDS).status

    with ExitStack() as stack:
        address = ("127.0.0.1", server.http_port)
        unfinished = [stack.enter_context(socket.create_connection(address, PATIENCE_SECONDS)) for _ in range(2)]
        for extra, connection in enumerate(unfinished):
            connection.sendall(head.encode() + padded((16 << 20) + extra))
        (answered,) = select.select(unfinished, [], [], PATIENCE_SECONDS)[0]
        refused = stack.enter_context(http.client.HTTPResponse(answered))
        refused.begin()
        assert (refused.status, "Retry-After" in refused.headers) == (503, True)
        assert "bodies" in json.load(refused)["detail"]
        assert send(other) == 200
    eventually(lambda: send(greedy) == 200, "room for a body")


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_a_site_has_4096_tokens(ask):
    for number in range(4097):
        response = ask("/v1/tokens", {"name": f"t{number}", "allow": ["menu:r"]})
        if response.status >= 300:
            break
    assert_refused(response, 413, "4096 tokens")
