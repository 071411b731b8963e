# SPDX-License-Identifier: Apache-2.0
"""A public certificate travels to a site, whose servers present it beside the mesh's own."""

import json

import pytest
from harness import ExitCode, Server, eventually
from harness.authority import RSA, PublicAuthority, presented

NAME = "rex.example"


class Cinema:
    """A centre, and the site rex with the servers a and b, from a fleet file."""

    def __init__(self, sandbox):
        self.sandbox = sandbox
        self.public = PublicAuthority(sandbox)
        self.centre = Server(sandbox, "centre")
        rex = {"servers": ["a", "b"], "hosts": ["tills.example"]}
        fleet = {"seeds": [self.centre.address], "sites": {"hq": {"central": True, "servers": ["centre"]}, "rex": rex}}
        (sandbox.path / "fleet.yaml").write_text(json.dumps(fleet))
        sandbox.run("meshctl", "mesh", "create", "keys", "--name=acme")
        sandbox.run("meshctl", "fleet", "apply")
        self.centre.ctl("join", "tickets/hq/centre.ticket")
        self.centre.start()

    def start(self, name, *flags):
        server = Server(self.sandbox, name)
        server.ctl("join", f"tickets/rex/{name}.ticket")
        server.start(*flags)
        eventually(lambda: server.admin("GET", "/readyz").status == 200, f"{name} to be ready")
        return server

    def command(self, *flags, site="rex"):
        return self.centre.ctl("site", "public-certificate", site, *flags, check=False)

    def states(self, *flags):
        result = self.command(*flags)
        rows = [line.split() for line in result.stdout.splitlines()[1:] if line and not line.startswith("!")]
        return result.returncode, {row[0]: row[1] for row in rows}

    def phone_sees(self, server):
        return presented(server.http_port, NAME, self.public.root)

    def till_connects(self, server):
        authority = self.sandbox.path / "keys/tls.crt"
        return all(presented(server.http_port, name, authority) for name in ("127.0.0.1", "tills.example"))

    def reports(self, code, text=""):
        view = self.centre.ctl("sites", "-o", "json", check=False).stdout
        return code in view and text in view


@pytest.fixture
def cinema(sandbox):
    return Cinema(sandbox)


def test_it_is_installed_replaced_and_removed_beside_the_certificate_of_the_tills(cinema):
    a, b = cinema.start("a"), cinema.start("b")
    assert cinema.command().returncode == ExitCode.NOT_FOUND
    first = cinema.public.issue(NAME, key=RSA, age_days=80)
    assert cinema.states(*first.flags) == (ExitCode.SUCCESS, {"a": "done", "b": "done"})
    assert [cinema.phone_sees(a), cinema.phone_sees(b)] == [first.der] * 2
    assert cinema.till_connects(a)
    eventually(lambda: cinema.reports("public_certificate_expiring"), "the warning at the centre")

    b.stop()
    second = cinema.public.issue(NAME)
    assert cinema.command(*second.flags, "--wait=0").returncode == ExitCode.DEGRADED
    eventually(lambda: cinema.states() == (ExitCode.DEGRADED, {"a": "done", "b": "unknown"}), "a's receipt")
    assert cinema.phone_sees(a) == second.der

    cinema.centre.stop()
    a.stop()
    a.start()
    assert cinema.phone_sees(a) == second.der

    cinema.centre.start()
    b.start()
    assert cinema.states("--remove", "--yes") == (ExitCode.SUCCESS, {"a": "removed", "b": "removed"})
    assert [cinema.phone_sees(a), cinema.phone_sees(b)] == [None, None]
    assert cinema.till_connects(a)


def test_a_later_server_gets_the_key_from_its_neighbour_and_reports_until_then(cinema):
    a = cinema.start("a")
    lineage = cinema.public.issue(NAME)
    assert cinema.states(*lineage.flags) == (ExitCode.SUCCESS, {"a": "done"})
    a.stop()
    b = cinema.start("b")
    eventually(lambda: cinema.reports("public_certificate_unusable", "passed the key"), "the issue at the centre")
    assert cinema.states() == (ExitCode.DEGRADED, {"a": "done", "b": "waiting"})
    assert b.admin("GET", "/readyz").status == 200
    a.start()
    eventually(lambda: cinema.phone_sees(b) == lineage.der, "b to present it")


def test_an_expired_certificate_is_reported(cinema):
    cinema.start("a")
    # The centre refuses a certificate that expires on its way there, so a slow machine needs a longer one.
    for seconds in (5, 15, 45):
        lineage = cinema.public.issue(NAME, age_days=90 - seconds / 86400)
        if cinema.command(*lineage.flags).returncode != ExitCode.ERROR:
            break
    eventually(lambda: cinema.states() == (ExitCode.DEGRADED, {"a": "expired"}), "the expiry")


def test_what_cannot_work_is_refused_or_reported(cinema):
    a = cinema.start("a")
    issue = cinema.public.issue
    good, other, clashing = issue(NAME), issue(NAME), issue("tills.example")
    skipping = good.folder / "skipping.pem"
    skipping.write_text((good.folder / "cert.pem").read_text() + cinema.public.root.read_text())
    for flags, reason in (
        ([f"--chain={good.chain}", f"--key={other.key}"], "does not belong"),
        ([f"--chain={good.chain}", f"--key={good.chain}"], "no PEM private key"),
        ([f"--chain={good.key}", f"--key={good.key}"], "no PEM certificate"),
        ([f"--chain={skipping}", f"--key={good.key}"], "did not issue"),
        ([f"--chain={cinema.public.root}", "--key=public-root.key"], "must start with"),
        (issue(NAME, age_days=91).flags, "has expired"),
        (issue(NAME, age_days=-1).flags, "not valid yet"),
        (issue().flags, "no DNS name"),
    ):
        result = cinema.command(*flags)
        assert (result.returncode, reason in result.stderr) == (ExitCode.ERROR, True), result.stderr
    renewals = ("site", "renew-certificates", "rex", "--dry-run")
    eventually(lambda: " valid " in cinema.centre.ctl(*renewals, check=False).stdout, "a's own certificate")
    assert "tills.example too" in cinema.command(*clashing.flags).stderr
    assert "found no server" in cinema.command(*good.flags, site="nowhere").stderr
    assert "only a central" in a.ctl("site", "public-certificate", "rex", *good.flags, check=False).stderr
    assert cinema.command().returncode == ExitCode.NOT_FOUND

    cinema.start("b", "--http-plaintext")
    assert cinema.states(*clashing.flags, "--force") == (ExitCode.DEGRADED, {"a": "done", "b": "failed"})
