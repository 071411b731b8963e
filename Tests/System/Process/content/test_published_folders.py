# SPDX-License-Identifier: Apache-2.0
"""Folders as designers deliver them, published and fetched as a browser would."""

import unicodedata
import unittest
from urllib.parse import quote

from harness import Mesh, Sandbox, eventually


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
