# SPDX-License-Identifier: Apache-2.0
"""Guests who want more than their invitation gives, forged delegations, and a site full of token records."""

import base64
import http.client
import json
import struct
import time
from contextlib import closing

from .bed import expect, until
from .peer import Identity, Link, Ticket, Writer, digest, labelled, scope, short

ISSUE = "POST /v1/tokens/delegated"


def send(server, secret, route="GET /v1/whoami", body=None, headers=None):
    fields = {"Authorization": f"Bearer {secret}", "Content-Type": "application/json", **(headers or {})}
    while (answer := server.http(*route.split(), None if body is None else json.dumps(body), fields))[0] == 429:
        time.sleep(0.1)
    return answer[0], json.loads(answer[2] or "null")


def create(server, name, *allow):
    return json.loads(server.admin("POST", "/v1/tokens", json.dumps({"name": name, "allow": allow}))[2])["secret"]


def define(centre, name):
    policy = ("--audience=site", "--writers=site", "--merge=log")
    centre.bed.run("namespace", "create", name, *policy, "--keys", centre.bed.keys, "--data", centre.data)


def exceed_an_invitation(bed):
    """A printed invitation has far too many grants. Its holder and a guest try to use them."""
    centre = bed.server("centre", "hq", "--central")
    for name in ("menu", "orders"):
        define(centre, name)
    door = create(centre, "door", "_delegate:w", "menu", "orders:a:{name}/", "_operator:w", "_sql", "_content")
    victim, guest = (send(centre, door, ISSUE, {})[1] for _ in range(2))
    for body in (
        {"name": victim["name"]},
        *({"allow": [grant]} for grant in ("orders", f"orders:r:{victim['name']}/", "orders:w:{name}/", "_operator")),
        {"ttl": "5h"},
        {"rate": 51},
        {"max_bytes": 16385},
    ):
        expect(send(centre, door, ISSUE, body)[0] in (400, 403), body)
    expect(centre.http(*ISSUE.split(), "{}", {"Cookie": f"mesh_token={door}"})[0] == 403, "a cookie delegates")
    expect(send(centre, guest["secret"], ISSUE, {})[0] == 403, "a guest delegates")
    own = f"PUT /v1/records/orders/{guest['name']}/1"
    for secret in (door, guest["secret"]):
        for route in (
            *(f"GET /v1/{path}" for path in ("digest", "peers", "tokens", "conflicts", "indexes", "scopes/menu")),
            *(f"GET /v1/records/{path}" for path in ("orders", f"orders/{victim['name']}/1", "menu?scan=true")),
            *(f"POST /v1/{path}" for path in ("pairings", "sql", "content/pass", "changes/backlog")),
        ):
            expect(send(centre, secret, route)[0] == 403, route)
        expect(send(centre, secret, "PUT /v1/records/orders/%7Bname%7D/1", {})[0] == 403, "the template is a prefix")
        expect(send(centre, secret, own, "x" * 16384)[0] == 413, "a large body is read")
    expect(send(centre, guest["secret"], f"{own}?series=a", {}, {"Idempotency-Key": "1"})[0] == 403, "a series")
    expect(send(centre, guest["secret"], own, {}, {"Mesh-Origin": "erp"})[0] == 403, "an origin")
    expect(send(centre, guest["secret"], own, {}, {"Mesh-Audit": "true"})[0] == 201, "the guest cannot order")
    centre.stop()
    expect(guest["name"] not in centre.log.read_text(), "a guest writes to the log")


def forge(box, parent, *, site=b"hq", right=1, hours=(0, 1), label=b"MESH1 delegate"):
    """A delegated token, by the article SiteRecords."""
    period = (int((time.time() + 3600 * hour) * 1000) for hour in hours)
    terms = b"\1" + digest(parent.encode()) + short(site) + short(b"thief") + struct.pack("<QQII", *period, 99, 99)
    terms += b"\1" + short(b"menu") + bytes([right, 0, 0])
    signature = box.node.sign(labelled(label, box.mesh, terms)).signature
    return "d-" + base64.b32encode(struct.pack("<H", len(terms)) + terms + box.id + signature).decode().rstrip("=")


