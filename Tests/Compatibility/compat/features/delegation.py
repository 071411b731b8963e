# SPDX-License-Identifier: Apache-2.0
"""A server, and the tokens that its neighbour has delegated: to a guest, to staff, and from a revoked parent."""

import time

from harness import eventually

from ..fixture import responses
from ..released import bearer, take_receipt
from .recording import Recording, stop

# The grants of each parent, and the request for its child.
TERMS: dict[str, tuple[list[str], dict[str, object]]] = {
    "guest": (["orders:a:guests/{name}/"], {"max_bytes": 100}),
    "staff": (["orders:a"], {"name": "ann", "ttl": "12h"}),
    "orphan": (["orders:a"], {}),
}


def record(mesh: Recording) -> None:
    centre, issuer, shop = mesh.join("centre"), mesh.join("issuer", "s1"), mesh.join("shop", "s1")
    centre.start()
    mesh.namespace(centre, "orders", "log", "site", "site")
    for server, seed in ((issuer, centre), (shop, issuer)):
        server.start("--mesh-seeds", seed.address)
        server.wait_until_caught_up()
    parents: dict[str, str] = {}
    children: dict[str, str] = {}
    for name, (grants, terms) in TERMS.items():
        parent = {"name": name, "allow": ["_delegate:w", *grants], "expires_ms": int(time.time() + 86_400) * 1000}
        parents[name] = issuer.admin("POST", "/v1/tokens", parent).json()["secret"]
        children[name] = issuer.http("POST", "/v1/tokens/delegated", terms, bearer(parents[name])).json()["secret"]
    issuer.ctl("token", "extend", "staff", "--days=30")
    issuer.ctl("token", "revoke", "orphan")
    eventually(lambda: responses(shop, ["/v1/tokens"]) == responses(issuer, ["/v1/tokens"]), "the tokens")
    callers = {name: shop.http("GET", "/v1/whoami", None, bearer(children[name])).json() for name in ("guest", "staff")}
    expected = {
        "parents": parents,
        "children": children,
        "callers": {name: {member: one[member] for member in ("identity", "token")} for name, one in callers.items()},
        "numbers": take_receipt(shop, children["staff"]),
        "shop": responses(shop, ["/v1/tokens", "/v1/records/orders"]),
        "time": time.time(),
    }
    stop(centre, shop, issuer)
    mesh.save(expected, "shop")
