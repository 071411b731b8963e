# SPDX-License-Identifier: Apache-2.0
"""The routes, JSON fields and metrics of a running two-server mesh."""

import json
import re
from collections.abc import Iterable, Iterator
from typing import Any

from harness import Mesh, Sandbox, Server, eventually

# Requests whose responses are sampled.
READS: tuple[str, ...] = tuple(
    """status peers sites servers discovery why/edge why/menu digest namespaces tokens content conflicts root
    certificates enrolments revocations revocations/edge indexes statements export/menu records/menu
    whoami rights pairings erasures scopes/menu records/menu?limit=1 records/menu/soup?siblings=all
    incidents leases fleet-changes tls-certificates changes?namespace=menu&follow=false""".split()
)
WITH_BODY: tuple[tuple[str, str, object], ...] = (
    ("PUT", "records/menu/tea", {"cents": 200}),
    ("DELETE", "records/menu/tea", None),
    ("POST", "batch", {"namespace": "menu", "writes": [{"op": "put", "key": "cake", "value": 1}]}),
    ("POST", "query/menu", {}),
    ("POST", "sql", {"sql": "SELECT cents FROM menu"}),
    # During an upgrade, the installer of another version sends this.
    ("POST", "upgrade", {}),
)


def fields(value: Any, prefix: str = "") -> Iterator[str]:
    """The path and type of every leaf of a JSON value."""
    if isinstance(value, dict):
        for name, member in value.items():
            yield from fields(member, f"{prefix}.{name}")
    elif isinstance(value, list):
        yield f"{prefix} array"
        for item in value:
            yield from fields(item, f"{prefix}[]")
    elif value is not None:
        yield f"{prefix} {({bool: 'boolean', str: 'string'}).get(type(value), 'number')}"


def properties(schema: dict[str, Any], prefix: str) -> Iterator[str]:
    for name, member in schema.get("properties", {}).items():
        if not member.get("description", "").startswith("Deprecated"):
            yield f"{prefix}.{name}"
            yield from properties(member, f"{prefix}.{name}")
    for inner in [schema.get("items"), *schema.get("oneOf", []), *schema.get("anyOf", [])]:
        if isinstance(inner, dict):
            yield from properties(inner, prefix)


def described(server: Server) -> Iterator[str]:
    """What the OpenAPI document declares."""
    response = server.admin("GET", "/v1/openapi.json")
    for path, operations in response.json()["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {re.sub('{[a-z]+}', '*', path)}"
            yield f"route {route}"
            for parameter in operation.get("parameters", []):
                if parameter["in"] != "path":
                    yield f"parameter {route} {parameter['name']}"
    for name, schema in response.json()["components"]["schemas"].items():
        yield from properties(schema, f"schema {name}")


def sampled(server: Server) -> Iterator[str]:
    for method, path, body in [*WITH_BODY, *(("GET", path, None) for path in READS)]:
        response = server.admin(method, f"/v1/{path}", body)
        # One object a line, also in NDJSON and server-sent events.
        for line in re.findall(rb"\{.*", response.body) if response.status < 300 else []:
            yield from (f"json {method} /v1/{path} {field}" for field in fields(json.loads(line)))
    yield from (f"json problem {field}" for field in fields(server.admin("GET", "/v1/records/menu/none").json()))
    yield from metric_lines(server.admin("GET", "/metrics").body.decode())


def metric_lines(metrics: str) -> Iterator[str]:
    """The type of each metric, and each series that has labels, except those of transient issues."""
    yield from (f"metric {name}" for name in re.findall(r"^# TYPE (.+)", metrics, re.MULTILINE))
    series = re.findall(r"^(?!mesh_site_issues)(\w+\{(?!version=).*\})", metrics, re.MULTILINE)
    yield from (f"metric {name}" for name in series)


def is_served(server: Server, route: str) -> bool:
    """Send the request with made-up names. Any error but the router's own shows that the route exists."""
    _, method, template = route.split()
    path = template.replace("*", "x")
    response = server.admin(method, path + ("?follow=false" if path == "/v1/changes" else ""))
    return response.status != 405 and not (response.status == 404 and path.encode() in response.body)


class Probe:
    """A centre with one of everything, linked to an edge server."""

    def __init__(self, sandbox: Sandbox) -> None:
        mesh = Mesh(sandbox)
        self.centre, self.edge = mesh.join("centre"), mesh.join("edge", "shop")
        ctl, keys = self.centre.ctl, f"--keys={mesh.keys}"
        # A peer has the fields of a repair only if anti-entropy, and not broadcast, has brought it something.
        self.centre.start()
        ctl("namespace", "create", "menu", "--audience=all", "--writers=any", "--merge=register", keys)
        self.centre.stop()
        self.edge.start()
        self.centre.start("--mesh-seeds", self.edge.address)
        eventually(lambda: self.edge.http("GET", "/v1/records/menu").status == 200, "the repair")
        ctl("token", "create", "--allow=menu:r", "--out=token")
        ctl("index", "create", "menu", "cents:number")
        (sandbox.path / "web").mkdir()
        (sandbox.path / "web/index.html").write_text("hello")
        ctl("content", "publish", "web", "web", keys)
        eventually(lambda: self.edge.http("PUT", "/v1/records/menu/soup", {"cents": 450}).status < 300, "the policy")
        eventually(lambda: self.centre.http("GET", "/v1/records/menu/soup").status == 200, "the record")
        eventually(lambda: self.edge.http("GET", "/content/web/").status == 200, "the content")

    def sample(self) -> set[str]:
        # Which counters are non-zero depends on timing; the metrics list them all.
        return {line for line in sampled(self.centre) if ".counters." not in line}

    def routes(self, released: Iterable[str] = ()) -> set[str]:
        """Call this last: it sends every request, including the one to leave the mesh."""
        self.edge.stop()
        lines = set(described(self.centre))
        routes = {line for line in (*lines, *released) if line.startswith("route ")}
        ordered = sorted(routes, key=lambda route: ("/v1/leave" in route, route))
        return (lines - routes) | {route for route in ordered if is_served(self.centre, route)}
