# SPDX-License-Identifier: Apache-2.0
"""Folders as designers deliver them, published and fetched as a browser would."""

import hashlib
import mmap
import os
import re
import time
import unicodedata
import unittest
from urllib.parse import quote

from harness import ExitCode, Mesh, Sandbox, eventually

from ..command_line.test_terminal import screen, width


class PublishedFolders(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.server = Mesh(cls.sandbox).join("centre")
        cls.server.start()

    def publish(self, channel, paths, *flags, check=True):
        """Publish files that contain their own paths, and return what meshctl wrote to standard error."""
        for path in paths:
            file = self.sandbox.path / channel / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(path)
        result = self.server.ctl("content", "publish", channel, channel, "--keys=keys", *flags, check=check)
        if check:
            number = result.stdout.split()[1]
            eventually(lambda: self.get(f"{channel}/{paths[0]}").headers["Mesh-Release"] == number, "the release")
        return result.stderr

    def get(self, path, query="", headers=None):
        return self.server.http("GET", f"/content/{quote(path)}{query}", headers=headers)

    def test_composed_and_decomposed_names_are_the_same_file(self):
        paths = ["Fru\u0308hstu\u0308ck.txt", "Men\u00fc/Cre\u0300me.txt", "\ud55c\uae00.txt", "cafe\u0301/index.html"]
        self.publish("names", paths)
        for form in ("NFC", "NFD"):
            for path in paths:
                self.assertEqual(self.get("names/" + unicodedata.normalize(form, path)).body.decode(), path)
        self.assertEqual(self.get("names/caf\u00e9").status, 308)
        self.assertEqual(self.get("names/Fruhstuck.txt").status, 404)

    def test_redirects_keep_the_query_and_ranges_check_if_match(self):
        self.publish("web", ["index.html", "board/index.html"])
        for path, query in (("web", "?screen=4"), ("web/board", "?screen=3&name=a+b%26"), ("web/board", "")):
            self.assertEqual(self.get(path, query).headers["Location"], f"/content/{path}/{query}")
        for tag, status in ((self.get("web/").headers["ETag"], 206), ('"stale"', 412)):
            self.assertEqual(self.get("web/", headers={"Range": "bytes=1-", "If-Match": tag}).status, status)

    def test_media_types(self):
        types = {
            "clip.m4v": "video/mp4",
            "clip.vtt": "text/vtt; charset=utf-8",
            "SONG.M4A": "audio/mp4",
            "font.otf": "font/otf",
            "app.webmanifest": "application/manifest+json",
            "html": "application/octet-stream",
        }
        self.publish("media", list(types))
        self.assertEqual({path: self.get(f"media/{path}").headers["Content-Type"] for path in types}, types)

    def test_litter_is_left_out_with_a_message(self):
        litter = [".git/config", ".DS_Store", "img/Thumbs.db", "img/._logo.png", "~$menu.xlsx"]
        wanted = ["index.html", ".well-known/assetlinks.json", "img/logo.png"]
        message = self.publish("tidy", wanted + litter)
        self.assertIn("left out .DS_Store, .git, img/._logo.png, img/Thumbs.db, ~$menu.xlsx", message)
        self.assertEqual([self.get(f"tidy/{path}").status for path in wanted + litter], [200] * 3 + [404] * 5)
        self.assertNotIn("left out", self.publish("tidy", litter, "--include-all"))

    def test_a_single_page_app_gets_its_page_for_routes_but_not_for_missing_assets(self):
        files = ["index.html", "app.js", "help/index.html"]
        self.assertIn("must name an HTML file", self.publish("app", files, "--fallback=none.html", check=False))
        self.publish("app", files, "--fallback=index.html")
        for route in ("cart/17", "cart/", "users/j.doe"):
            response = self.get(f"app/{route}")
            self.assertEqual((response.status, response.body), (200, b"index.html"))
            self.assertEqual(response.headers["Content-Type"], "text/html; charset=utf-8")
        self.assertEqual(self.get("app/help/").body, b"help/index.html")
        self.assertEqual(self.get("app/missing.js").status, 404)
        self.assertIn("has a fallback page and this one has none", self.publish("app", files))
        self.assertEqual(self.get("app/cart/17").status, 404)


class ChunkCache(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.mesh = Mesh(cls.sandbox)
        cls.server = cls.mesh.join("centre")
        cls.server.start()

    def prepare(self, channel, files):
        """Write files, and let them age until their stamps can be trusted."""
        self.channel = channel
        self.folder = self.sandbox.path / channel
        self.folder.mkdir()
        self.cache = self.sandbox.path / f"{channel}-cache"
        self.sandbox.env["XDG_CACHE_HOME"] = str(self.cache)
        for name, data in files.items():
            (self.folder / name).write_bytes(data)
        time.sleep(0.15)

    def publish(self):
        """Publish at a terminal, check what is served, and return the amount that had to be read."""
        self.shown = screen(self.server, f"content publish {self.channel} {self.folder} --keys={self.mesh.keys}")
        self.assertRegex(self.shown, rf"{self.channel} 1\.\d+\n")
        for file in self.folder.iterdir():
            path = f"/content/{self.channel}/{file.name}"
            eventually(lambda path=path, file=file: self.server.http("GET", path).body == file.read_bytes(), path, 10)
        found = re.search(r"reading 0 B of (\S+ \S+)", self.shown)
        return found and found[1]

    def test_only_changed_files_are_read(self):
        self.prepare("menu", {"price": b"4.50", "photo": os.urandom(500 << 10)})
        self.assertEqual(self.publish(), "500.0 KiB")
        self.assertIn("\rsending 0 B of 500.0 KiB (0%), rate and time left unknown", self.shown)
        self.assertIsNone(self.publish())
        price = self.folder / "price"
        before = price.stat()
        for text in (b"4.60", b"4.70"):
            price.write_bytes(text)
            os.utime(price, ns=(before.st_atime_ns, before.st_mtime_ns))
            self.assertEqual(self.publish(), "4 B")

    def test_a_file_that_was_hashed_while_open_for_writing_is_read_again(self):
        self.prepare("offers", {"price": b"4.50"})
        self.publish()
        with (self.folder / "price").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            # Only the first write to a mapped page moves the stamp.
            mapped[:] = b"4.50"
            time.sleep(0.15)
            result = self.server.ctl("content", "publish", "offers", "offers", "--keys=keys", check=False)
            self.assertIn("is still being written", result.stderr)
            mapped[:] = b"4.60"
        self.assertEqual(self.publish(), "4 B")

    def test_a_damaged_or_unusable_cache_costs_only_time(self):
        self.prepare("board", {"price": b"4.50"})
        self.publish()
        (cache,) = (self.cache / "meshctl/chunks").iterdir()
        self.assertEqual((cache.stat().st_mode & 0o777, cache.parent.stat().st_mode & 0o777), (0o600, 0o700))
        intact = cache.read_bytes()
        for damaged in (intact[:-5] + bytes([intact[-5] ^ 1]) + intact[-4:], intact[:40], b""):
            cache.write_bytes(damaged)
            self.assertEqual(self.publish(), "4 B")
        cache.chmod(0o666)
        self.assertEqual(self.publish(), "4 B")
        for number in range(40):
            (cache.parent / f"other-{number}").touch()
        self.assertIsNone(self.publish())
        self.assertEqual((len(list(cache.parent.iterdir())), cache.exists()), (32, True))
        self.sandbox.env["XDG_CACHE_HOME"] = str(self.folder / "price")
        self.assertEqual(self.publish(), "4 B")

    def test_a_wrong_entry_is_refused_by_the_server_and_forgotten(self):
        self.prepare("till", {"price": b"4.50"})
        self.publish()
        (cache,) = (self.cache / "meshctl/chunks").iterdir()
        entries = cache.read_bytes()[32:]
        entries = entries[:-36] + bytes(32) + entries[-4:]
        cache.write_bytes(hashlib.blake2b(b"\1" + entries, digest_size=32).digest() + entries)
        result = self.server.ctl("content", "publish", "till", "till", "--keys=keys", check=False)
        self.assertEqual((result.returncode, result.stdout), (ExitCode.ERROR, ""))
        self.assertIn("till/price changed after it was hashed", result.stderr)
        self.assertEqual(self.publish(), "4 B")


def test_a_download_shows_its_rate_and_time_left_only_at_a_terminal(mesh):
    centre, shop = mesh.join("centre"), mesh.join("shop", "s1")
    centre.start()
    shop.start(f"--mesh-seeds={centre.address}", "--content-rate=64")
    folder = mesh.sandbox.path / "films"
    folder.mkdir()
    for number in range(8):
        (folder / f"film-{number}").write_bytes(os.urandom(512 << 10))
    assert "\x1b" not in centre.ctl("content", "publish", "films", "films", "--keys=keys").stderr
    line = r"films 1\.2 on s1/shop: \S+ \S+ of 4\.0 MiB \(\d+%\), \S+ \S+/s, \d+[sm] left"
    shown = eventually(lambda: re.search(line, screen(shop, "content status --watch")), "a rate")
    assert width(re.sub(r"\x1b\[.", "", shown.string)) <= 80
    assert " left" not in shop.ctl("content", "status", check=False).stdout
