# SPDX-License-Identifier: Apache-2.0
"""Clients who may change only their own short-lived records, and try to take others' or to keep theirs for good."""

from .bed import expect
from .delegation import ISSUE, create, send

PATCH = {"Content-Type": "application/merge-patch+json"}
UNKNOWN_HEADER, FORBIDDEN, NOT_OWNER = 400, 403, 412


def centre_with(bed, **merges):
    centre = bed.server("centre", "hq", "--central")
    for name, merge in merges.items():
        policy = ("--audience=site", "--writers=site", f"--merge={merge}")
        bed.run("namespace", "create", name, *policy, "--keys", bed.keys, "--data", centre.data)
    return centre


def take_anothers_record(bed):
    """A guest's records are attacked by another guest, by the invitation, and by tokens that copy its name."""
    centre = centre_with(bed, holds="register", carts="fields")
    door = create(centre, "door", "_delegate:w", "*:o")
    victim, guest = (send(centre, door, ISSUE, {})[1] for _ in range(2))
    owned = ("/v1/records/holds/A1", "/v1/records/carts/1", "/v1/files/holds/photo")
    for path in owned:
        expect(send(centre, victim["secret"], f"PUT {path}", {"n": 1})[0] == 201, path)
    expect(send(centre, door, ISSUE, {"name": victim["name"]})[0] == FORBIDDEN, "an invitation chooses a name")
    expect(send(centre, door, ISSUE, {"allow": ["holds:w"]})[0] == FORBIDDEN, "a guest exceeds its parent")
    expect(send(centre, door, "PUT /v1/records/holds/A2", {})[0] == FORBIDDEN, "all holders of the code are one owner")
    other = create(centre, "other", "_delegate:w", "*:w")
    namesake = send(centre, other, ISSUE, {"name": victim["name"], "allow": ["*:o"]})[1]["secret"]
    writer = f"door/{victim['name']}"
    for secret in (guest["secret"], namesake, create(centre, victim["name"], "*:o")):
        for route in (f"{method} {path}" for method in ("PUT", "DELETE") for path in owned):
            body = {"n": 2, "writer": writer} if route.startswith("PUT") else None
            expect(send(centre, secret, route, body)[0] == NOT_OWNER, route)
            expect(send(centre, secret, route, body, {"Mesh-Writer": writer})[0] == UNKNOWN_HEADER, route)
        expect(send(centre, secret, "PATCH /v1/records/carts/1", {"new": 1}, PATCH)[0] == NOT_OWNER, "a new field")
        writes = [{"op": "delete", "key": "A1"}, {"op": "put", "key": "A1", "value": 2}]
        expect(send(centre, secret, "POST /v1/batch", {"namespace": "holds", "writes": writes})[0] == NOT_OWNER, writes)
    for path in owned:
        expect(send(centre, victim["secret"], f"GET {path}") == (200, {"n": 1}), f"{path} has changed")
        expect(send(centre, victim["secret"], f"DELETE {path}")[0] == 200, f"the owner cannot delete {path}")


def outlast_a_cap(bed):
    """A token may write anywhere, for a minute. It tries every kind of write that could last longer."""
    centre = centre_with(bed, holds="register", carts="fields", sales="log", stock="counter")
    secret = create(centre, "kiosk", "_delegate:w", "*:w+1m")
    batch = {"namespace": "holds", "writes": [{"op": "put", "key": "a", "value": 1, "ttl": "61s"}]}
    for route, body, headers in (
        ("PUT /v1/records/holds/a?ttl=61s", {}, None),
        ("PUT /v1/files/holds/a?ttl=61s", {}, None),
        ("PATCH /v1/records/carts/a?ttl=61s", {}, PATCH),
        ("POST /v1/batch", batch, None),
        ("PUT /v1/records/sales/a", {}, None),
        ("PUT /v1/files/sales/a", {}, None),
        ("POST /v1/records/stock/a/increment", {"by": 1}, {"Idempotency-Key": "1"}),
        *((ISSUE, {"allow": [grant]}, None) for grant in ("holds:a", "holds:o", "holds:w+61s")),
    ):
        expect(send(centre, secret, route, body, headers)[0] == FORBIDDEN, (route, body))
    for route, headers in (
        ("PUT /v1/records/holds/a", None),
        ("PUT /v1/files/holds/b", None),
        ("PATCH /v1/records/carts/a", PATCH),
    ):
        expect(send(centre, secret, route, {"n": 1}, headers)[0] in (200, 201), route)
    for namespace, count in (("holds", 2), ("carts", 1)):
        records = send(centre, secret, f"GET /v1/records/{namespace}")[1]["records"]
        expect([bool(record.get("expires")) for record in records] == [True] * count, records)


CASES = [take_anothers_record, outlast_a_cap]
