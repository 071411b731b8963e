# SPDX-License-Identifier: Apache-2.0
"""Signing in, and the isolation of a session from published pages."""

import time
from pathlib import Path

from harness import eventually
from harness.webdriver import LAN_HOST
from selenium.webdriver.common.keys import Keys

from .console import OPERATOR, ConsoleTest, origin, publish, token


class Access(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.centre = cls.mesh.join("centre")
        flags = ["--http-loopback=token", "--content-open=true", "--content-listen=shared"]
        cls.centre.start(*flags, f"--http-hosts={LAN_HOST}")
        for name in ("menu", "wages"):
            cls.mesh.namespace(cls.centre, name, "register")
            cls.centre.ctl("put", name, "pos/1", "one")
        script = Path(__file__).with_name("published.js").read_text()
        publish(
            cls.centre, "page", {"index.html": '<body><script src="published.js"></script>', "published.js": script}
        )
        eventually(lambda: cls.centre.http("GET", "/content/page/").status == 200, "the page")
        cls.operator = token(cls.centre, "ops", OPERATOR)

    def sign_in(self, secret):
        self.type("token", secret, Keys.ENTER)

    def attempt(self, name, *arguments):
        return self.browser.execute_script("return attempts[arguments[0]](...arguments[1])", name, arguments)

    def open_published_page(self):
        self.browser.get(f"{origin(self.centre)}/content/page/")

    def other_window(self):
        own = self.browser.current_window_handle
        return own, eventually(lambda: set(self.browser.window_handles) - {own}, "a second window").pop()

    def test_sign_in_and_out(self):
        self.browser.get(origin(self.centre))
        self.see("Sign in to Holdfast")
        self.look("sign-in")
        self.sign_in("wrong")
        self.see("This token is not valid here.")
        self.sign_in(self.operator)
        self.click("Sync now")
        self.confirm("Sync")
        self.centre.wait_for_log("operator_action: POST /v1/sync by=token/ops")
        self.visit("/nowhere")
        self.see("There is no such page.")
        self.click("Access")
        self.click("Sign out")
        self.see("Sign in to Holdfast")

    def test_expired_token_returns_to_the_same_view(self):
        def shorten():
            return self.centre.admin("PATCH", "/v1/tokens/brief", {"expires_ms": int(time.time() * 1000) + 1000})

        self.open(self.centre)
        self.sign_in(token(self.centre, "brief", ["_operator:r"]))
        self.click("Content")
        self.see("Channels")
        eventually(lambda: shorten().status == 204, "an expiry that arrives before it has passed")
        self.see("The token “brief” has expired.")
        self.assertNotIn("Channels", self.text())
        self.sign_in(self.operator)
        self.see("Channels")

    def test_an_app_token_sees_only_its_records(self):
        self.open(self.centre, token(self.centre, "pos", ["menu:w:pos/"]))
        self.assertEqual(self.text("nav").split(), ["Data", "Access"])
        self.click("menu")
        self.click("pos/1")
        self.type("value", "two")
        self.click("Save")
        self.confirm("Save")
        self.centre.wait_for_log("operator_action: PUT /v1/records/menu/pos%2F1 by=token/pos")
        self.click("Data")
        self.see("menu")
        self.assertNotIn("wages", self.text())
        for address in ("/data/wages", "/site"):
            self.visit(address)
            self.see("_mesh:r" if address == "/site" else "wages:r", "Sign in with a token that allows this")

    def test_a_published_page_gets_no_window(self):
        self.open_published_page()
        self.assertEqual(self.attempt("frame"), "SecurityError")
        self.assertEqual([self.attempt("worker", scope) for scope in ("/", "/ui")], ["SecurityError"] * 2)
        self.assertEqual(self.attempt("worker", "./"), "registered")
        self.attempt("openWindow", "/ui")
        page, console = self.other_window()
        self.browser.switch_to.window(console)
        self.sign_in(self.operator)
        self.see("Everything is working.")
        self.browser.switch_to.window(page)
        held = self.attempt("heldWindow")
        self.assertTrue(held["closed"])
        self.assertNotIn("working", held["text"])
        self.assertEqual(self.attempt("request", "POST", "/v1/sync"), 401)

        # The page leaves a helper behind, and the user opens the console in the page's own tab.
        self.browser.switch_to.window(console)
        self.browser.close()
        self.browser.switch_to.window(page)
        self.attempt("openWindow", "/content/page/")
        _, helper = self.other_window()
        self.browser.execute_cdp_cmd("Page.bringToFront", {})
        self.browser.get(f"{origin(self.centre)}/ui#token={self.operator}")
        self.see("Everything is working.")
        self.browser.switch_to.window(helper)
        self.assertIsNone(self.attempt("opener"))
        self.browser.close()
        self.browser.switch_to.window(page)
        self.browser.get_log("browser")  # It reports the refused attempts.

    def test_a_published_page_finds_nothing_left_behind(self):
        self.open(self.centre, self.operator)
        self.visit("/record/wages?key=pos/1")
        self.see("Current value")
        self.open_published_page()
        self.assertEqual(self.attempt("stores"), ["", {}, {}, [], []])
        self.assertEqual(self.browser.get_cookies(), [])
        self.assertNotIn(self.operator, str(self.attempt("history")))
        self.assertEqual(self.attempt("request", "GET", "/v1/records/wages/pos%2F1?siblings=all", "force-cache"), 401)
        self.browser.execute_script("history.back()")
        self.see("Sign in to Holdfast")

    def test_without_window_isolation_only_read_only_tokens_sign_in(self):
        self.open(self.centre, host=LAN_HOST)
        self.sign_in(self.operator)
        self.see("This token can make changes", "content.listen")
        self.sign_in(token(self.centre, "manager", ["_operator:r"]))
        self.see("Everything is working.")
        self.browser.get_log("browser")  # It reports that it ignores the opener policy.

    def test_a_session_survives_a_reload_by_default(self):
        other = self.mesh.join("second")
        other.start("--http-loopback=token")
        self.open(other, token(other, "reloaded", OPERATOR))
        self.click("Access")
        self.browser.refresh()
        self.see("Ends when you close this tab")
