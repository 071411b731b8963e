# SPDX-License-Identifier: Apache-2.0
"""A release's files, its changes and its page. The shop serves content on its own port, and the centre does not."""

import tempfile
import time
from pathlib import Path

from harness import eventually, free_port
from harness.webdriver import LAN_HOST
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from .console import OPERATOR, ConsoleTest, on_every_screen, token

ODD_NAME = "offers/café #1 100%.txt"
PAGE = {"index.html": '<body><script src="menu.js"></script>'}
AUTUMN = {**PAGE, "menu.js": "document.body.append('Soup 4.20')"}
WINTER = {**PAGE, "menu.js": "document.body.append('Soup 4.50')", "goose.jpg": "g" * 3072, "hours.txt": "9-5"}
SPRING = {**PAGE, "menu.js": "document.body.append('Soup 4.80')", ODD_NAME: "Two for one", "hours.txt": "9-5, Sun 10-4"}


def bearer(secret):
    return {"Authorization": f"Bearer {secret}"}


class Releases(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        flags = ["--http-loopback=token", f"--http-hosts={LAN_HOST}"]
        cls.centre, cls.shop = cls.mesh.join("centre"), cls.mesh.join("office", "york")
        cls.centre.start(*flags)
        cls.publish("kiosk", AUTUMN, "--message=Autumn menu")
        cls.publish("kiosk", WINTER, "--message=Winter menu")
        cls.publish("kiosk", SPRING, "--message=Spring menu")
        cls.shop.start(*flags, f"--mesh-seeds={cls.centre.address}", f"--content-listen=127.0.0.1:{free_port()}")
        eventually(lambda: b"4.80" in cls.shop.admin("GET", "/content/kiosk/menu.js").body, "the shop's page")
        cls.viewer = token(cls.centre, "viewer", ["_content:r"])
        cls.manager = token(cls.shop, "manager", ["_content:r"])
        cls.operator = token(cls.centre, "ops", OPERATOR)

    @classmethod
    def publish(cls, channel, files, *options):
        directory = Path(tempfile.mkdtemp(dir=cls.sandbox.path))
        for name, text in files.items():
            (directory / name).parent.mkdir(exist_ok=True)
            (directory / name).write_text(text)
        cls.centre.ctl("content", "publish", channel, directory, "--keys=keys", *options)

    def rows(self):
        return self.browser.execute_script(
            "return [...document.querySelectorAll('.release-files li')].map(r => [...r.children].map(c => c.innerText))"
        )

    def follow(self, label):
        """Click a link that opens a tab, and switch to that."""
        before = set(self.browser.window_handles)
        self.click(label)
        self.browser.switch_to.window(eventually(lambda: set(self.browser.window_handles) - before, "a tab").pop())

    def close_tab(self):
        self.browser.close()
        self.browser.switch_to.window(self.browser.window_handles[0])

    @on_every_screen
    def test_compare_two_releases(self):
        self.open(self.centre, self.viewer)
        self.click("kiosk")
        self.see("Open page")
        self.look("release-channel")
        self.click("Files and changes")
        self.see("From 1.4 to 1.6: 1 added, 1 removed, 2 changed, 1 unchanged")
        expected = [
            ["Removed", "goose.jpg", "3 KiB"],
            ["Changed", "hours.txt", "13 B (10 B larger)"],
            ["Changed", "menu.js", "33 B (same size)"],
            ["Added", ODD_NAME, "11 B"],
        ]
        self.assertEqual(self.rows(), expected)
        self.look("release-changes")
        Select(self.control("base")).select_by_visible_text("1.2 Autumn menu")
        self.see("From 1.2 to 1.6: 2 added, 0 removed, 1 changed, 1 unchanged")
        self.click("All files")
        self.see("index.html")
        self.assertEqual(self.rows(), [[name, f"{len(text)} B"] for name, text in sorted(SPRING.items())])

    def test_paging_and_search(self):
        self.publish("photos", {f"Dish-{index:03}.jpg": "" for index in range(120)}, "--allow-empty")
        self.open(self.centre, self.viewer)
        self.visit("/content/photos/1.2")
        self.see("1 to 50 of 120 files", "has no start page")
        self.assertNotIn("Open page", self.text())
        for label, first, last in (("Next", 50, 100), ("Next", 100, 120), ("Previous", 50, 100)):
            self.click(label)
            self.see(f"{first + 1} to {last} of 120 files")
            self.assertEqual([name for name, _ in self.rows()], [f"Dish-{i:03}.jpg" for i in range(first, last)])
        self.look("release-files")
        self.type("search", "dISH-11", Keys.ENTER)
        self.see("Dish-119")
        self.assertEqual(len(self.rows()), 10)
        self.type("search", "soup", Keys.ENTER)
        self.see("No file has “soup” in its name.")

    def test_the_page_opens_without_the_consoles_token(self):
        for server, secret, host in ((self.centre, self.viewer, LAN_HOST), (self.shop, self.manager, "127.0.0.1")):
            self.open(server, secret, host)
            self.visit("/content/kiosk/1.6")
            self.follow("Open page")
            self.see("Soup 4.80")
            found = self.browser.execute_script(
                """return fetch('/v1/content').then(({status}) =>
                [status, opener, document.referrer, document.cookie, location.search, sessionStorage.length])"""
            )
            self.assertEqual(found, [401, None, "", "", "", 0])
            self.assertNotIn(secret, str(self.browser.get_cookies()))
            self.close_tab()
            self.follow(ODD_NAME)
            self.see("Two for one")
            self.close_tab()
        self.open(self.shop, self.manager, LAN_HOST)
        self.click("kiosk")
        self.see("The page opens only on the server itself")
        self.assertNotIn("Open page", self.text())
        self.browser.get_log("browser")  # It reports that it ignores the opener policy.

    def test_a_pass_shows_only_served_files_and_ends_with_its_token(self):
        self.publish("sale", {"index.html": "Full price"})
        self.publish("sale", {"index.html": "Half price", "sale.txt": "x"}, "--activate-at=2099-01-01T06:00")
        http = self.centre.http
        guest = bearer(token(self.centre, "guest", ["_content:r"]))
        secret = http("POST", "/v1/content/pass", headers=guest).json()["pass"]
        cookie = {"Cookie": f"mesh_pass={secret}"}
        self.assertEqual(
            http("GET", f"/content/sale/?a=1&mesh_pass={secret}").headers["Location"], "/content/sale/?a=1"
        )
        self.assertEqual(http("GET", "/content/sale/", headers=cookie).body, b"Full price")
        self.assertEqual(http("GET", "/content/sale/sale.txt", headers=cookie).status, 404)
        till = bearer(token(self.centre, "till", ["*:w"]))
        for headers, status in ((cookie, 401), (bearer(secret), 401), (till, 403)):
            self.assertEqual(http("GET", "/v1/content/files/sale/1.4", headers=headers).status, status)
            self.assertEqual(http("POST", "/v1/content/pass", headers=headers).status, status)
        self.centre.admin("DELETE", "/v1/tokens/guest")
        self.assertEqual(http("GET", "/content/sale/", headers=cookie).status, 401)
        self.assertIn(b"has expired", http("GET", f"/content/sale/?mesh_pass={secret}").body)

    def test_bad_requests_name_their_cause(self):
        for rest, status, cause in (
            ("kiosk/new", 400, "'new'"),
            ("kiosk/1.6?base=old", 400, "'old'"),
            ("kiosk/1.6?offset=-1", 400, "offset"),
            ("kiosk/1.6?limit=1001", 400, "limit"),
            ("kiosk/1.6?base=9.2", 404, "9.2"),
            ("nothing/1.2", 404, "'nothing'"),
        ):
            response = self.centre.admin("GET", f"/v1/content/files/{rest}")
            self.assertEqual(response.status, status, rest)
            self.assertIn(cause, response.json()["detail"])
        self.assertEqual(
            self.centre.admin("GET", f"/v1/content/files/kiosk/1.6?offset={2**63 - 1}").json()["files"], []
        )

    def test_a_shop_says_what_it_lacks(self):
        self.publish("bath-only", AUTUMN, "--to=site:bath")
        self.publish("board", AUTUMN, "--stage=site:hq")
        self.open(self.shop, self.manager)
        self.click("board")
        self.see("Open at other sites", "does not serve a release yet")
        self.click("Files and changes")
        self.see("The files of 1.2 are not on this server.", "this site's turn")
        self.visit("/content/kiosk/1.6")
        self.see("1.4 is not here to compare with", "index.html")
        self.visit("/content/kiosk/1.6?base=1.2")
        self.see("The files of 1.2 are not on this server.", "most recent releases", "at the centre")
        self.look("release-missing")
        self.assertEqual(self.shop.admin("GET", "/v1/content/files/bath-only/1.2").status, 404)

    def test_a_pruned_release(self):
        for files in (AUTUMN, WINTER, SPRING):
            self.publish("old", files)
        self.open(self.centre, self.viewer)
        self.visit("/content/old/1.2")
        self.see("menu.js", "Only the release in use can be opened: 1.6")
        self.centre.admin("POST", "/v1/content/prune/old")
        self.see("The files of 1.2 are not on this server.")

    def test_a_rollback_has_its_own_time_and_reverses_the_changes(self):
        self.publish("window", AUTUMN)
        self.publish("window", WINTER)
        before = int(time.time() * 1000)
        self.centre.admin("POST", "/v1/content/rollback/window")

        def rollback_times(server):
            channels = server.admin("GET", "/v1/content").json()["channels"]
            return [one["created_ms"] for channel in channels for one in channel["releases"] if "rollback_of" in one]

        [at_shop] = eventually(lambda: rollback_times(self.shop), "the rollback")
        self.assertGreaterEqual(at_shop, before)
        self.assertEqual(rollback_times(self.centre), [at_shop])
        self.open(self.centre, self.viewer)
        self.visit("/content/window/1.5")
        self.see("Rollback to 1.2", "From 1.4 to 1.5: 0 added, 2 removed, 1 changed")
        Select(self.control("base")).select_by_value("1.2")
        self.see("The two releases have the same files.")

    def test_audit_entries_are_sentences(self):
        self.mesh.namespace(self.centre, "notes", "register", "site")
        self.centre.http("PUT", "/v1/records/notes/a%2Bb%20c?site=york", "x", bearer(self.operator))
        self.centre.http("PUT", "/v1/records/notes/%241%2F%C3%A9?site=hq", "x", bearer(self.operator))
        self.centre.http("DELETE", "/v1/records/notes/%241%2F%C3%A9", headers=bearer(self.operator))
        self.open(self.centre, self.operator)
        self.click("Access")
        self.see("ops saved “a+b c” in notes at york", "ops deleted “$1/é” from notes")
