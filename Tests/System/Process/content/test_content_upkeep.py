# SPDX-License-Identifier: Apache-2.0
"""Content stays right without an operator: incomplete folders, damaged files, full disks and wrong clocks."""

import datetime
import http.client
import json
import os
import pty
import shutil
import socket
import subprocess
import threading
import unittest
from contextlib import closing
from pathlib import Path

import pytest
from harness import ExitCode, Mesh, Sandbox, eventually

FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)
UNSHARE = [shutil.which("unshare"), "--mount", "--map-root-user"]


def utc_in(**delta):
    return datetime.datetime.now(datetime.UTC) + datetime.timedelta(**delta)


def overwrite(path, offset):
    """Change one byte, and leave the length, the mode and the modification time as they were."""
    before = path.stat()
    path.chmod(0o644)
    with path.open("r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 1]))
    path.chmod(before.st_mode)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


class Content(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.sandbox.env["TZ"] = "UTC0"
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.seed = f"--mesh-seeds={self.centre.address}"
        self.folder = self.sandbox.path / "web"

    def write(self, files):
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()
        for name, data in files.items():
            (self.folder / name).write_bytes(data)

    def try_publish(self, *flags, channel="web"):
        return self.centre.ctl("content", "publish", channel, "web", "--keys=keys", *flags, check=False)

    def publish(self, files, *flags, at=(), channel="web"):
        """Publish files, and wait until the given servers serve them."""
        self.write(files)
        result = self.try_publish(*flags, channel=channel)
        self.assertEqual(result.returncode, ExitCode.SUCCESS, result.stderr)
        number = result.stdout.split()[1]
        for server in at:
            self.await_status(server, channel, active=number, phase="active")
        return number

    def channel(self, server, name="web"):
        channels = server.admin("GET", "/v1/content").json()["channels"]
        return next((one for one in channels if one["channel"] == name), {"own": {}, "releases": []})

    def await_status(self, server, channel="web", reason="", **fields):
        def matches():
            own = self.channel(server, channel)["own"]
            return fields.items() <= own.items() and reason in (own.get("reason") or "")

        eventually(matches, f"{fields} {reason} at {server.name}", 40)

    def stored(self, server, channel="web"):
        return [one["release"] for one in self.channel(server, channel)["releases"] if one["is_here"]]

    def get(self, server, path, **headers):
        fields = {name.replace("_", "-"): value for name, value in headers.items()}
        return server.http("GET", f"/content/web/{path}", headers=fields)


class Publishing(Content):
    def setUp(self):
        super().setUp()
        self.centre.start()

    def test_a_folder_that_is_still_changing_is_refused(self):
        self.write({"index.html": b"menu", "video.mp4": os.urandom(2 << 20)})
        video = self.folder / "video.mp4"
        with video.open("ab"):
            self.assertIn("'video.mp4' is still being written", self.try_publish().stderr)

        def append(_):
            with video.open("ab") as file:
                file.write(b"more")

        changes = {
            "changed|being written": append,
            "appeared|being written": lambda step: (self.folder / f"page-{step}").touch(),
            "vanished|appeared|changed|cannot read|is missing": lambda step: (self.folder / f"page-{step}").rename(
                self.folder / f"page-{step + 1}"
            ),
        }
        for message, change in changes.items():
            done = threading.Event()

            def repeat(change=change, done=done):
                for step in range(100_000):
                    change(step)
                    if done.wait(0.02):
                        return

            writer = threading.Thread(target=repeat)
            writer.start()
            result = self.try_publish()
            done.set()
            writer.join()
            self.assertEqual(result.returncode, ExitCode.ERROR, message)
            self.assertRegex(result.stderr, message)
        self.assertEqual(self.channel(self.centre)["releases"], [])
        self.assertEqual(self.try_publish().stdout, "web 1.2\n")

    def test_an_empty_release_needs_consent(self):
        self.publish({"index.html": b"menu"})
        self.write({".DS_Store": b"litter"})

        def answer(text):
            master, terminal = pty.openpty()
            self.addCleanup(os.close, master)
            self.addCleanup(os.close, terminal)
            os.write(master, text)
            words = ["content", "publish", "web", "web", "--keys=keys", f"--data={self.centre.data}"]
            command = [self.sandbox.programs / "meshctl", *words]
            place = {"cwd": self.sandbox.path, "env": self.sandbox.env}
            return subprocess.run(command, stdin=terminal, capture_output=True, timeout=60, **place).stdout

        self.assertEqual((answer(b"no\n"), answer(b"yes\n")), (b"", b"web 1.4\n"))
        script = self.try_publish("--message=from a script")
        self.assertEqual((script.returncode, script.stdout), (ExitCode.ERROR, ""))
        self.assertRegex(script.stderr, "(?s)risk: .*no files.*--yes")
        silenced = self.try_publish("--allow-empty", "--message=on purpose")
        self.assertEqual((silenced.stdout, "risk" in silenced.stderr), ("web 1.6\n", False))


class Damage(Content):
    def setUp(self):
        super().setUp()
        self.shop = self.mesh.join("shop", "s1")
        self.centre.start()
        self.shop.start(self.seed)
        self.active = self.shop.data / "content/web/active"

    def await_repair(self, files):
        for name, data in files.items():
            eventually(lambda name=name, data=data: self.get(self.shop, name).body == data, f"the repair of {name}")
        self.await_status(self.shop, phase="active")

    def test_damaged_files_are_refused_reported_across_a_restart_and_repaired(self):
        names = ["missing", "short", "long", "pipe", "changed", "cached", "range", "app.js", "app.js.gz", "offline"]
        files = {name: os.urandom(70_000) for name in names}
        self.publish(files, at=[self.shop])
        tags = {name: self.get(self.shop, name).headers["ETag"] for name in names}
        self.centre.stop()

        for name in ("changed", "cached", "range", "app.js.gz"):
            overwrite(self.active / name, 69_000)
        self.assertEqual(self.get(self.shop, "changed").status, 503)
        self.assertEqual(self.get(self.shop, "cached", If_None_Match=tags["cached"]).status, 503)
        self.assertEqual(self.get(self.shop, "range", Range="bytes=0-9").status, 503)
        self.assertEqual(self.get(self.shop, "app.js", Accept_Encoding="gzip").status, 503)
        for name, size in (("short", 10), ("long", 80_000)):
            (self.active / name).chmod(0o644)
            os.truncate(self.active / name, size)
        (self.active / "missing").unlink()
        (self.active / "pipe").unlink()
        os.mkfifo(self.active / "pipe")
        for name in ("short", "missing", "pipe"):
            self.assertEqual(self.get(self.shop, name).status, 503, name)
        # The long file needs no download, so any of those repairs may have restored it already.
        long = self.get(self.shop, "long")
        self.assertTrue(long.status == 503 or long.body == files["long"])
        self.await_status(self.shop, phase="failed", reason="7 files are missing or modified; waiting: no other")
        self.assertEqual(self.get(self.shop, "app.js", Accept_Encoding="gzip").body, files["app.js"])

        self.shop.stop()
        overwrite(self.active / "offline", 5)
        self.shop.start(self.seed)
        self.await_status(self.shop, phase="failed", reason="damaged")
        self.assertEqual(self.get(self.shop, "offline").status, 503)
        self.centre.start()
        self.await_repair(files)

    def test_a_file_that_changes_during_a_download_is_cut_off_but_new_links_are_harmless(self):
        video = os.urandom(12 << 20)
        self.publish({"video.mp4": video}, at=[self.shop])

        def download(meanwhile):
            with closing(http.client.HTTPConnection("127.0.0.1", timeout=60)) as connection:
                connection.sock = socket.socket()
                connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
                connection.sock.connect(("127.0.0.1", self.shop.http_port))
                connection.request("GET", "/content/web/video.mp4")
                response = connection.getresponse()
                meanwhile()
                return response.read()

        self.assertTrue(download(lambda: os.link(self.active / "video.mp4", self.sandbox.path / "link")) == video)
        self.assertNotIn("content_changed", self.shop.log.read_text())
        with self.assertRaises(http.client.IncompleteRead) as cut:
            download(lambda: overwrite(self.active / "video.mp4", len(video) - 1))
        self.assertTrue(video.startswith(cut.exception.partial))
        self.shop.wait_for_log("content_changed")
        self.await_repair({"video.mp4": video})

    @pytest.mark.smoke
    def test_a_lost_manifest_is_fetched_again(self):
        files = {"index.html": b"menu", "price": b"4.50"}
        self.publish(files, at=[self.shop])
        self.shop.stop()
        shutil.rmtree(self.shop.data / "content/.manifests")
        overwrite(self.active / "price", 0)
        self.shop.start(self.seed)
        self.await_repair(files)


class OldReleases(Content):
    def test_an_open_page_still_gets_its_hashed_assets(self):
        self.centre.start("--content-keep=2")
        old = {"main.3f9a1c7e.js": b"old script", "video.mp4": b"old video", "offer.json": b"withdrawn"}
        self.publish(old, at=[self.centre])
        video = "video.mp4?hash=" + self.get(self.centre, "video.mp4").headers["ETag"].strip('"')
        self.publish({"main.77b0e2d1.js": b"new script", "video.mp4": b"NEW VIDEO"}, at=[self.centre])
        self.publish({"main.c0ffee12.js": b"secret"}, f"--activate-at={utc_in(days=9):%Y-%m-%dT%H:%M}")
        for _ in ("running", "restarted"):
            eventually(lambda: self.get(self.centre, "main.3f9a1c7e.js").body == b"old script", "the old script")
            self.assertEqual(self.get(self.centre, video, Range="bytes=0-2").body, b"old")
            self.assertEqual(self.get(self.centre, "video.mp4?hash=v2").body, b"NEW VIDEO")
            for path in ("offer.json", "main.c0ffee12.js"):
                self.assertEqual(self.get(self.centre, path).status, 404)
            self.centre.stop()
            self.centre.start("--content-keep=2")
        self.publish({"video.mp4": b"third"}, "--cancel-scheduled", at=[self.centre])
        self.assertEqual(self.get(self.centre, "main.3f9a1c7e.js").status, 404)
        unknown = self.get(self.centre, video)
        self.assertEqual((unknown.body, unknown.headers["Cache-Control"]), (b"third", "no-cache"))

    def test_keep_and_prune(self):
        self.centre.start("--content-keep=5")
        for _ in range(5):
            self.publish({"video.mp4": os.urandom(65_536), "logo.png": b"shared"}, at=[self.centre])
        self.centre.stop()
        self.centre.start("--content-keep=4")
        eventually(lambda: self.stored(self.centre) == ["1.4", "1.6", "1.8", "1.10"], "four releases", 20)

        (plan,) = json.loads(self.centre.ctl("content", "prune", "--dry-run", "--json").stdout)["channels"]
        self.assertEqual(plan["removed"], [{"release": one, "freed_bytes": 65_536} for one in ("1.4", "1.6")])
        self.assertEqual(len(self.stored(self.centre)), 4)
        self.assertIn("removed web 1.6", self.centre.ctl("content", "prune", "web").stdout)
        self.assertEqual(self.stored(self.centre), ["1.8", "1.10"])
        self.assertEqual(len(list((self.centre.data / "content/web/trees").iterdir())), 2)
        self.assertEqual(self.centre.ctl("content", "prune", "other", check=False).returncode, ExitCode.NOT_FOUND)
        self.assertEqual(self.centre.admin("POST", "/v1/content/prune/web?dry_run=yes").status, 400)
        self.assertIn(self.centre.http("POST", "/v1/content/prune/web").status, (401, 403))
        self.centre.ctl("content", "rollback", "web")
        self.await_status(self.centre, active="1.11", phase="active")

    def start_on_small_disk(self, server, *flags):
        disk = self.sandbox.path / f"{server.name}-disk"
        disk.mkdir()
        script = 'mount -t tmpfs -o size=2m content "$0" && exec "$@"'
        if subprocess.run([*UNSHARE, "sh", "-c", script, disk, "true"], capture_output=True).returncode != 0:
            self.skipTest("needs a mount namespace")
        server.wrapper = [*UNSHARE, "sh", "-c", script, str(disk)]
        server.start(f"--content-directory={disk}", "--content-reserve=0", *flags)

    def test_old_releases_make_room_unless_that_would_not_help(self):
        servers = [self.centre, self.mesh.join("shop", "s1")]
        self.start_on_small_disk(servers[0])
        self.start_on_small_disk(servers[1], self.seed)
        for _ in range(4):
            self.publish({"video.mp4": os.urandom(600_000)}, at=servers)
        self.write({"video.mp4": os.urandom(1_000_000)})
        self.assertIn("bytes on disk", self.try_publish().stderr)
        self.assertEqual([self.stored(server) for server in servers], [["1.4", "1.6", "1.8"]] * 2)
        self.publish({"video.mp4": os.urandom(600_000)}, at=servers, channel="signs")
        self.assertEqual([self.stored(server) for server in servers], [["1.6", "1.8"]] * 2)


class Waiting(Content):
    def test_a_download_says_what_it_waits_for(self):
        shop = self.mesh.join("shop", "s1")
        self.centre.start()
        shop.start(self.seed, f"--content-hours={utc_in(hours=3):%H:%M}-{utc_in(hours=4):%H:%M}")
        self.publish({"index.html": b"menu"})
        self.await_status(shop, phase="fetching", reason="content.hours")
        for server in (shop, self.centre):
            server.stop()
            shutil.rmtree(server.data / "content")
        self.centre.start()
        shop.start(self.seed)
        self.await_status(shop, phase="fetching", reason="no connected server offers")


class Clocks(Content):
    def start(self, server, clock, *flags):
        # libfaketime hides the command line from a Swift program, so the settings go into the environment.
        ordinary = dict(self.sandbox.env)
        for name, _, value in (flag.removeprefix("--").partition("=") for flag in [*server.flags, *flags]):
            self.sandbox.env["MESH_" + name.upper().replace("-", "_")] = value
        self.set_clock(server, clock)
        self.sandbox.env |= {
            "LD_PRELOAD": str(FAKETIME),
            "FAKETIME_TIMESTAMP_FILE": str(server.data.with_suffix(".clock")),
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_CACHE_DURATION": "1",
        }
        server.start()
        self.sandbox.env = ordinary
        self.addCleanup(server.stop)

    def set_clock(self, server, clock):
        new = server.data.with_suffix(".new")
        new.write_text(clock)
        new.rename(server.data.with_suffix(".clock"))

    def is_blamed(self, server):
        return "clock_wrong" in [issue["code"] for issue in self.issues(server)]

    def issues(self, server):
        issues = server.admin("GET", "/v1/status").json()["issues"]
        return [issue for issue in issues if server.name in issue["message"]]

    def schedule(self, at, **delta):
        self.publish({"index.html": b"today"}, at=at)
        return self.publish({"index.html": b"later"}, f"--activate-at={utc_in(**delta):%Y-%m-%dT%H:%M}")

    def test_a_contradicted_clock_activates_nothing(self):
        gateway, neighbour = self.mesh.join("gateway", "s1"), self.mesh.join("neighbour", "s1")
        self.start(self.centre, "+0")
        self.start(gateway, "+0", self.seed, "--gateway-priority=9", "--content-patience=0")
        self.start(neighbour, "+0", f"--mesh-seeds={gateway.address}", "--content-patience=0")
        shop = [gateway, neighbour]
        self.schedule(shop, days=90)
        for server in shop:
            self.await_status(server, target="1.4", phase="ready")
        for wrong, right in (shop, reversed(shop)):
            self.set_clock(wrong, "+400d")
            eventually(lambda wrong=wrong: self.is_blamed(wrong), f"the alarm of {wrong.name}", 40)
            self.assertFalse(self.is_blamed(right) or self.is_blamed(self.centre))
            self.set_clock(wrong, "+0")
            eventually(lambda wrong=wrong: not self.is_blamed(wrong), "the end of the alarm")
        # The centre outranks the shop, but cannot move a plausible clock forward by months.
        self.set_clock(self.centre, "+400d")
        eventually(lambda: self.is_blamed(neighbour), "the centre's time to spread")
        for server in [self.centre, *shop]:
            self.assertEqual(self.get(server, "").body, b"today")
            self.assertEqual(server.log.read_text().count("release_active"), 1)

    def test_a_whole_shop_in_1970_follows_the_centre(self):
        gateway, neighbour = self.mesh.join("gateway", "s1"), self.mesh.join("neighbour", "s1")
        self.centre.start()
        self.start(gateway, "@1970-01-02 00:00:00", self.seed, "--gateway-priority=9")
        self.start(neighbour, "@1970-01-02 00:00:00", f"--mesh-seeds={gateway.address}")
        self.schedule([gateway, neighbour], minutes=-1)
        for server in (gateway, neighbour):
            self.await_status(server, active="1.4")
            eventually(lambda server=server: self.is_blamed(server), f"the alarm of {server.name}")

    def test_an_early_activation_is_undone_also_after_a_restart(self):
        self.start(self.centre, "+0")
        self.schedule([self.centre], days=90)
        for restarts in (False, True):
            self.set_clock(self.centre, "+400d")
            self.await_status(self.centre, active="1.4")
            if restarts:
                self.centre.stop()
                self.start(self.centre, "+0")
            self.set_clock(self.centre, "+0")
            self.await_status(self.centre, active="1.2", target="1.4")
            self.assertEqual(self.get(self.centre, "").body, b"today")
            self.centre.wait_for_log("release_early")
