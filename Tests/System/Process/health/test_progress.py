# SPDX-License-Identifier: Apache-2.0
"""Health follows the progress of user records."""

import os
import shutil
import signal
import subprocess
import time
import unittest
from pathlib import Path

import pytest
from harness import ExitCode, Mesh, Sandbox, eventually

FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)


def status(server):
    return server.admin("GET", "/v1/status").json()


def site(centre):
    return next((one for one in centre.admin("GET", "/v1/sites").json()["sites"] if one["site"] == "s1"), {})


def issue(server, code):
    return next((one for one in status(server)["issues"] if one["code"] == code), None)


def order(server, numbers, size=10):
    for number in numbers:
        assert server.http("PUT", f"/v1/records/orders/{number}", os.urandom(size)).status == 201


class Progress(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.first, self.second = self.mesh.join("first", "s1"), self.mesh.join("second", "s1")

    def start(self):
        self.centre.start()
        self.mesh.namespace(self.centre, "orders", "log", "site", "site")
        self.first.start("--mesh-seeds", self.centre.address, "--gateway-priority=9")
        self.second.start("--mesh-seeds", self.first.address)
        self.wait_until_healthy()

    def wait_until_healthy(self):
        for server in (self.first, self.second):
            eventually(
                lambda s=server: s.ctl("why", "orders", check=False).returncode == ExitCode.SUCCESS,
                "the site to be in sync",
            )
            eventually(
                lambda s=server: s.ctl("check", check=False).returncode == ExitCode.SUCCESS, "the site to be healthy"
            )

    def assert_unhealthy(self, server, *commands):
        failures = ExitCode.ERROR, ExitCode.DEGRADED, ExitCode.BLOCKED
        for command in commands:
            result = server.ctl(*command.split(), check=False)
            self.assertIn(result.returncode, failures, f"{server.name}: {command}: {result.stdout}")
            self.assertEqual(result.stderr, "")

    def assert_described(self, value, schema, schemas):
        schema = schemas[schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema
        if isinstance(value, list):
            for item in value:
                self.assert_described(item, schema["items"], schemas)
        elif "properties" in schema:
            self.assertLessEqual(set(schema["required"]), set(value))
            for name, member in value.items():
                self.assert_described(member, schema["properties"][name], schemas)

    def test_unsent_writes_are_counted_through_a_stall_and_a_crash(self):
        self.start()
        order(self.second, range(5))
        eventually(lambda: self.centre.http("GET", "/v1/records/orders/4?site=s1").status == 200, "the first orders")
        eventually(lambda: status(self.second)["unsent"] == 0, "their confirmation")
        self.second.stop()
        self.second.start("--mesh-seeds", self.first.address)
        self.wait_until_healthy()

        self.centre.process.send_signal(signal.SIGSTOP)
        order(self.second, [5])
        written = time.monotonic()
        order(self.second, range(6, 25))
        eventually(lambda: status(self.first)["unsent"] == 20, "the gateway's count")
        self.first.stop()
        self.second.stop(signal.SIGKILL)
        self.second.start("--mesh-seeds", self.first.address)
        waited = time.monotonic() - written
        after_crash = status(self.second)
        self.assertEqual(after_crash["unsent"], 20)
        self.assertGreaterEqual(after_crash["unsent_seconds"], waited - 0.05)
        self.assertIn(b"\nmesh_unsent_records 20\n", self.second.admin("GET", "/metrics").body)
        self.assertRegex(self.second.ctl("status", check=False).stdout, r"unsent +20 \(")

        self.first.start("--mesh-seeds", self.centre.address, "--gateway-priority=9")
        eventually(lambda: status(self.second)["linked"] == 1, "the neighbours to link")
        for server in (self.first, self.second):
            self.assert_unhealthy(server, "status", "peers", "sites", "check", "why orders", "why first", "why second")

        description = self.second.http("GET", "/v1/openapi.json").json()
        for path in ("status", "peers", "sites", "discovery", "why/{subject}", "digest", "namespaces"):
            response = description["paths"][f"/v1/{path}"]["get"]["responses"]["200"]["content"]["application/json"]
            value = self.second.admin("GET", f"/v1/{path.format(subject='centre')}").json()
            self.assert_described(value, response["schema"], description["components"]["schemas"])

        self.centre.process.send_signal(signal.SIGCONT)
        eventually(lambda: status(self.second)["unsent"] == 0, "the confirmation")
        self.assertEqual(self.centre.http("GET", "/v1/records/orders/24?site=s1").status, 200)
        self.wait_until_healthy()

    @pytest.mark.root
    def test_writes_that_a_linked_centre_cannot_store_are_reported_at_both_ends(self):
        """This checks the wiring. StallThresholdTests.swift and HealthTests.swift check the rule in virtual time."""
        self.sandbox.env["MESH_STORE_VOLATILE"] = "true"
        disk = self.sandbox.path / "disk"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=48m", "none", disk], check=True)
        self.addCleanup(lambda: subprocess.run(["umount", "--lazy", disk], check=True))
        self.centre.data = shutil.copytree(self.centre.data, disk / "data")
        self.start()
        with (disk / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(disk).free)
        order(self.second, range(100), size=60_000)

        for server in (self.first, self.second):
            eventually(lambda s=server: issue(s, "unsent"), "the stall to be reported")
            self.assertTrue(status(server)["centre_reachable"])
            self.assert_unhealthy(server, "status", "peers", "sites", "check", "why orders", "why centre")
        eventually(lambda: site(self.centre)["state"] == "behind", "the site's report")
        stored = self.centre.admin("GET", "/v1/digest").json()["digests"]
        arrived = sum(one["records"] for one in stored if one["scope"] == "orders@site/s1")
        # The first report of the stall may be older than the last order.
        eventually(lambda: site(self.centre)["unsent"] == 100 - arrived, f"a report of {100 - arrived} unsent orders")
        self.assertGreaterEqual(site(self.centre)["unsent_seconds"], 15)
        self.assert_unhealthy(self.centre, "peers", "sites s1", "check --fleet", "why second")

    def test_a_restarted_centre_remembers_what_an_offline_site_had(self):
        """The site has more scopes than the 57 that a report lists."""
        self.centre.start()
        paths = [f"/v1/records/menu{number}/soup" for number in range(58)]
        for number, path in enumerate(paths):
            self.mesh.namespace(self.centre, f"menu{number}", "register")
            self.assertEqual(self.centre.http("PUT", path, b"1").status, 201)
        self.mesh.namespace(self.centre, "wines", "register")
        self.first.start("--mesh-seeds", self.centre.address)
        eventually(lambda: all(self.first.http("GET", path).status == 200 for path in paths), "the records")
        arrived = time.monotonic()

        def has_new_report():
            # The clock is read first, because a slow response would make an older report look new.
            elapsed = time.monotonic() - arrived
            peers = self.centre.admin("GET", "/v1/peers?site=s1").json()["peers"]
            return peers[0].get("report_seconds", 1e9) < elapsed

        eventually(has_new_report, "a report that includes the records")
        self.centre.stop()
        self.first.stop()
        self.centre.start()
        eventually(lambda: "behind" in site(self.centre), "the stored report", seconds=20)
        offline = site(self.centre)
        self.assertEqual((offline["state"], offline["behind"]), ("dark", 0))
        self.assertLess(offline["state_seconds"], time.monotonic() - arrived + 1)

        self.assertEqual(self.centre.http("PUT", "/v1/records/wines/red", b"1").status, 201)
        eventually(lambda: site(self.centre).get("behind") == 1, "the lag in a scope that the report omits")
        # The shop cannot know of that record while it is cut off.
        self.centre.stop()
        self.first.start("--mesh-seeds", self.centre.address)
        rows = self.first.admin("GET", "/v1/peers").json()["peers"]
        self.assertNotIn("behind", next(row for row in rows if row["state"] == "self"))

    def test_an_idle_neighbour_shares_the_partition(self):
        self.start()
        self.centre.stop(signal.SIGKILL)
        for server, neighbour in ((self.first, "second"), (self.second, "first")):

            def is_shown(server=server, neighbour=neighbour):
                rows = server.admin("GET", "/v1/peers").json()["peers"]
                health = next(row["health"] for row in rows if row["node"] == neighbour)
                subjects = [one["subject"] for one in health["issues"] if one["code"] == "centre_unreachable"]
                return subjects == [f"s1/{neighbour}"]

            eventually(is_shown, f"the partition in the health of {neighbour}")
            self.assertEqual([one["code"] for one in status(server)["issues"]].count("centre_unreachable"), 1)

    def test_a_fast_clock_is_reported_as_ahead(self):
        self.centre.start()
        self.first.start("--mesh-seeds", self.centre.address)
        # A server that has not heard the centre trusts its gateway's clock, and would report its own as wrong.
        eventually(lambda: status(self.first).get("clock_offset_seconds") is not None, "the centre's time")
        # libfaketime hides the command line from a Swift program, so the settings go into the environment.
        flags = [*self.second.flags, f"--mesh-seeds={self.centre.address},{self.first.address}", "--gateway-priority=9"]
        for name, _, value in (flag.removeprefix("--").partition("=") for flag in flags):
            self.sandbox.env["MESH_" + name.upper().replace("-", "_")] = value
        self.sandbox.env |= {"LD_PRELOAD": str(FAKETIME), "FAKETIME": "+3h", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        self.second.start()
        self.addCleanup(self.second.stop)

        def clock_errors():
            return [one["message"] for one in status(self.second)["issues"] if one["code"] == "clock_wrong"]

        # Until it hears the centre, the server knows only that its neighbour's clock differs, and names that one.
        eventually(lambda: any("s1/second" in error for error in clock_errors()), "the server's own clock error")
        self.assertEqual(clock_errors(), ["the clock of s1/second is 3 h ahead of its peers"])
