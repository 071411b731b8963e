# SPDX-License-Identifier: Apache-2.0
"""Checks each client against the server's OpenAPI description. See "The contract" in README.md."""

import json
import re
from contextlib import ExitStack
from http import HTTPStatus
from pathlib import Path
from urllib.parse import parse_qsl

import pytest
from harness import Mesh, Sandbox, eventually

from .contract import CALLS, PATHS, PREPARED_BY, WITHOUT_CALL, is_excused
from .description import complete, example, headers_of, inlined, json_schema, options_of
from .driver import ALLOW_PAGES, BROWSERS, Driver
from .shop import NAMESPACES, url, write
from .tap import Message, Tap
from .test_clients import NAMES

# One request of a scan reads at most 10,000 records.
SCANNED = 10_100
SCAN = {"selector": {"n": {"$lt": 0}}, "scan": True}
REFUSAL = json.dumps({"code": "bad_key", "title": "Refused", "status": 400, "detail": "by the test"}).encode()
APPLIED, STALE = HTTPStatus.OK, HTTPStatus.PRECONDITION_FAILED
IN_BROWSERS = [pytest.param(name, marks=[pytest.mark.release, pytest.mark.root]) for name in BROWSERS]


@pytest.fixture(scope="module")
def server():
    with Sandbox() as sandbox:
        mesh = Mesh(sandbox)
        server = mesh.join("centre")
        server.start("--store-volatile", ALLOW_PAGES)
        for name, merge in (NAMESPACES | {"tabs": "fields", "many": "register"}).items():
            mesh.namespace(server, name, merge, audience="site")
        server.ctl("index", "create", "items", "cents:number")
        server.admin("PUT", "/v1/statements/prices", {"sql": "SELECT cents FROM items"})
        grants = "--allow=*:w", "--allow=_sql:r", "--allow=_statements:r", "--allow=_delegate:w"
        server.ctl("token", "create", *grants, "--out=token")
        (sandbox.path / "photo").write_bytes(b"a photo")
        eventually(lambda: server.http("GET", "/v1/records/items?cents=lt.0").status == HTTPStatus.OK, "the index")
        yield server


@pytest.fixture(scope="module")
def operations(server):
    document = server.http("GET", "/v1/openapi.json").json()
    # OpenAPI cannot name the schema of a line of NDJSON.
    feed = document["paths"]["/v1/changes"]["get"]["responses"]["200"]
    feed["content"]["application/json"] = {"schema": {"$ref": "Record"}}
    return {
        f"{method.upper()} {path}": inlined(operation, document["components"]["schemas"])
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
        if re.match(PATHS, path)
    }


@pytest.fixture(scope="module")
def matches(server):
    """Fill a namespace without an index, and return the keys that SCAN matches."""
    writes = [write("put", f"many/{n:05}", value={"n": n % 1005 - 1}) for n in range(SCANNED)]
    for start in range(0, SCANNED, 1000):
        assert server.http("POST", "/v1/batch", {"writes": writes[start : start + 1000]}).status == APPLIED
    return [one["key"] for one in writes if one["value"]["n"] < 0]


class Client(ExitStack):
    """A driver that reaches the server through a tap."""

    def __init__(self, name, server, *spares):
        super().__init__()
        self.name = name
        self.library = "javascript" if name in BROWSERS else name
        self.folder = server.sandbox.path
        self.tap = self.enter_context(Tap(server))
        self.driver = Driver(name)
        self.callback(self.driver.kill)
        token = (self.folder / "token").read_text().strip()
        self.driver.call("open", servers=[self.tap.url, *spares], token=token, patience_ms=30_000, timeout_ms=30_000)

    def attempt(self, call, options=None, **arguments):
        arguments = CALLS[call][1] | arguments
        if "path" in arguments:
            arguments["path"] = str(self.folder / arguments["path"])
        return self.driver.attempt("call", call=call, options=options or {}, **arguments)

    def call(self, call, options=None, **arguments):
        reply = self.attempt(call, options, **arguments)
        assert "ok" in reply, f"{call} {options} {arguments}: {reply}"
        return reply["ok"]

    def sent(self, call, options=None, **arguments):
        """Return the headers, parameters and members that a call sends. The server does not get them."""
        found = {}

        def refuse(request):
            found.update(request.headers | dict(parse_qsl(request.line.partition("?")[2])))
            if request.line.startswith("POST"):
                found.update(json.loads(request.body))
            return Message(HTTPStatus.BAD_REQUEST, {"content-type": "application/problem+json"}, REFUSAL)

        self.tap.respond = refuse
        self.attempt(call, options, **arguments)
        return found


@pytest.fixture(scope="module", params=[*NAMES, *IN_BROWSERS])
def shared_client(request, server):
    with Client(request.param, server) as client:
        yield client


