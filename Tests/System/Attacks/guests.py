# SPDX-License-Identifier: Apache-2.0
"""A guest who wants another's name, or more than its share of a server."""

import base64
import http.client
import json
from contextlib import ExitStack, closing

from .bed import expect, until
from .delegation import ISSUE, create, define, forge, send
from .peer import Identity, Link, Ticket

INVITATION = ("_delegate:w", "menu", "orders:a:{name}/")


def open_shop(bed):
    centre = bed.server("centre", "hq", "--central")
    for name in ("menu", "orders"):
        define(centre, name)
    return centre, create(centre, "door", *INVITATION)


def renamed(secret, old, new):
    signed = base64.b32decode(secret[2:] + "=" * (-len(secret[2:]) % 8), casefold=True)
    expect(old.encode() in signed, "the secret does not hold the name")
    return "d-" + base64.b32encode(signed.replace(old.encode(), new.encode())).decode().rstrip("=")


def take_a_name(bed):
    """A guest presents previous tokens that are altered, of another parent, or signed by an unfit server."""
    centre, door = open_shop(bed)
    victim, thief = (send(centre, door, ISSUE, {})[1] for _ in range(2))
    staff = create(centre, "staff", "_delegate:w", "menu")
    equal, lesser = (Identity(Ticket(bed.ticket(*words))) for words in (("equal", "hq", "--central"), ("lesser", "hq")))
    for box in (equal, lesser):
        with closing(Link(box, centre.ports[0]).attend()):
            known = until(lambda box=box: box.certificate.hex().encode() in centre.admin("GET", "/v1/certificates")[2])
            expect(known, "the certificate is not stored")

    def redeem(previous, invitation=door):
        return send(centre, invitation, ISSUE, {"previous": previous})

    expect(redeem(victim["secret"])[1].get("name") == victim["name"], "the owner loses its name")
    expect(redeem(forge(equal, door, hours=(-3, -2)))[1].get("name") == "thief", "a well-made token is refused")
    for case, previous in {
        "a name": victim["name"],
        "the invitation": door,
        "an altered token": renamed(thief["secret"], thief["name"], victim["name"]),
        "a name that another parent chose": send(centre, staff, ISSUE, {"name": victim["name"]})[1]["secret"],
        "a server with fewer grants": forge(lesser, door),
        "another site": forge(equal, door, site=b"s1"),
        "a token of eight days ago": forge(equal, door, hours=(-193, -192)),
        "a future token": forge(equal, door, hours=(1, 2)),
    }.items():
        expect(redeem(previous)[0] == 403, case)
    expect(redeem(victim["secret"], victim["secret"])[0] == 403, "a guest renews without the invitation")
    bed.run("revoke", "hq/equal", "--keys", bed.keys, "--confirm", "equal", "--erase", "--data", centre.data)
    expect(redeem(forge(equal, door))[0] == 403, "a revoked server's token gives a name")
    centre.ctl("token", "revoke", "door")
    expect(redeem(victim["secret"], create(centre, "door", *INVITATION))[0] == 403, "a name outlives its parent")


def fill_the_disk_with_batches(bed):
    """A guest sends the largest batches that fit. Another guest must still be able to order."""
    centre, door = open_shop(bed)
    greedy, other = (send(centre, door, ISSUE, {})[1] for _ in range(2))
    headers = {"Authorization": f"Bearer {greedy['secret']}", "Content-Type": "application/json"}
    statuses = []
    for batch in range(10):
        keys = (f"{greedy['name']}/{batch}/{number}" for number in range(180))
        writes = [{"namespace": "orders", "op": "put", "key": key, "value": 1} for key in keys]
        statuses.append(centre.http("POST", "/v1/batch", json.dumps({"writes": writes}), headers)[0])
    expect(statuses == [200] + [429] * 9, statuses)
    headers["Authorization"] = f"Bearer {other['secret']}"
    expect(centre.http("PUT", f"/v1/records/orders/{other['name']}/1", "1", headers)[0] == 201, "another is refused")


def take_every_feed(bed):
    """A guest opens feeds until it is refused. Another guest must still get one."""
    centre, door = open_shop(bed)
    greedy, other = (send(centre, door, ISSUE, {})[1] for _ in range(2))
    with ExitStack() as stack:

        def follow(guest):
            connection = stack.enter_context(closing(http.client.HTTPConnection("127.0.0.1", centre.ports[1])))
            connection.request("GET", "/v1/changes", headers={"Authorization": f"Bearer {guest['secret']}"})
            return stack.enter_context(connection.getresponse()).status

        statuses = [follow(greedy) for _ in range(20)]
        expect(statuses == [200] * 16 + [503] * 4, statuses)
        expect(follow(other) == 200, "another guest gets no feed")


CASES = [take_a_name, fill_the_disk_with_batches, take_every_feed]
