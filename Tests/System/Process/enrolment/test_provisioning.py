# SPDX-License-Identifier: Apache-2.0
"""A box needs only its ticket to serve tills over TLS. Each test has a private network."""

import json
import shutil
import socket
import ssl
import subprocess
import time
from pathlib import Path

import pytest
from harness import Server, eventually
from harness.brokers import CONDA_PREFIX
from harness.clock import start_shifted
from harness.namespaces import isolated

from ..tooling.ssh import install_ssh

pytestmark = pytest.mark.root

DAY = 86_400


def loopback(host):
    """At 127.0.0.1, a client without SNI would get a certificate for only the declared hosts."""
    return "127.0.0.2" if host[-1].isdigit() else "127.0.0.1"


class Box(Server):
    """A server without any local setting for its API."""

    def __init__(self, sandbox, name):
        super().__init__(sandbox, name)
        self.http_port = 7373

    @property
    def flags(self):
        return [flag for flag in super().flags if not flag.startswith("--http-listen")]


class Chain:
    """The administrator's machine, and a till that trusts its authority."""

    def __init__(self, sandbox):
        self.sandbox = sandbox
        self.authority = sandbox.path / "keys/tls.crt"
        self.centre = Server(sandbox, "centre")
        self.online = f"--data={self.centre.data}"
        self.ctl("mesh", "create", "keys", "--name=acme")

    def ctl(self, *words, check=True):
        return self.sandbox.run("meshctl", *words, check=check)

    def declare(self, shops, **rest):
        sites = {"hq": {"central": True, "servers": ["centre"]}} | shops
        fleet = {"seeds": [self.centre.address], "sites": sites} | rest
        (self.sandbox.path / "fleet.yaml").write_text(json.dumps(fleet, indent=2))

    def apply(self, *flags, **york):
        self.declare({"york": {"servers": ["a"]} | york})
        return self.ctl("fleet", "apply", *flags)

    def start_centre(self):
        self.centre.ctl("join", "tickets/hq/centre.ticket")
        self.centre.start()

    def box(self, name="a", ticket="tickets/york/a.ticket", flags=()):
        box = Box(self.sandbox, name)
        box.ctl("join", ticket, *flags)
        return box

    def renew(self, *flags):
        return self.ctl("site", "renew-certificates", "york", self.online, *flags, check=False)

    def wait_until_published(self):
        eventually(lambda: " valid " in self.renew("--dry-run").stdout, "the shop's certificate at the centre")

    def address(self, action, address):
        self.sandbox.run(shutil.which("ip"), "address", action, f"{address}/32", "dev", "lo")

    def openssl(self, words, check=True):
        return self.sandbox.run("/usr/bin/openssl", *words.split(), check=check)

    def status(self, host, path="/v1/namespaces", *flags, port=7373):
        """The HTTP status, or 0 if curl rejects the certificate. Every host leads to loopback."""
        words = ["-s", "--noproxy", "*", "-o/dev/null", "-w%{http_code}", "--connect-to", f"::{loopback(host)}:"]
        url = f"https://{host}:{port}{path}"
        result = self.sandbox.run("/usr/bin/curl", *words, *flags, "--cacert", self.authority, url, check=False)
        return int(result.stdout)

    def certificate(self, host):
        """What the box presents, or None unless it passes strict verification for this host."""
        context = ssl.create_default_context(cafile=self.authority)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        try:
            with context.wrap_socket(socket.create_connection((loopback(host), 7373)), server_hostname=host) as client:
                return client.getpeercert()
        except ssl.SSLCertVerificationError:
            return None

    def period(self):
        certificate = self.certificate("localhost")
        return [ssl.cert_time_to_seconds(certificate[name]) for name in ("notBefore", "notAfter")]


@pytest.fixture
def chain(sandbox):
    with isolated():
        yield Chain(sandbox)


