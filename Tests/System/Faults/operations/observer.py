# SPDX-License-Identifier: Apache-2.0
"""Collects what the checker judges: the responses of the online servers, and the bytes on every disk."""

import json
import uuid
from collections.abc import Callable, Collection
from typing import Any
from urllib.parse import quote

from harness import Server

from .checker import Observation, Report, View, Violation
from .fleet import FIELD, INCOMPLETE, Failure, Fleet, describe, records_path, stored_key, stored_value
from .language import INDEXED_NAMESPACES, NAMESPACES, TILL_NAMESPACE
from .model import Disk, Scope

# A server may accept a probe until it learns of the drop or the removal, so listings leave probes out.
PROBE_PREFIX = "probe-"


def observe_progress(fleet: Fleet) -> dict[Disk, View]:
    """Read the digests and the erasure reports, which are cheap to poll. Raise Failure if a server does not respond."""
    views = {disk: View() for disk in fleet.model.online}
    for disk, view in views.items():
        with fleet.reach(disk.name) as server:
            view.digests = {digest["scope"]: digest["root"] for digest in fetch(server, "/v1/digest")["digests"]}
            # The mesh secret is left out, because each server may take a minute to apply it and pass it on.
            view.digests["the root document"] = str(fetch(server, "/v1/root")["version"])
            if disk.central and fleet.erasures:
                known = {erasure["id"] for erasure in fetch(server, "/v1/erasures")["erasures"]}
                view.reports = {key: report(server, one) for key, one in fleet.erasures.items() if one in known}
    return views


def observe(fleet: Fleet, views: dict[Disk, View]) -> Observation:
    """Complete the views of `observe_progress`, and search every disk. Raise Failure if a server does not respond."""
    model = fleet.model
    for disk, view in views.items():
        with fleet.reach(disk.name) as server:
            add_client_responses(view, fleet, disk, server)
    nodes = {disk: fleet.nodes[name] for name, disk in model.servers.items()} | fleet.former
    # The reports precede the search, so that a confirmation cannot be newer than the bytes that refute it.
    for disk, view in views.items():
        view.operator_reports = {key: operator_report(nodes[disk].active, fleet.erasures[key]) for key in view.reports}
    rows = {disk: residue(node.search_rows, model.erased) for disk, node in nodes.items()}
    anywhere = {disk: residue(node.search_files, model.erased) | rows[disk] for disk, node in nodes.items()}
    return Observation(views, anywhere, rows)


def add_client_responses(view: View, fleet: Fleet, disk: Disk, server: Server) -> None:
    for scope in fleet.model.scopes(disk):
        view.listings[scope] = listing(server, scope, "limit=1000")
        if scope.namespace in INDEXED_NAMESPACES:
            # The query also copies the values into the index file, which an erasure must then clear.
            view.queries[scope] = listing(server, scope, f"limit=1000&order={FIELD}")
    for namespace in NAMESPACES:
        if fleet.model.must_refuse_writes(disk, namespace):
            view.writes[namespace] = server.http(
                "PUT", f"/v1/records/{namespace}/{PROBE_PREFIX}{uuid.uuid4()}", {}
            ).status
    for name, secret in fleet.secrets.items():
        headers = {"Authorization": f"Bearer {secret}"}
        view.tokens[name] = server.http("GET", f"/v1/records/{TILL_NAMESPACE}?limit=1", None, headers).status


def fetch(server: Server, path: str) -> Any:
    response = server.admin("GET", path)
    if response.status != 200:
        raise Failure(Violation("unavailable", f"GET {path} at {server.name}: {describe(response)}"))
    return response.json()


def listing(server: Server, scope: Scope, options: str) -> list[str] | int:
    keys, query = [], options
    while (response := server.http("GET", records_path(scope, query=query))).status == 200:
        page = response.json()
        for record in page["records"]:
            key, value = record["key"].removeprefix("key-").removesuffix("-end"), record.get("value")
            if not key.startswith(PROBE_PREFIX):
                keys.append(key if value == {FIELD: stored_value(key)} else f"{key} with the value {value!r}")
        if not page.get("next"):
            return keys
        query = f"{options}&after={quote(page['next'])}"
    return response.status


def report(server: Server, erasure: str) -> Report:
    view = fetch(server, f"/v1/erasures/{erasure}")
    return Report([(one["name"], one["state"]) for one in view["servers"]], view["confirmed"] == view["holders"])


def operator_report(server: Server, erasure: str) -> Report:
    result = server.ctl("erasures", erasure, "--output=json", check=False)
    if result.returncode not in (0, INCOMPLETE):
        raise Failure(Violation("unavailable", f"meshctl erasures at {server.name}: {result.stderr}"))
    view = json.loads(result.stdout)
    claims_completion = result.returncode == 0 or view["confirmed"] == view["holders"]
    return Report([(one["name"], one["state"]) for one in view["servers"]], claims_completion)


def residue(search: Callable[[Collection[bytes]], set[bytes]], keys: list[str]) -> set[str]:
    needles = {text.encode(): key for key in keys for text in (stored_key(key), stored_value(key))}
    return {needles[needle] for needle in search(needles)} if keys else set()