@pytest.fixture
def client(shared_client):
    yield shared_client
    shared_client.tap.respond = shared_client.tap.forward


def unavailable():
    return Message(HTTPStatus.SERVICE_UNAVAILABLE, {}, b"")


def keys_of(result):
    return [record["key"] for record in result["records"]]


def lost(expected, actual, path=""):
    """Return the paths of the members that `actual` lacks or has changed. It may have others."""
    if path == ".warnings" and isinstance(actual, str):
        actual = {"message": actual}
    if isinstance(expected, dict) and isinstance(actual, dict):
        members = {name.lower().replace("_", ""): value for name, value in actual.items()}
        pairs = [(value, members.get(name.replace("_", "")), f"{path}.{name}") for name, value in expected.items()]
        return [one for pair in pairs for one in lost(*pair)]
    if isinstance(expected, list) and isinstance(actual, list) and actual:
        return [one for item in expected for one in min((lost(item, other, path) for other in actual), key=len)]
    # An ETag may have quotes, and a URL has only text.
    is_same = expected == actual or (isinstance(actual, str) and actual.strip('"') in (expected, json.dumps(expected)))
    return [] if is_same else [path.lstrip(".")]


def test_every_operation_has_a_call_or_a_reason(operations):
    others = operations.keys() - {operation for operation, _ in CALLS.values()}
    assert [one for one in others if not is_excused(one, WITHOUT_CALL)] == []


@pytest.mark.parametrize("call", CALLS)
def test_every_option_reaches_the_server(client, operations, call):
    operation, arguments = CALLS[call]
    dropped = [
        name
        for name, option, value, on_wire in options_of(operations[operation])
        if name not in arguments and not is_excused(f"{client.library} {call} option {name}")
        if lost(on_wire, client.sent(call, {option: value}).get(name.lower()))
    ]
    assert dropped == []


def test_every_member_of_a_batch_reaches_the_server(client, operations):
    for variant in json_schema(operations["POST /v1/batch"]["requestBody"])["properties"]["writes"]["items"]["oneOf"]:
        one = example("write", variant)
        dropped = lost([one], client.sent("batch", writes=[one]).get("writes"))
        assert [name for name in dropped if not is_excused(f"{client.library} batch option writes.{name}")] == []


def dropped_members(client, call, operation):
    expected = {}

    def is_omitted(path):
        return is_excused(f"{client.library} {call} member {path}")

    def amend(request):
        response = client.tap.forward(request)
        if described := operation["responses"].get(str(response.line)):
            if schema := json_schema(described):
                expected[""] = json.loads(response.body)
                complete(expected[""], schema, is_omitted)
                response.body = json.dumps(expected[""]).encode() + b"\n"
            for header, text, members in headers_of(described):
                response.headers[header.lower()] = text
                expected[header] = members
        return response

    client.tap.respond = amend
    reply = client.attempt(call)
    if "ok" not in reply:
        return [f"{call}: {reply}"]
    if len(expected) < 2:
        return [f"{call}: the result is not described"]
    paths = {header or path for header, members in expected.items() for path in lost(members, reply["ok"])}
    return [f"{call} {path}" for path in sorted(paths) if not is_omitted(path)]


@pytest.mark.parametrize("call", CALLS)
def test_every_member_reaches_the_caller(client, operations, call):
    operation, _ = CALLS[call]
    if call in PREPARED_BY:
        client.call(PREPARED_BY[call])
    assert dropped_members(client, call, operations[operation]) == []


# A key that a client returns must work too, whatever it needs to escape.
CART = {"namespace": "carts", "key": "a b+%?#é/increment"}


def etag_of_cart(record):
    assert record["key"] == CART["key"]
    return record["etag"]


ETAG_SOURCES = {
    "put_file": lambda _, written: written["etags"][0],
    "get": lambda client, _: client.call("get", **CART)["etag"],
    "get_file": lambda client, _: client.call("get_file", **CART)["etag"],
    "list": lambda client, _: etag_of_cart(client.call("list", namespace="carts")["records"][0]),
    "query": lambda client, _: etag_of_cart(client.call("query", {"scan": True}, namespace="carts")["records"][0]),
    "changes": lambda client, _: etag_of_cart(client.call("changes", namespace="carts")),
}


@pytest.fixture(scope="module")
def distinct_etag_sources(shared_client):
    """One source stands for all that return the same text."""
    written = shared_client.call("put_file", **CART)
    return list({source(shared_client, written): name for name, source in reversed(ETAG_SOURCES.items())}.values())


