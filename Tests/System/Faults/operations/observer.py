# SPDX-License-Identifier: Apache-2.0
"""Collects what the checker judges: the responses of the online servers, and the bytes on every disk."""

import json
import uuid
from collections.abc import Callable, Collection, Mapping
from typing import Any
from urllib.parse import quote

from chaos.receipts import Number, numbers
from harness import Server

from .checker import Observation, Report, View, Violation
from .fleet import INCOMPLETE, Failure, Fleet, describe
from .language import INDEXED_NAMESPACES, NAMESPACES, TILL_NAMESPACE
from .model import Disk, Scope
from .values import FIELD, FILE_TYPE, HOLD_NAMESPACE, records_path, stored_file, stored_key, stored_value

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
        view.listings[scope] = listing(server, scope, "limit=1000", fleet.receipts)
        if scope.namespace in INDEXED_NAMESPACES:
            # The query also copies the values into the index file, which an erasure must then clear.
            view.queries[scope] = listing(server, scope, f"limit=1000&order={FIELD}", {})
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


def listing(server: Server, scope: Scope, options: str, receipts: Mapping[str, tuple[Number, ...]]) -> list[str] | int:
    keys, query = [], options
    while (response := server.http("GET", records_path(scope, query=query))).status == 200:
        page = response.json()
        for record in page["records"]:
            key = record["key"].removeprefix("key-").removesuffix("-end")
            if key in receipts and (not receipts[key] or numbers(record) != receipts[key]):
                keys.append(f"{key} with the numbers {numbers(record)} instead of {receipts[key]}")
            elif not key.startswith(PROBE_PREFIX):
                keys.append(key + wrong_value(server, scope, key, record))
        if not page.get("next"):
            return keys
        query = f"{options}&after={quote(page['next'])}"
    return response.status


def wrong_value(server: Server, scope: Scope, key: str, record: Mapping[str, Any]) -> str:
    """Return "" if the record or the file has the content that was written."""
    if record.get("content_type") != FILE_TYPE:
        return "" if record.get("value") == {FIELD: stored_value(key)} else f" with the value {record.get('value')!r}"
    response = server.http("GET", records_path(scope, key, route="files"))
    return "" if response.body == stored_file(key) else f" with the content {describe(response)[:300]}"


def remaining_holds(fleet: Fleet) -> list[Violation]:
    violations = []
    for disk in fleet.model.online:
        with fleet.reach(disk.name) as server:
            for site in {scope.site for scope in fleet.model.scopes(disk) if scope.site}:
                if holds := listing(server, Scope(HOLD_NAMESPACE, site), "limit=1000", {}):
                    violations.append(Violation("unexpired", f"{disk.name} lists for the holds of {site}: {holds}"))
    return violations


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
