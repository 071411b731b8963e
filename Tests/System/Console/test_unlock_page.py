# SPDX-License-Identifier: Apache-2.0
"""Shop staff unlock a sealed server from a till's browser."""

import unittest
from contextlib import suppress

from harness import Mesh, Sandbox, eventually, request
from harness.webdriver import LAN_HOST, chromium
from selenium.webdriver.common.by import By


class UnlockPage(unittest.TestCase):
    def test_a_typo_is_named_and_corrected(self):
        sandbox = self.enterContext(Sandbox())
        mesh = Mesh(sandbox)
        centre, shop = mesh.join("centre"), mesh.join("a", "shop", sealed=True)
        centre.start()
        shop.start("--mesh-seeds", centre.address)
        shop.stop()
        shop.start(f"--http-hosts={LAN_HOST}", wait=False)
        browser = self.enterContext(chromium(sandbox))

        def is_listening():
            with suppress(OSError):
                return shop.http("GET", "/livez")

        def submit(groups, expected):
            fields = browser.find_elements(By.NAME, "group")
            for index, text in groups.items():
                fields[index].clear()
                fields[index].send_keys(text)
            browser.find_element(By.TAG_NAME, "button").click()
            eventually(lambda: expected in browser.page_source, expected)

        eventually(is_listening, "the locked server's port")
        eventually(lambda: request(shop.page_port, "GET", "/livez").status == 200, "the page port")
        browser.get(f"http://{LAN_HOST}:{shop.page_port}/content/till/")
        browser.get(browser.execute_script("return document.links[0].href"))
        challenge = browser.find_element(By.ID, "challenge").text
        code = centre.ctl("unlock", "shop/a", f"--challenge={challenge}", "--confirm=a").stdout.strip().split("-")
        markup = '"><b>'
        submit(dict(enumerate(code)) | {4: markup}, "is not a digit")
        self.assertEqual(browser.find_elements(By.NAME, "group")[4].get_attribute("value"), markup)
        submit({4: code[3]}, "check group 5")
        submit({4: code[4]}, "This server is unlocked")
        shop.wait_for_log("meshd: ready")
        browser.refresh()
        self.assertEqual(browser.title, "This server is unlocked")