@pytest.mark.parametrize("call", ["put", "delete", "batch", "put_file", "delete_file"])
def test_every_etag_works_in_every_condition(client, distinct_etag_sources, call):
    def attempt(etag):
        if call == "batch":
            return client.attempt(call, writes=[{"op": "put", **CART, "value": 1, "if_match": etag}])
        return client.attempt(call, {"if_match": etag}, **CART)

    for source in distinct_etag_sources:
        etag = ETAG_SOURCES[source](client, client.call("put_file", **CART))
        assert "ok" in attempt(etag), f"{etag} from {source}"
    assert attempt(etag).get("code") == "precondition_failed"


@pytest.mark.parametrize(
    ("condition", "outcomes"),
    [
        pytest.param("", [STALE, APPLIED], id="empty"),
        pytest.param('"', [STALE, APPLIED], id="a lone quote"),
        pytest.param("W/{etag}", [STALE, APPLIED], id="weak"),
        pytest.param("{etag}", [APPLIED, STALE], id="as in the header"),
    ],
)
def test_the_server_takes_the_etag_header_in_a_batch(server, condition, outcomes):
    """A second deletion, with the header's own text, shows whether the first had an effect."""
    etag = server.http("PUT", "/v1/records/photos/quoted", {}).headers["ETag"]
    deletions = [write("delete", "photos/quoted", if_match=one) for one in (condition.format(etag=etag), etag)]
    assert [server.http("POST", "/v1/batch", {"writes": [one]}).status for one in deletions] == outcomes


def put_orders(client, prefix, count):
    keys = [f"{prefix}{n}" for n in range(count)]
    for key in keys:
        client.call("put", namespace="orders", key=key)
    return keys


def test_a_read_has_the_receipt_numbers_of_its_write(client):
    order = {"namespace": "orders", "key": f"{client.name}/numbered"}
    numbers = client.call("put", {"series": "till"}, **order)["numbers"]
    assert client.call("get", **order)["numbers"] == numbers


def test_the_cursor_of_a_list_or_a_change_continues_the_feed(client):
    prefix = f"{client.name}/cursor/"
    put_orders(client, prefix, 1)
    cursor = client.call("list", {"prefix": prefix}, namespace="orders")["cursor"]
    for key in (f"{prefix}after-list", f"{prefix}after-change"):
        client.call("put", namespace="orders", key=key)
        change = client.call("changes", {"since": cursor}, namespace="orders")
        assert change["key"] == key
        cursor = change["cursor"]


def test_a_key_continues_a_list(client):
    prefix = f"{client.name}/after/"
    first, *rest = put_orders(client, prefix, 3)
    assert keys_of(client.call("list", {"prefix": prefix, "after": first}, namespace="orders")) == rest


def test_a_page_token_continues_a_query(client):
    put_orders(client, f"{client.name}/page/", 3)
    first = client.call("query", {"scan": True, "limit": 1}, namespace="orders")
    second = client.call("query", {"scan": True, "limit": 1, "page": first["page"]}, namespace="orders")
    assert keys_of(first) + keys_of(second) == keys_of(client.call("list", namespace="orders"))[:2]


def test_a_scan_runs_to_its_end_although_the_server_forgets_it(client, matches):
    statuses = []

    def spoil_first_token(request):
        response = client.tap.forward(request)
        if not statuses:
            response.body = re.sub(rb'(?<="resume":")\w+', b"0" * 32, response.body)
        statuses.append(response.line)
        return response

    client.tap.respond = spoil_first_token
    assert keys_of(client.call("query", SCAN, namespace="many")) == matches
    assert statuses[:2] == [HTTPStatus.OK, STALE]


def test_a_swift_list_takes_its_cursor_and_all_pages_from_one_attempt(server, matches):
    targets = []

    def fail_second_page(request):
        targets.append(request.line)
        return unavailable() if len(targets) == 2 else client.tap.forward(request)

    with Client("swift", server) as client:
        client.tap.respond = fail_second_page
        keys = client.driver.call("list", namespace="many", after=f"{SCANNED - 601:05}", values=False)
    assert keys == [f"{n:05}" for n in range(SCANNED - 600, SCANNED)]
    assert targets[:2] == targets[2:]


@pytest.mark.parametrize("name", ["javascript", "python"])
def test_a_list_from_two_servers_has_no_cursor(server, matches, name):
    with Tap(server) as spare, Client(name, server, spare.url) as client:
        client.tap.respond = lambda one: unavailable() if "after=" in one.line else client.tap.forward(one)
        result = client.call("list", {"values": False}, namespace="many")
    assert (len(result["records"]), result.get("cursor")) == (SCANNED, None)


def test_the_options_and_live_scans_of_javascript(server, matches):
    script = Path(__file__).with_name("javascript") / "contract.js"
    server.sandbox.run("/usr/bin/env", "node", script, url(server), json.dumps(SCAN), json.dumps(matches))
