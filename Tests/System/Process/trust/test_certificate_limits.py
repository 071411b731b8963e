# SPDX-License-Identifier: Apache-2.0
"""The mesh's keys vouch only for the fleet, and every kind of client connects. Each test has a private network."""

import re
import shutil
import socket
import ssl

import pytest
from harness import ExitCode, eventually
from harness.authority import ECDSA
from harness.namespaces import isolated

from ..enrolment.test_provisioning import Chain

pytestmark = pytest.mark.root

PUBLIC = ["IP:203.0.113.9", "IP:2001:db8::9", "DNS:bank.com"]
AUTHORITY = "-CA keys/tls.crt -CAkey keys/tls.key"


@pytest.fixture
def chain(sandbox):
    with isolated():
        yield Chain(sandbox)


def forgeable(chain, names, signer, issuer="keys/tls.crt"):
    """The names for which OpenSSL accepts a certificate from this signer."""

    def is_accepted(name):
        subject = f"-subj /CN=leaf -addext subjectAltName={name}"
        chain.openssl(f"req {ECDSA} -noenc -keyout leaf.key {subject} {signer} -out leaf.crt")
        result = chain.openssl(f"verify -CAfile keys/tls.crt -untrusted {issuer} leaf.crt", check=False)
        assert result.returncode == 0 or "permitted subtree violation" in result.stderr, result.stderr
        return result.returncode == 0

    return [name for name in names if is_accepted(name)]


def forgeable_by_box(chain, box, names):
    issuer = box.data / "ticket-tls.pem"
    return forgeable(chain, names, f"-CA {issuer}", issuer)


def unconstrain(chain):
    """Creates the authority that `site certificate` of 0.5.0 did."""
    chain.openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out keys/tls.key")
    words = ["req", "-x509", "-days", "7300", "-key", "keys/tls.key", "-subj", "/CN=Holdfast CA for acme"]
    words += ["-addext", "keyUsage=critical,keyCertSign", "-out", "keys/tls.crt"]
    chain.sandbox.run("/usr/bin/openssl", *words)


def meshctl(chain, host):
    words = ["status", f"--url=https://{host}:7373", f"--ca-file={chain.authority}", "--timeout=10"]
    result = chain.ctl(*words, check=False)
    return result.stdout + result.stderr


def test_a_stolen_box_vouches_for_no_public_address(chain):
    chain.apply(hosts=["york.acme.com", "198.51.100.7"], settings={"site.address": "198.51.100.50"})
    own = ["IP:10.9.9.9", "IP:192.168.1.9", "IP:100.64.0.9", "IP:fd00::9", "DNS:york.acme.com"]
    own += ["IP:198.51.100.7", "IP:198.51.100.50"]
    # The last stands for 203.0.113.9.
    others = [*PUBLIC, "IP:198.51.100.8", "DNS:leeds.acme.com", "DNS:9.0.1.7.0.0.b.c.ip4.internal"]
    assert forgeable_by_box(chain, chain.box(), own + others) == own


@pytest.mark.parametrize(("networks", "kept"), [([], []), (["0.0.0.0/0"], PUBLIC[:2])])
def test_a_host_of_one_label_is_served_and_opens_no_top_level_domain(chain, networks, kept):
    chain.apply(hosts=["shop", "till.shop"], networks=networks)
    box = chain.box()
    box.start()
    assert [chain.status(host, "/healthz") for host in ("shop", "till.shop")] == [200, 200]
    assert forgeable_by_box(chain, box, [*PUBLIC, "DNS:bank.shop"]) == kept


@pytest.mark.parametrize("networks", [[], ["10.2.0.0/15"]])
def test_every_client_connects_by_name_and_by_address(chain, networks):
    declared, leased, foreign = "198.51.100.7", "10.3.0.57", "203.0.113.9"
    chain.apply(hosts=[declared], networks=networks)
    for address in (declared, leased, foreign):
        chain.address("add", address)
    chain.box().start()
    context = ssl.create_default_context(cafile=chain.authority)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    script = """
        const [host, ca] = [process.argv[1], require("fs").readFileSync("keys/tls.crt")];
        require("tls").connect({host, port: 7373, ca}, () => process.exit(0));
    """
    seen = {}
    for host in ("localhost", "127.0.0.1", declared, leased):
        with context.wrap_socket(socket.create_connection((host, 7373)), server_hostname=host) as client:
            seen[host] = client.getpeercert()
        url = f"https://{host}:7373/healthz"
        chain.sandbox.run("/usr/bin/curl", "-sS", "--noproxy", "*", "--cacert", chain.authority, url)
        chain.sandbox.run(shutil.which("node"), "-e", script, host)
        assert re.search("at york|token", meshctl(chain, host)), "only the server says either"
    assert "not signed by a trusted CA" in meshctl(chain, foreign)

    # What BoringSSL needs if it knows nothing of Holdfast: no address below the intermediate.
    assert {kind for kind, _ in seen["localhost"]["subjectAltName"]} == {"DNS"}
    for host in ("127.0.0.1", declared):
        assert seen[host]["issuer"] == ((("commonName", "Holdfast CA for acme"),),)


def test_a_renewal_brings_the_authoritys_certificate_for_a_new_address(chain):
    chain.apply()
    chain.start_centre()
    chain.address("add", "10.2.0.5")
    chain.box().start()
    chain.wait_until_published()
    context = ssl.create_default_context(cafile=chain.authority)

    def issuer():
        with context.wrap_socket(socket.create_connection(("10.2.0.5", 7373)), server_hostname="10.2.0.5") as client:
            return client.getpeercert()["issuer"][0][0][1]

    assert issuer() == "Holdfast ticket for york/a"
    chain.apply(chain.online, hosts=["10.2.0.5"])
    eventually(lambda: issuer() == "Holdfast CA for acme", "the renewal")


def test_site_certificate_creates_a_limited_authority(chain):
    chain.ctl("site", "certificate", "york", "--host=york.acme.com", "--host=10.2.0.5", "--data=none")
    names = ["DNS:leeds.acme.com", "DNS:till.internal", "DNS:bank.com"]
    assert forgeable(chain, names, AUTHORITY) == names[:2]


def test_reissuing_limits_an_old_authority_with_consent(chain):
    unconstrain(chain)
    reissue = ["site", "reissue-authority", "--permit=acme.com", "--out=keys/tls.crt"]
    names = ["DNS:york.acme.com", "DNS:bank.com"]
    assert chain.ctl(*reissue, check=False).returncode == ExitCode.ERROR
    assert forgeable(chain, names, AUTHORITY) == names
    chain.ctl(*reissue, "--yes")
    assert forgeable(chain, names, AUTHORITY) == names[:1]


def test_a_rotation_limits_an_old_authority_and_a_failed_one_keeps_the_limits(chain):
    unconstrain(chain)
    chain.apply(hosts=["york.acme.com"])
    chain.start_centre()
    chain.ctl("fleet", "apply", chain.online)
    rotate = ["keys", "rotate", "all", "--confirm=acme", chain.online]
    chain.ctl(*rotate)
    names = ["DNS:york.acme.com", "DNS:acme.org", "DNS:bank.com"]
    assert forgeable(chain, names, AUTHORITY) == names[:1]

    chain.ctl("site", "reissue-authority", "--permit=acme.org", "--out=keys/tls.crt")
    obstacle = chain.sandbox.path / "keys/tls.crt.new"
    obstacle.mkdir()
    assert "tls.crt cannot be written" in chain.ctl(*rotate, check=False).stderr
    obstacle.rmdir()
    chain.ctl(*rotate)
    assert forgeable(chain, names, AUTHORITY) == names[:2]
