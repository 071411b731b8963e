# SPDX-License-Identifier: Apache-2.0
"""Those who want the key of a site's public certificate, or want a site to present theirs."""

import base64
import json
import os
import time
from contextlib import closing

from harness import Server, find_bytes
from harness.authority import PublicAuthority, presented
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt as decrypt
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_encrypt as encrypt
from nacl.exceptions import CryptoError
from nacl.public import PrivateKey, SealedBox

from .bed import expect, until
from .peer import Identity, Link, Ticket, Writer, scope

NAME = "rex.example"


def start_shop(bed, centre, name, site):
    """Returns a server with TLS. Those of the bed are probed over plain HTTP."""
    if not (bed.scratch / f"{site}.crt").exists():
        bed.run("site", "certificate", site, "--host=tills.example", "--keys", bed.keys, "--out", bed.scratch)
    server = Server(bed.sandbox, f"{site}-{name}")
    bed.run("join", bed.ticket(name, site), "--data", server.data)
    server.start(f"--mesh-seeds={centre.address}", f"--http-tls-certificate={site}.crt", f"--http-tls-key={site}.key")
    expect(until(lambda: server.admin("GET", "/readyz").status == 200), f"{name} is not ready")
    return server


def install(centre, lineage, *flags):
    """The sandbox's environment makes meshctl trust the public authority."""
    return Server.ctl(centre, "site", "public-certificate", "rex", *lineage.flags, *flags, check=False)


def link_key(server):
    return PrivateKey((server.data / "link.key").read_bytes())


def status_records(centre):
    """The order and the receipts, as a reader of the site's status gets them."""
    listed = json.loads(centre.admin("GET", "/v1/records/_status?site=rex&prefix=tls/public")[2])["records"]
    return [json.loads(centre.admin("GET", f"/v1/records/_status/{one['key']}?site=rex")[2]) for one in listed]


def unseal(records, key):
    """The private key, by the article SiteRecords, if any slot opens with this link key."""
    box = base64.b64decode(records[0]["box"])
    for slot in (slot for record in records for slot in record["slots"].values()):
        try:
            return decrypt(box[25:], None, box[1:25], SealedBox(key).decrypt(base64.b64decode(slot)))
        except CryptoError:
            continue
    return None


def read_the_key_of_a_public_certificate(bed):
    """The centre's disk, its backup, a bundle, another shop and a revoked server all have the site's records."""
    centre = bed.server("centre", "hq", "--central")
    a, stolen, other = (start_shop(bed, centre, *place) for place in (("a", "rex"), ("b", "rex"), ("c", "odeon")))
    authority = PublicAuthority(bed.sandbox)
    first, second = authority.issue(NAME), authority.issue(NAME)
    expect(install(centre, first).returncode == 0, "it is not installed")
    expect(unseal(status_records(centre), link_key(stolen)) == first.key.read_bytes(), "a member cannot open it")

    bed.run("revoke", "rex/b", "--keys", bed.keys, "--confirm", "b", "--erase", "--data", centre.data)
    expect(install(centre, second).returncode == 0, "it is not replaced")
    records = status_records(centre)
    expect(unseal(records, link_key(a)) == second.key.read_bytes(), "the remaining member cannot open it")
    for server in (centre, other, stolen):
        expect(unseal(records, link_key(server)) is None, f"{server.name} opens the key")
    expect(presented(stolen.http_port, NAME, authority.root) != second.der, "the revoked server presents it")
    expect(centre.http("GET", "/v1/public-certificate?site=rex")[0] == 403, "a local client uses the route")

    bed.run("backup", bed.scratch / "centre.tar", "--plain", "--data", centre.data)
    bed.run("bundle", "export", bed.scratch / "rex.bundle", "--site=rex", "--new-server", "--data", centre.data)
    pem = second.key.read_bytes()
    secret = base64.b64decode(b"".join(pem.splitlines()[1:-1]))[36:68]
    found = find_bytes(bed.scratch, [secret, pem.splitlines()[2], base64.b64encode(pem)[80:200]])
    expect(list(found) == [f"{second.folder.name}/privkey.pem"], f"the key is in {list(found)}")


def plant_a_public_certificate(bed):
    """A server of another shop, and then one of the shop itself, sign a well-formed order."""
    centre = bed.server("centre", "hq", "--central")
    victim = start_shop(bed, centre, "a", "rex")
    authority = PublicAuthority(bed.sandbox)
    planted = authority.issue(NAME)
    secret, nonce = os.urandom(32), os.urandom(24)
    node = next(peer["id"] for peer in centre.peers() if peer["node"] == "a")
    slot = SealedBox(link_key(victim).public_key).encrypt(secret)
    box = b"\1" + nonce + encrypt(planted.key.read_bytes(), None, nonce, secret)
    issuer = base64.b64decode("".join((bed.scratch / "public-issuer.pem").read_text().splitlines()[1:-1]))
    order = {"id": "1", "chain": planted.der + issuer, "box": box, "slots": {node: slot}, "excluded": []}
    body = json.dumps(order, default=lambda value: base64.b64encode(value).decode()).encode()

    def send(name, site, *more):
        thief = Identity(Ticket(bed.ticket(name, site, *more)))
        writer = Writer(thief, scope(b"_status", b"rex"), bytes(32))
        link = Link(thief, centre.ports[0]).attend()
        record = writer.record(b"tls/public", body, stamp=int(time.time() * 1000) << 16)
        link.send(15, writer.message([writer.commit([record])]))
        return closing(link)

    def is_presented():
        return presented(victim.http_port, NAME, authority.root) == planted.der

    with send("c", "odeon"), send("b", "rex"):
        expect(until(lambda: "overwritten" in victim.log.read_text(), 60), "the order is not reported")
    expect(not is_presented(), "a shop plants a certificate")
    siblings = centre.admin("GET", "/v1/records/_status/tls/public?site=rex")[1]["Mesh-Siblings"]
    expect(siblings == "0", "another shop's order is stored")
    with send("second", "hq", "--central"):
        expect(until(is_presented, 60), "the same order from the centre is refused")


CASES = [read_the_key_of_a_public_certificate, plant_a_public_certificate]
