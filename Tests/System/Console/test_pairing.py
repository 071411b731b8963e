# SPDX-License-Identifier: Apache-2.0
"""Pairing a phone. The phone is a tab that uses the server's LAN name, and so has storage of its own."""

import subprocess
from pathlib import Path

from harness import Mesh, Sandbox, eventually, free_port
from harness.webdriver import LAN_HOST

from .console import OPERATOR, ConsoleTest, on_every_screen, origin, publish, start_with_clock_offset, token

NOTHING_STORED = ["", {}, {}]


class Pairing(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.centre = cls.mesh.join("centre")
        cls.content_port = free_port()
        cls.lan = origin(cls.centre, LAN_HOST)
        cls.start()
        cls.mesh.namespace(cls.centre, "menu", "register")
        script = Path(__file__).with_name("published.js").read_text()
        page = '<body><script src="published.js"></script>'
        publish(cls.centre, "page", {"index.html": page, "published.js": script})
        cls.operator = token(cls.centre, "ops", OPERATOR)

    @classmethod
    def start(cls, shares_origin=False):
        flags = ["--http-loopback=token", "--content-open=true", f"--http-hosts={LAN_HOST}", f"--http-urls={cls.lan}"]
        pages = "shared" if shares_origin else f"127.0.0.1:{cls.content_port}"
        cls.centre.start(*flags, f"--content-listen={pages}")

    def restart(self, shares_origin=False):
        self.centre.stop()
        self.start(shares_origin)

    def tearDown(self):
        # Over plain HTTP, Chromium reports that it ignores the opener policy.
        messages = [entry["message"] for entry in self.browser.get_log("browser") if entry["source"] != "network"]
        super().tearDown()
        self.assertEqual([message for message in messages if "Cross-Origin-Opener-Policy" not in message], [])

    def scan(self):
        image = self.sandbox.path / "code.png"
        code = self.find("//*[@class='qr']")
        self.browser.execute_script("arguments[0].scrollIntoView({block: 'center'})", code)
        self.browser.save_screenshot(str(image))
        return subprocess.check_output(["zbarimg", "--raw", "--quiet", "--nodbus", image], text=True).strip()

    def new_tab(self, url):
        self.browser.switch_to.new_window("tab")
        self.resize(self.screen)
        self.browser.get(url)
        return self.browser.current_window_handle

    def pair(self, name):
        self.browser.get(self.centre.ctl("session", "pair", "--name", name).stdout.strip())
        self.click("Sign in on this device")
        self.see(f"{name}-", within="header")

    def stored(self):
        return self.browser.execute_script("return [document.cookie, {...localStorage}, {...sessionStorage}]")

    def wait_until_revoked(self, name):
        eventually(lambda: name not in self.centre.ctl("session", "list").stdout, "the session to be revoked")

    @on_every_screen
    def test_pair_a_phone_and_revoke_it(self):
        desk = self.browser.current_window_handle
        self.open(self.centre, self.operator)
        self.click("Access")
        self.type("phone", "front desk")
        self.click("Show QR code")
        link = self.scan()
        self.assertTrue(link.startswith(f"{self.lan}/ui/#pair="), link)
        self.look("pair-code")

        # A link preview loads the page and runs its scripts.
        self.new_tab(link)
        self.see("Sign in to Holdfast at hq", "Sign in on this device")
        self.assertEqual(self.browser.current_url, f"{self.lan}/ui")
        self.look("pair-consent")
        self.browser.get(link)
        self.click("Sign in on this device")
        self.click("Access")
        self.browser.refresh()
        self.see("Stays signed in on this device", "Read records of all namespaces")
        self.assertNotIn("Pair a phone", self.text())
        self.look("pair-device")
        self.browser.get(link)
        self.click("Sign in on this device")
        self.see("already used")
        phone = self.new_tab(f"{self.lan}/ui")
        self.see("Everything is working.")

        self.browser.switch_to.window(desk)
        self.see("is signed in", "signed in with a pairing link")
        self.look("pair-list")
        self.click("Revoke", within="//tr[contains(., 'front-desk-')]")
        self.confirm("Revoke")
        self.browser.switch_to.window(phone)
        self.see("This device's access was revoked.", "meshctl token create --site hq ")
        self.look("pair-revoked")
        self.click("Sign out")
        self.assertEqual(self.stored(), NOTHING_STORED)

    def test_a_session_outlasts_a_wrong_server_clock(self):
        # A mesh of its own keeps the wrong time from the other tests.
        server = Mesh(self.enterContext(Sandbox())).join("centre")
        flags = [f"--content-listen=127.0.0.1:{free_port()}", f"--http-hosts={LAN_HOST}"]
        flags.append(f"--http-urls={origin(server, LAN_HOST)}")
        server.start(*flags)
        self.browser.get(server.ctl("session", "pair", "--name=patient").stdout.strip())
        self.click("Sign in on this device")
        self.see("patient-", within="header")
        server.stop()
        start_with_clock_offset(server, 3 * 365, *flags)
        self.browser.refresh()
        self.see("Your session has ended.")
        self.assertNotEqual(self.stored(), NOTHING_STORED)
        self.see("clock is ahead")
        self.look("pair-clock")
        server.stop()
        server.start(*flags)
        self.click("Try again")
        self.see("patient-", within="header")

    def test_a_session_outlasts_a_restart_and_an_outage_until_sign_out(self):
        self.pair("lasting")
        self.restart()
        self.browser.execute_cdp_cmd("Network.enable", {})
        self.browser.execute_cdp_cmd("Network.setBlockedURLs", {"urls": ["*/v1/*"]})
        self.browser.refresh()
        self.see("This page keeps trying.")
        self.browser.execute_cdp_cmd("Network.setBlockedURLs", {"urls": []})
        self.click("Access")
        self.click("Sign out")
        self.wait_until_revoked("lasting")
        self.assertEqual(self.stored(), NOTHING_STORED)

    def test_published_pages_and_stored_values_cannot_use_a_session(self):
        headers = {"Authorization": f"Bearer {self.operator}", "Content-Type": "text/html"}
        self.assertLess(self.centre.http("PUT", "/v1/records/menu/page", b"<h1>value</h1>", headers).status, 300)
        self.pair("isolated")
        self.browser.get(f"http://{LAN_HOST}:{self.content_port}/content/page/")
        self.assertEqual(self.stored(), NOTHING_STORED)
        self.assertEqual(self.browser.get_cookies(), [])
        self.assertEqual(self.browser.execute_script("return attempts.request('GET', '/v1/whoami')"), 401)
        self.browser.get(f"{self.lan}/v1/records/menu/page")
        self.see("a valid token is required")
        self.assertEqual(self.browser.execute_script("return origin"), "null")

    def test_nothing_is_stored_where_published_pages_share_the_origin(self):
        self.pair("earlier")
        self.browser.get("about:blank")
        self.restart(shares_origin=True)
        self.addCleanup(self.restart)
        self.browser.get(f"{self.lan}/ui")
        self.see("Your session has ended.")
        self.assertEqual(self.stored(), NOTHING_STORED)
        self.pair("brief")
        self.assertEqual(self.stored(), NOTHING_STORED)
        self.browser.get(f"{self.lan}/content/page/")
        self.assertEqual(self.browser.execute_script("return attempts.request('GET', '/v1/whoami')"), 401)
        self.wait_until_revoked("brief")
        self.open(self.centre, self.operator)
        self.click("Access")
        self.see("A reload will sign the phone out", "content.listen")

    def test_a_worker_from_before_content_had_its_own_port_is_removed(self):
        self.restart(shares_origin=True)
        self.browser.get(f"{origin(self.centre)}/content/page/")
        self.assertEqual(self.browser.execute_script("return attempts.worker('./')"), "registered")
        self.restart()
        self.open(self.centre, self.operator)
        self.assertEqual(self.browser.execute_script("return navigator.serviceWorker.getRegistrations()"), [])

    def test_a_link_cuts_off_a_page_that_copies_the_opener_policy(self):
        self.restart(shares_origin=True)
        self.addCleanup(self.restart)
        # Loopback stands in for HTTPS, which opener policies and service workers need.
        secure, page = origin(self.centre), self.browser.current_window_handle
        self.browser.get(f"{secure}/content/page/")
        self.browser.execute_script("attempts.worker('./'); return navigator.serviceWorker.ready.then(String)")
        self.browser.get(f"{secure}/content/page/same-opener-policy")
        self.browser.execute_script("sessionStorage.clear(); attempts.openWindow('/ui')")
        held = "return attempts.heldWindow().text"
        eventually(lambda: "Sign in" in self.browser.execute_script(held), "the page to read the console")
        self.browser.switch_to.window((set(self.browser.window_handles) - {page}).pop())
        self.browser.get(self.centre.ctl("session", "pair").stdout.strip().replace(self.lan, secure))
        self.click("Sign in on this device")
        self.see("Everything is working.")
        self.browser.switch_to.window(page)
        self.assertTrue(self.browser.execute_script("return held.closed"))
        self.assertNotIn("working", self.browser.execute_script(held))

    def test_a_cancelled_code_signs_nobody_in(self):
        self.open(self.centre, self.operator)
        self.click("Access")
        self.click("Show QR code")
        link = self.control("link").get_attribute("value")
        self.click("Cancel code")
        self.see("The code is cancelled")
        self.browser.get(link)
        self.click("Sign in on this device")
        self.see("Ask for a new QR code.")