@pytest.mark.parametrize("count", [2, pytest.param(20, marks=pytest.mark.soak)])
def test_one_file_and_four_commands_give_every_shop_tls_and_a_token(sandbox, chain, count):
    shops = {f"shop{n}": Server(sandbox, f"shop{n}") for n in range(count)}
    chain.declare(
        {site: {"servers": ["a"], "hosts": [f"{site}.example"]} for site in shops},
        namespaces={"orders": {"audience": "site", "writers": "site", "merge": "log"}},
        tokens={"till": {"sites": ["*"], "allow": ["orders:a"], "days": 365}},
    )
    chain.ctl("fleet", "apply")
    chain.start_centre()
    for site, shop in shops.items():
        shop.ctl("join", f"tickets/{site}/a.ticket")
        shop.start()
    install_ssh(sandbox)
    chain.ctl("context", "add", "hq", "--ssh=root@hq", chain.online)
    chain.ctl("fleet", "apply", "--context=hq")

    def order(site, owner):
        token = (sandbox.path / f"tokens/{owner}/till.token").read_text().strip()
        flags = ["-XPUT", "--json", '{"soup":1}', "-H", f"Authorization: Bearer {token}"]
        return chain.status(f"{site}.example", "/v1/records/orders/1", *flags, port=shops[site].http_port)

    for site in shops:
        eventually(lambda site=site: order(site, site) in (200, 201), f"an order at {site}")
        path = f"/v1/records/orders/1?site={site}"
        eventually(lambda path=path: chain.centre.admin("GET", path).status == 200, "the order at the centre")
    assert order("shop0", "shop1") == 401
    chain.ctl("fleet", "diff", "--context=hq")


def test_an_offline_box_follows_its_lease_whatever_its_clock_says(chain):
    chain.sandbox.use_default_loopback()
    chain.apply(networks=["10.2.0.0/16"])
    box = chain.box()
    for address in ("10.2.0.5", "172.17.0.1"):
        chain.address("add", address)
    start_shifted(box, 5 * 365 * 24)
    assert chain.certificate("10.2.0.5") and not chain.certificate("172.17.0.1")
    assert chain.status("localhost") == 401
    start, end = chain.period()
    assert start <= time.time() - DAY and end - start < 825 * DAY

    chain.address("del", "10.2.0.5")
    chain.address("add", "10.2.0.57")
    eventually(lambda: chain.certificate("10.2.0.57"), "a certificate for the new lease")
    socket.create_connection(("10.2.0.57", 7373)).close()
    assert not chain.certificate("10.2.0.5")


def test_the_wildcard_address_is_not_certified(chain):
    chain.apply()
    chain.box().start()
    assert ("IP Address", "0.0.0.0") not in chain.certificate("127.0.0.1")["subjectAltName"]


def test_a_locked_box_follows_its_lease(chain):
    chain.apply(hosts=["york.example"])
    chain.box(flags=["--encrypted"]).start(wait=False)
    eventually(lambda: chain.status("york.example", "/unlock") == 200, "the unlock page")
    chain.address("add", "192.168.1.9")
    eventually(lambda: chain.status("192.168.1.9", "/unlock") == 200, "a certificate for the lease")


def test_new_hosts_a_restore_and_a_replacement_need_no_further_file(sandbox, chain):
    chain.apply(hosts=["old.example"])
    chain.start_centre()
    box = chain.box()
    box.start()
    chain.wait_until_published()
    chain.ctl("digest", "--url=https://127.0.0.1:7373", f"--ca-file={chain.authority}")
    assert "certificate york/a" not in chain.apply(chain.online, "--confirm=acme").stdout, "omitted hosts stay"
    plan = chain.apply(chain.online, "--confirm=acme", hosts=["new.example", "10.9.9.9"]).stdout
    assert "~ certificate york/a\n! the certificates of york lose the host old.example\n" in plan
    chain.ctl("fleet", "diff", chain.online)
    assert "renewed" in chain.renew("--within=900", "--days=823").stdout
    eventually(lambda: chain.period()[1] > time.time() + 821 * DAY, "the renewal")
    assert chain.certificate("new.example") and not chain.certificate("old.example")

    box.ctl("backup", "a.tar")
    box.stop()
    restored = Box(sandbox, "restored")
    restored.ctl("restore", "a.tar", f"--data={restored.data}")
    restored.start()
    eventually(lambda: chain.certificate("new.example"), "the restored certificate")
    restored.stop()

    chain.ctl("replace", "york/a", "--out=spare.ticket", "--yes", chain.online)
    chain.ctl("revoke", "york/a", "--confirm=a", chain.online)
    chain.address("add", "10.2.0.57")
    Box(sandbox, "spare").start("--join-ticket=spare.ticket", "--site-address=10.2.0.50")
    assert all(map(chain.certificate, ["new.example", "10.9.9.9", "10.2.0.57", "10.2.0.50"]))
    chain.wait_until_published()


