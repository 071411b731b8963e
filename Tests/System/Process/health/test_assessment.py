# SPDX-License-Identifier: Apache-2.0
"""Every command shows the same assessment, and names the server and the part at fault."""

import shutil
import subprocess
import unittest
from pathlib import Path

import pytest
from harness import ExitCode, Mesh, Sandbox, Server, eventually
from harness.namespaces import isolated

from ..tooling.node import Verdict

FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)


def output(server, command):
    result = server.ctl(*command.split(), check=False)
    return result.returncode, result.stdout + result.stderr


def peers(server):
    return {f"{one['site']}/{one['node']}": one for one in server.admin("GET", "/v1/peers").json()["peers"]}


class Case(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.centre.start()
        self.seeds = f"--mesh-seeds={self.centre.address}"

    def join(self, site, name):
        server = Server(self.sandbox, f"{site}-{name}")
        server.ctl("join", self.mesh.ticket(name, site), f"--data={server.data}")
        return server

    def wait_for(self, server, command, code, text=""):
        def matches():
            status, printed = output(server, command)
            return status == code and text in printed

        try:
            eventually(matches, f"'{command}' at {server.name} to exit {code} with '{text}'")
        except AssertionError as error:
            raise AssertionError(f"{error}; it gives {output(server, command)}") from None

    def assert_fleet_names(self, name, text):
        """All of the centre's commands agree on a fault of a server that responds."""
        site = name.split("/")[0]
        for command, code in {
            "check --fleet": Verdict.WARNING,
            "sites": ExitCode.DEGRADED,
            f"sites {site}": ExitCode.DEGRADED,
            "peers": ExitCode.DEGRADED,
            f"why {name}": ExitCode.BLOCKED,
        }.items():
            self.wait_for(self.centre, command, code, text)
        self.assertRegex(
            self.centre.admin("GET", "/metrics").body.decode(), rf'mesh_site_trouble{{site="{site}"}} [1-9]'
        )

    def publish(self, text, *options):
        (self.sandbox.path / "web").mkdir(exist_ok=True)
        (self.sandbox.path / "web/index.html").write_text(text)
        self.centre.ctl("content", "publish", "web", "web", "--keys=keys", *options)


class Content(Case):
    def test_an_offline_shop_is_behind_until_it_is_revoked(self):
        shop = self.join("s1", "a")
        shop.start(self.seeds)
        self.publish("old")
        self.wait_for(self.centre, "content status", ExitCode.SUCCESS, "s1")
        self.publish("later", "--activate-at=2099-01-01T06:00")
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS)
        self.wait_for(self.centre, "content status", ExitCode.SUCCESS, "ready")
        shop.stop()
        self.publish("new", "--cancel-scheduled")
        unknown = "what it serves now is unknown; it last reported 1.2"
        self.wait_for(self.centre, "content status", ExitCode.DEGRADED, unknown)
        self.assertEqual(peers(self.centre)["s1/a"]["content"], "0/1")

        self.centre.ctl("revoke", "s1/a", "--keys=keys", "--confirm=a", "--erase")
        self.wait_for(self.centre, "content status", ExitCode.SUCCESS)
        self.wait_for(self.centre, "check --fleet", Verdict.CRITICAL, "s1/a was revoked, so its site has no server")
        self.join("s1", "b").start(self.seeds)
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS, "2 sites are healthy")

    def test_a_failed_release_is_an_issue_until_it_is_corrected(self):
        shop = self.join("s1", "a")
        shop.start(self.seeds, f"--content-probe=grep -q good {shop.data}/content/web/active/index.html")
        self.publish("bad")
        self.assert_fleet_names("s1/a", "s1/a cannot serve web")
        self.wait_for(shop, "check", Verdict.WARNING, "the probe failed")

        def failing_checks():
            return [check for check, state in peers(self.centre)["s1/a"]["health"]["checks"].items() if state != "ok"]

        eventually(lambda: failing_checks() == ["content"], "content to be the only check that fails")
        self.assertEqual(shop.http("GET", "/readyz").status, 200)
        self.publish("good")
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS)
        self.wait_for(shop, "check", ExitCode.SUCCESS)


class Scope(Case):
    def setUp(self):
        super().setUp()
        self.mesh.namespace(self.centre, "orders", "log", "site", "site")
        self.mesh.namespace(self.centre, "notes", "register")
        self.first, self.second = self.join("s1", "a"), self.join("s2", "a")
        for shop in (self.first, self.second):
            shop.start(self.seeds)
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS, "3 sites")

    @pytest.mark.smoke
    def test_a_shop_lists_itself_and_the_centre(self):
        eventually(lambda: self.second.http("PUT", "/v1/records/notes/x", b"1").status == 201, "the namespace")
        eventually(lambda: self.first.http("GET", "/v1/records/notes/x").status == 200, "the other shop's note")
        self.assertEqual(set(peers(self.first)), {"hq/centre", "s1/a"})
        self.wait_for(self.first, "sites", ExitCode.SUCCESS, "2 sites are healthy")
        self.wait_for(self.first, "why a", ExitCode.SUCCESS)

    def test_why_at_the_centre_covers_every_site(self):
        self.assertIn("several servers are called 'a'", output(self.centre, "why a")[1])
        self.wait_for(self.centre, "why orders", ExitCode.SUCCESS)
        self.second.stop()
        self.wait_for(self.centre, "why orders", ExitCode.BLOCKED, "s2/a")

    def test_a_stopped_server_that_is_replaced_raises_no_alarm(self):
        self.first.stop()
        self.centre.ctl("replace", "s1/a", "--keys=keys", "--out=new.ticket", "--confirm=a")
        successor = Server(self.sandbox, "successor")
        successor.ctl("join", "new.ticket", f"--data={successor.data}")
        successor.start(self.seeds)
        eventually(lambda: "Left" in output(self.centre, "peers")[1], "the replacement")
        self.assertNotIn("still running", output(self.centre, "status")[1])
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS, "3 sites")


