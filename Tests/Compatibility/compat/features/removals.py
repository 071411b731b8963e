# SPDX-License-Identifier: Apache-2.0
"""Expired entries, a collected tombstone and an erasure, and a server that has missed them all."""

import sqlite3
from contextlib import closing
from typing import Any

from harness import Server, eventually, find_bytes

from ..fixture import converge, write
from .recording import Recording, stop

NAMESPACES: dict[str, str] = {"orders": "log", "prices": "register", "members": "register"}


def stored_keys(server: Server) -> set[str]:
    """The keys of all rows, including tombstones and hidden versions."""
    with closing(sqlite3.connect(f"file:{server.data}/mesh.sqlite?mode=ro", uri=True)) as database:
        return {key for (key,) in database.execute("SELECT key FROM record")}


def record(mesh: Recording) -> None:
    centre, shop, absent = mesh.join("centre"), mesh.join("shop", "s1"), mesh.join("absent", "s2")
    centre.start()
    for server in (shop, absent):
        server.start("--mesh-seeds", centre.address)
    for name, merge in NAMESPACES.items():
        mesh.namespace(centre, name, merge)
    converge(centre, shop, absent)
    for path in ("orders/expired-1", "orders/expired-2", "prices/collected", "prices/kept", "members/bob"):
        write(shop, "PUT", path, 1)
    write(shop, "PUT", "members/alice-key", "alice-value")
    converge(centre, shop, absent)
    stop(centre, shop)
    write(absent, "PUT", "prices/unsent", 3)
    stop(absent)

    centre.start()
    shop.start("--mesh-seeds", centre.address)
    write(shop, "DELETE", "prices/collected")
    removed = {"expired-1", "expired-2", "collected"}
    assert removed <= stored_keys(centre)
    for name in ("orders", "prices"):
        policy = ["--audience=all", "--writers=any", f"--merge={NAMESPACES[name]}", "--retain=3s"]
        centre.ctl("namespace", "create", name, f"--keys={mesh.keys}", *policy, "--change", f"--confirm={name}")
    eventually(lambda: not removed & (stored_keys(centre) | stored_keys(shop)), "the removals", 120)

    centre.ctl("erase", "members", "alice-key", f"--keys={mesh.keys}", "--yes")

    def erasure() -> Any:
        return centre.admin("GET", "/v1/erasures").json()["erasures"][0]

    eventually(lambda: erasure()["confirmed"] == 2, "the erasure")
    converge(centre, shop)
    reads = ["/v1/namespaces", *(f"/v1/records/{name}" for name in NAMESPACES)]
    reads += [f"/v1/digest/{name}@all" for name in NAMESPACES]
    expected: dict[str, Any] = {
        server.name: {path: server.admin("GET", path).json() for path in reads} for server in (centre, shop)
    }
    expected["erasure"] = centre.admin("GET", f"/v1/erasures/{erasure()['id']}").json()
    stop(centre, shop)
    assert [bool(find_bytes(server.data, ["alice"])) for server in (centre, shop, absent)] == [False, False, True]
    mesh.save(expected, "centre", "shop", "absent")