def test_the_keys_of_a_box_and_of_the_authority_are_constrained(chain):
    chain.apply(hosts=["york.acme.co.uk"], networks=["10.2.0.0/16"])
    issuer = chain.box().data / "ticket-tls.pem"

    def is_accepted(name, signer):
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout leaf.key"
        chain.openssl(f"req {key} -subj /CN=leaf -addext subjectAltName={name} {signer} -out leaf.crt")
        result = chain.openssl(f"verify -CAfile keys/tls.crt -untrusted {issuer} leaf.crt", check=False)
        assert result.returncode == 0 or "permitted subtree violation" in result.stderr
        return result.returncode == 0

    names = ["IP:10.2.9.9", "DNS:york.acme.co.uk", "IP:10.3.0.1", "DNS:leeds.acme.co.uk", "DNS:other.co.uk"]
    assert [name for name in names if is_accepted(name, f"-CA {issuer}")] == names[:2]
    assert [name for name in names if is_accepted(name, "-CA keys/tls.crt -CAkey keys/tls.key")] == names[:4]

    issue = ["site", "certificate", "york", "--host=other.co.uk", "--data=none"]
    assert "may not certify other.co.uk" in chain.ctl(*issue, check=False).stderr
    chain.ctl("site", "reissue-authority", "--permit=other.co.uk", "--out=keys/tls.crt")
    chain.ctl(*issue)
    chain.openssl(f"verify -x509_strict -CAfile keys/tls.crt york.crt {issuer}")


def test_an_old_authority_certifies_the_listed_hosts_until_it_is_reissued(sandbox, chain):
    (sandbox.path / "old.cnf").write_text(
        "[req]\ndistinguished_name=name\nprompt=no\nx509_extensions=more\n[name]\nCN=Holdfast CA for acme\n[more]\n"
        "subjectKeyIdentifier=hash\nbasicConstraints=critical,CA:TRUE,pathlen:0\nkeyUsage=critical,keyCertSign,cRLSign"
    )
    chain.openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out keys/tls.key")
    chain.openssl("req -x509 -new -days 7300 -config old.cnf -key keys/tls.key -out keys/tls.crt")
    assert "list every address" in chain.apply(hosts=["10.2.0.5"]).stderr
    chain.start_centre()
    chain.address("add", "10.2.0.57")
    chain.box().start()
    assert chain.certificate("10.2.0.5") and not chain.certificate("10.2.0.57")

    chain.ctl("site", "reissue-authority", "--out=keys/tls.crt", "--yes")
    assert chain.certificate("10.2.0.5")
    chain.wait_until_published()
    chain.ctl("fleet", "apply", chain.online)
    eventually(lambda: chain.certificate("10.2.0.57"), "a certificate for the real address")


def mbed_accepts(chain, host):
    program = chain.sandbox.path / "mbed_client"
    if not program.exists():
        libraries = ["-lmbedtls", "-lmbedx509", "-lmbedcrypto"]
        subprocess.run(["gcc", Path(__file__).with_name("mbed_client.c"), "-o", program, *libraries], check=True)
    return chain.sandbox.run(str(program), chain.authority, host, "7373", check=False).returncode == 0