class Host(Case):
    def test_a_locked_site_is_not_taken_for_a_power_cut(self):
        shop = self.mesh.join("a", "s1", sealed=True)
        shop.start(self.seeds)
        self.wait_for(shop, "check", ExitCode.SUCCESS)
        shop.stop()
        shop.start(self.seeds, wait=False)
        for command, code in {
            "sites": ExitCode.DEGRADED,
            "sites s1": ExitCode.DEGRADED,
            "why s1/a": ExitCode.BLOCKED,
            "check --fleet": Verdict.CRITICAL,
            "check": Verdict.WARNING,
        }.items():
            self.wait_for(self.centre, command, code, "meshctl unlock s1/a")
        self.assertNotIn("its power", output(self.centre, "sites s1")[1])
        self.centre.ctl("unlock", "s1/a", "--confirm=a")
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS)

    def test_a_certificate_is_reported_before_and_after_it_expires(self):
        self.centre.ctl("site", "certificate", "s1", "--keys=keys", "--host=s1.example", "--days=10")
        certificate, key = self.sandbox.path / "s1.crt", self.sandbox.path / "s1.key"
        shop = self.join("s1", "a")
        shop.start(self.seeds, f"--http-tls-certificate={certificate}", f"--http-tls-key={key}")
        self.assert_fleet_names("s1/a", "the TLS certificate of s1/a expires in 10 days")
        self.assertIn(
            b'\nmesh_site_certificate_expiry_timestamp_seconds{site="s1"} ', self.centre.admin("GET", "/metrics").body
        )
        self.assertEqual(shop.admin("GET", "/readyz").status, 200)

        openssl = ["openssl", "x509", "-in", certificate, "-signkey", key, "-days", "-1"]
        certificate.write_bytes(subprocess.run(openssl, capture_output=True, check=True).stdout)
        self.assert_fleet_names("s1/a", "the TLS certificate of s1/a has expired")
        self.wait_for(shop, "check", Verdict.CRITICAL, "has expired")

    def test_the_certificate_authority_is_encrypted_like_the_other_keys(self):
        def issue(keys, **env):
            words = ["site", "certificate", "s1", f"--keys={keys}", "--host=s1.example"]
            return self.sandbox.run("meshctl", *words, env=env | {"MESH_DATA": str(self.centre.data)})

        passphrase, authority = self.sandbox.path / "passphrase", self.sandbox.path / "safe/tls.key"
        passphrase.touch(0o600)
        passphrase.write_text("five random words in here\n")
        env = {"MESH_PASSPHRASE_FILE": str(passphrase)}
        self.sandbox.run("meshctl", "mesh", "create", "safe", "--name=safe", env=env)
        issue("safe", **env)
        self.assertNotIn(b"PRIVATE KEY", authority.read_bytes())

        issue("keys")
        for name in ("tls.key", "tls.crt"):
            shutil.copy(self.mesh.keys / name, authority.parent)
        self.assertIn("is not encrypted", issue("safe").stderr)
        issue("safe", **env)
        self.assertNotIn(b"PRIVATE KEY", authority.read_bytes())
        subprocess.run(
            ["openssl", "verify", "-CAfile", self.mesh.keys / "tls.crt", self.sandbox.path / "s1.crt"],
            capture_output=True,
            check=True,
        )

    def test_the_centre_names_the_clock_of_a_shop_with_one_link(self):
        shop = self.join("s1", "a")
        environment = self.sandbox.env
        # libfaketime hides the command line from a Swift program, so the settings go into the environment.
        settings = (flag.removeprefix("--").partition("=") for flag in [*shop.flags, self.seeds])
        self.sandbox.env = environment | {
            "MESH_" + name.upper().replace("-", "_"): value for name, _, value in settings
        }
        self.sandbox.env |= {"LD_PRELOAD": str(FAKETIME), "FAKETIME": "-3h", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        shop.start()
        self.addCleanup(shop.stop)
        self.sandbox.env = environment
        self.assert_fleet_names("s1/a", "the clock of s1/a is 3 h behind")
        self.assertEqual(peers(self.centre)["hq/centre"]["health"]["state"], "ok")


@pytest.mark.root
class Firewall(Case):
    def setUp(self):
        self.enterContext(isolated())
        super().setUp()

    def test_a_neighbour_that_answers_only_udp_has_its_port_named(self):
        first, second = self.join("s1", "a"), self.join("s1", "b")
        first.start(f"{self.seeds},{second.address}", "--gateway-priority=9")
        second.start(f"{self.seeds},{first.address}")
        self.wait_for(first, "why b", ExitCode.SUCCESS, "In sync")
        ports = [server.address.split(":")[1] for server in (first, second)]
        rule = f"tcp dport {{ {', '.join(ports)} }} reject with tcp reset"
        subprocess.run(
            ["nft", f"table ip test {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}"], check=True
        )
        advice = f"allow incoming TCP {ports[1]} in the firewall of s1/b"
        self.wait_for(first, "why b", ExitCode.BLOCKED, advice)
        self.wait_for(first, "status", ExitCode.DEGRADED, advice)
        self.wait_for(self.centre, "sites s1", ExitCode.DEGRADED, advice)
        self.wait_for(second, "status", ExitCode.DEGRADED, f"TCP {ports[0]}")
        subprocess.run(["nft", "delete table ip test"], check=True)
        self.wait_for(self.centre, "check --fleet", ExitCode.SUCCESS)
