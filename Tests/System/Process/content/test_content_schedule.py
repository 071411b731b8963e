# SPDX-License-Identifier: Apache-2.0
"""Scheduled and staged releases, as an operator sees them through meshctl."""

import datetime
import os
import pty
import re
import subprocess
import unittest

from harness import ExitCode, Mesh, Sandbox, eventually

ZONE_HOURS = 12


def table(text):
    """Parse aligned columns into one dictionary per row. Notes after the table are left out."""
    header, *rows = [re.split(r"  +", line.strip()) for line in text.splitlines()]
    return [dict(zip(header, row, strict=False)) for row in rows if len(row) > 1]


def utc_in(hours):
    return (datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=hours)).strftime("%Y-%m-%dT%H:%M")


class ContentSchedule(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.sandbox.env["TZ"] = "UTC0"
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.centre.start()
        self.page = self.sandbox.path / "web/index.html"
        self.page.parent.mkdir()
        self.soon = utc_in(ZONE_HOURS // 2)
        self.publish("today")
        self.wait_for("today")

    def publish(self, text, *flags, check=True):
        self.page.write_text(text)
        return self.centre.ctl("content", "publish", "web", "web", "--keys=keys", *flags, check=check)

    def schedule(self):
        self.assertEqual(self.publish("monday", f"--activate-at={self.soon}").stdout, "web 1.4\n")

    def at_terminal(self, *arguments, typed=b""):
        master, terminal = pty.openpty()
        self.addCleanup(os.close, master)
        self.addCleanup(os.close, terminal)
        os.write(master, typed)
        command = [self.sandbox.programs / "meshctl", "content", *arguments, f"--data={self.centre.data}"]
        return subprocess.run(
            command,
            cwd=self.sandbox.path,
            env=self.sandbox.env,
            stdin=terminal,
            capture_output=True,
            text=True,
            timeout=60,
        )

    def wait_for(self, text, server=None):
        eventually(lambda: (server or self.centre).http("GET", "/content/web/").body == text.encode(), text)

    def releases(self):
        return {row["RELEASE"]: row for row in table(self.centre.ctl("content", "list").stdout)}

    def status(self):
        return self.centre.ctl("content", "status", check=False)

    def pass_the_activation_time(self, server, *flags):
        """Activation times are local, so a restart in a time zone further east moves past them."""
        server.stop()
        self.sandbox.env["TZ"] = f"EAST-{ZONE_HOURS}"
        server.start(*flags)

    def test_tables_show_the_time_and_waiting_is_not_a_failure(self):
        self.schedule()
        eventually(lambda: table(self.status().stdout)[0]["STATE"] == "waiting (ready)", "the download")
        status = self.status()
        self.assertEqual(status.returncode, ExitCode.SUCCESS, status.stdout)
        self.assertEqual(table(status.stdout)[0]["WAITING-FOR"], self.soon)
        scheduled = self.releases()["1.4"]
        self.assertEqual((scheduled["STATE"], scheduled["ACTIVATES"]), ("scheduled", self.soon))

    def test_an_operator_must_choose_before_a_scheduled_release_is_cancelled(self):
        self.schedule()
        self.page.write_text("corrected")
        for command in (["publish", "web", "web", "--keys=keys"], ["rollback", "web"]):
            refused = self.at_terminal(*command, typed=b"no\n")
            self.assertEqual(refused.returncode, ExitCode.ERROR, refused.stdout)
            for word in ("1.4", self.soon, "--keep-scheduled", "--cancel-scheduled"):
                self.assertIn(word, refused.stderr)
        self.assertEqual(set(self.releases()), {"1.2", "1.4"})
        self.assertEqual(
            self.at_terminal("publish", "web", "web", "--keys=keys", "--cancel-scheduled").stdout, "web 1.6\n"
        )
        self.wait_for("corrected")

    def test_a_script_cancels_it_only_with_consent(self):
        self.schedule()
        self.assertEqual(self.publish("corrected", check=False).returncode, ExitCode.ERROR)
        done = self.publish("corrected", "--yes")
        self.assertEqual(done.stdout, "web 1.6\n")
        self.assertRegex(done.stderr, f"risk: .*1.4.*{self.soon}")
        self.wait_for("corrected")
        self.assertEqual(self.releases()["1.4"]["STATE"], "replaced")
        self.assertRegex(self.status().stdout, "1.4 .*will not activate")

    def test_a_kept_release_activates_after_the_correction(self):
        shop, seed = self.mesh.join("shop", "s1"), f"--mesh-seeds={self.centre.address}"
        shop.start(seed)
        self.schedule()
        self.publish("tuesday", f"--activate-at={utc_in(48)}")
        self.assertEqual(self.publish("corrected", "--keep-scheduled").stdout, "web 1.8\n")
        self.wait_for("corrected", shop)

        def stored():
            rows = table(shop.ctl("content", "list").stdout)
            return [row["RELEASE"] for row in rows if (row["STATE"], row["STORED"]) == ("scheduled", "yes")]

        eventually(lambda: stored() == ["1.12", "1.10"], "both scheduled releases at the shop")
        self.centre.stop()
        self.pass_the_activation_time(shop, seed)
        self.wait_for("monday", shop)

    def test_publishing_for_the_same_time_replaces_without_a_flag(self):
        self.schedule()
        self.page.write_text("better monday")
        done = self.at_terminal("publish", "web", "web", "--keys=keys", f"--activate-at={self.soon}")
        self.assertEqual(done.stdout, "web 1.6\n", done.stderr)
        self.assertIn("1.4", done.stderr)
        self.pass_the_activation_time(self.centre)
        self.wait_for("better monday")

    def test_rollback_does_not_serve_a_release_before_its_time(self):
        self.schedule()
        self.publish("corrected", "--cancel-scheduled")
        self.wait_for("corrected")
        self.centre.ctl("content", "rollback", "web")
        eventually(lambda: self.centre.http("GET", "/content/web/").body != b"corrected", "the rollback")
        self.assertEqual(self.centre.http("GET", "/content/web/").body, b"today")

    def test_tables_show_a_pending_stage(self):
        shop = self.mesh.join("shop", "s1")
        shop.start(f"--mesh-seeds={self.centre.address}")
        self.publish("staged", "--stage=site:s1", "--hold=3600")
        self.wait_for("staged", shop)
        status = self.status()
        centre = table(status.stdout)[0]
        self.assertEqual((centre["TARGET"], centre["STATE"]), ("1.4", "waiting (held)"))
        self.assertEqual(status.returncode, ExitCode.DEGRADED)
        self.assertEqual(centre["WAITING-FOR"], "stage 2")
        self.assertIn("stage 2 of 2 (all)", status.stdout)
        self.assertEqual(self.releases()["1.4"]["STAGE"], "1/2")

    def test_stages_are_resolved_and_an_empty_one_does_not_block(self):
        shop = self.mesh.join("shop", "s1")
        shop.start(f"--mesh-seeds={self.centre.address}")
        self.wait_for("today", shop)
        flags = ["--stage=site:pilto", "--stage=1%", "--hold=0"]
        done = self.publish("staged", *flags)
        self.assertEqual(done.stdout, "web 1.4\n")
        self.assertIn("stage 2 of 3: site:s1 (for 1%)", done.stderr)
        self.assertIn("warning: site:pilto has no server", done.stderr)
        self.assertEqual(self.publish("staged", *flags).stdout, "web 1.4\n")
        self.wait_for("staged")
        at_shop = shop.ctl("content", "publish", "web", "web", "--keys=keys", "--stage=50%", "--hold=1", "--dry-run")
        self.assertIn("the stages are not checked", at_shop.stderr)
        self.assertNotIn("comes after", self.publish("whole", "--stage=100%", "--dry-run").stderr)
        swapped = ["--stage=all", "--stage=10%"]
        self.assertIn("warning: 10% comes after all", self.publish("swapped", *swapped, "--dry-run").stderr)
        unasked = self.at_terminal("publish", "web", "web", "--keys=keys", *swapped, typed=b"no\n")
        self.assertEqual(unasked.returncode, ExitCode.SUCCESS, unasked.stderr)

    def test_bad_times_and_stages_are_refused(self):
        for flags, word in (
            (["--activate-at=2030-02-30T06:00"], "2030-02-30"),
            (["--stage=shop:s1"], "shop:s1"),
            (["--stage=group:north,south"], "group:north,south"),
            ([f"--stage={share}%" for share in range(1, 9)], "at most 8"),
            (["--keep-scheduled", "--cancel-scheduled"], "scheduled"),
        ):
            refused = self.publish("never", *flags, check=False)
            self.assertEqual(refused.returncode, ExitCode.USAGE, flags)
            self.assertIn(word, refused.stderr)