def test_mbed_tls_connects_to_a_new_mesh_whose_plan_shows_the_domains(chain):
    chain.declare({"york": {"servers": ["a"], "hosts": ["york.ica.se"]}}, domains=["acme.com"])
    result = chain.ctl("fleet", "apply")
    assert "+ TLS authority for acme.com corp example home home.arpa ica.se internal" in result.stdout
    assert "may certify all of ica.se" in result.stdout + result.stderr
    chain.box().start()
    assert mbed_accepts(chain, "york.ica.se") and not mbed_accepts(chain, "leeds.ica.se")


@pytest.mark.skipif(not CONDA_PREFIX.exists(), reason="needs micromamba")
def test_rustls_connects_to_a_site_with_networks(chain):
    chain.apply(hosts=["york.acme.com"], networks=["10.2.0.0/16"])
    chain.box().start()
    script = """
        const socket = await Deno.connect({hostname: "127.0.0.1", port: 7373});
        const caCerts = [Deno.readTextFileSync("keys/tls.crt")];
        await (await Deno.startTls(socket, {hostname: "york.acme.com", caCerts})).handshake();
        Deno.exit(0);
    """
    chain.sandbox.run(str(CONDA_PREFIX / "bin/deno"), "eval", script)


def test_a_reissued_authority_loses_a_malformed_name_and_suits_mbed_tls(sandbox, chain):
    (sandbox.path / "old.cnf").write_text(
        "[req]\ndistinguished_name=name\nprompt=no\nx509_extensions=more\n[name]\nCN=Holdfast CA for acme\n[more]\n"
        "subjectKeyIdentifier=hash\nbasicConstraints=critical,CA:TRUE,pathlen:1\nkeyUsage=critical,keyCertSign\n"
        "nameConstraints=critical,permitted;DNS:0.256,permitted;DNS:local,permitted;DNS:localhost"
    )
    chain.openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out keys/tls.key")
    chain.openssl("req -x509 -new -days 7300 -config old.cnf -key keys/tls.key -out keys/tls.crt")
    result = chain.apply()
    assert "malformed name 0.256" in result.stdout + result.stderr
    chain.box().start()
    assert not mbed_accepts(chain, "localhost")
    chain.ctl("site", "reissue-authority", "--out=keys/tls.crt")
    assert "DNS:0.256" not in chain.openssl("x509 -noout -text -in keys/tls.crt").stdout
    assert mbed_accepts(chain, "localhost")


def test_only_the_tickets_of_declared_sites_bring_tls_and_plaintext_turns_it_off(chain):
    chain.apply()
    chain.apply(settings={"http.loopback": "open"})
    chain.sandbox.use_default_loopback()
    boxes = {}
    for site in ("york", "leeds"):
        chain.ctl("ticket", "create", f"--site={site}", "--node=b", "--out=ticket")
        boxes[site] = chain.box(site, "ticket")
    assert [site for site, box in boxes.items() if (box.data / "ticket-tls.pem").exists()] == ["york"]
    boxes["york"].start("--http-plaintext")
    assert boxes["york"].http("GET", "/v1/namespaces").status == 200


def test_a_site_certificate_suits_slow_clocks_and_apple(chain):
    result = chain.ctl("site", "certificate", "york", "--host=york.example", "--days=3650", "--data=none")
    verify = "verify -x509_strict -CAfile keys/tls.crt -attime {:.0f} york.crt"
    chain.openssl(verify.format(time.time() - DAY / 2))
    assert "expired" in chain.openssl(verify.format(time.time() + 824 * DAY), check=False).stderr
    assert "using 823 days" in result.stderr


def test_the_names_in_a_certificate_are_accepted_as_host(chain):
    chain.ctl("site", "certificate", "hq", "--host=hq.example", "--data=none")
    chain.ctl("ticket", "create", "--site=hq", "--node=a", "--central", "--out=ticket")
    chain.box(ticket="ticket").start("--http-tls-certificate=hq.crt", "--http-tls-key=hq.key", "--http-loopback=token")
    assert chain.status("hq.example") == 401
    assert chain.status("hq.example", "/v1/namespaces", "-HHost: other.example") == 403