def forge_a_delegation(bed):
    """Servers that know a parent's hash sign tokens. Only a member that could store the token succeeds."""
    centre = bed.server("centre", "hq", "--central")
    define(centre, "menu")
    parent, plain = create(centre, "parent", "_delegate:w", "menu"), create(centre, "plain", "menu")
    tickets = (("equal", "hq", "--central"), ("lesser", "hq"), ("foreign", "s1"), ("unknown", "hq", "--central"))
    equal, lesser, foreign, unknown = (Identity(Ticket(bed.ticket(*words))) for words in tickets)
    for box in (equal, lesser, foreign):
        with closing(Link(box, centre.ports[0]).attend()):
            known = until(lambda box=box: box.certificate.hex().encode() in centre.admin("GET", "/v1/certificates")[2])
            expect(known, "the certificate is not stored")
    for name, secret in {
        "a server with fewer grants": forge(lesser, parent),
        "another site's server": forge(foreign, parent),
        "an unknown server": forge(unknown, parent),
        "a parent that may not delegate": forge(equal, plain),
        "another site": forge(equal, parent, site=b"s1"),
        "a wider grant": forge(equal, parent, right=3),
        "a long life": forge(equal, parent, hours=(0, 25)),
        "a future start": forge(equal, parent, hours=(1, 2)),
        "a reversed period": forge(equal, parent, hours=(1, 0)),
        "a signature for another purpose": forge(equal, parent, label=b"MESH1 commit"),
    }.items():
        expect(send(centre, secret)[0] == 401, name)
    headers = {"Authorization": f"Bearer {forge(equal, parent)}"}
    with closing(http.client.HTTPConnection("127.0.0.1", centre.ports[1])) as connection:

        def status():
            connection.request("GET", "/v1/whoami", headers=headers)
            with connection.getresponse() as response:
                response.read()
                return response.status

        expect(status() == 200, "a well-made token is refused")
        bed.run("revoke", "hq/equal", "--keys", bed.keys, "--confirm", "equal", "--erase", "--data", centre.data)
        expect(status() == 401, "a revoked server's token works on an open connection")


def use_up_pairing(bed):
    """The site has 16,384 token records. Phones must still be paired, listed and revoked."""
    centre = bed.server("centre", "hq", "--central")
    define(centre, "menu")
    parent = create(centre, "manager", "_operator:r")

    def pair():
        status, offer = send(centre, parent, "POST /v1/pairings", {"url": "http://192.0.2.1:7373"})
        expect(status == 201, offer)
        return send(centre, "", "POST /v1/pair", {"code": offer["links"][0]["url"].split("#pair=")[1]})[1]

    early = pair()
    box = Identity(Ticket(bed.ticket("box", "hq")))
    writer = Writer(box, scope(b"_tokens", b"hq"), bytes(32))
    with closing(Link(box, centre.ports[0]).attend()) as link:
        for start in range(0, 16384, 1024):
            records = [writer.record(b"token/%032x" % number, b"x") for number in range(start, start + 1024)]
            link.send(15, writer.message([writer.commit(records)]))
        last = f"/v1/records/_tokens/token/{16383:032x}"
        expect(until(lambda: centre.admin("GET", last)[0] == 200, 120), "the records do not arrive")
    late = pair()
    expect(b'"session/' in centre.admin("GET", "/v1/records/_tokens?prefix=session")[2], "its key is not dated")
    listed = {session["name"] for session in send(centre, parent, "GET /v1/pairings")[1]["sessions"]}
    expect(listed == {early["name"], late["name"]}, listed)
    expect(send(centre, late["secret"], f"DELETE /v1/pairings/{late['name']}")[0] == 204, "it cannot sign out")
    expect([send(centre, one["secret"])[0] for one in (early, late)] == [200, 401], "the wrong session ended")


CASES = [exceed_an_invitation, forge_a_delegation, use_up_pairing]
