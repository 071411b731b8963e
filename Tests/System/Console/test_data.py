# SPDX-License-Identifier: Apache-2.0
"""Watching and querying records."""

from urllib.parse import quote

from harness import eventually
from selenium.webdriver.common.keys import Keys

from .console import OPERATOR, ConsoleTest, token


class Data(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.centre = cls.mesh.join("centre")
        cls.centre.start()
        for name in ("menu", "notes"):
            cls.mesh.namespace(cls.centre, name, "register")
        cls.centre.ctl("index", "create", "menu", "cents:number", "--text=name")
        dishes = [{"op": "put", "key": f"soup/{n:02}", "value": {"name": f"Soup {n}", "cents": n}} for n in range(60)]
        cls.centre.http("POST", "/v1/batch", {"namespace": "menu", "writes": dishes})
        cls.operator = token(cls.centre, "ops", OPERATOR)

    def setUp(self):
        self.open(self.centre, self.operator)

    def test_watch_live_and_pause_while_hidden(self):
        self.visit("/data/notes?prefix=live/")
        self.click("Watch live")
        self.see("Watching")
        self.centre.http("PUT", "/v1/records/notes/live/1", b"first")
        self.see("first", within="[aria-label='Live changes']")
        self.see("live/1", within="[aria-label=Records]")
        self.browser.execute_script(
            "window.signals = []; const real = fetch;"
            "window.fetch = (url, options) => (signals.push([document.hidden, options.signal]), real(url, options));"
            "document.onvisibilitychange = () => (window.wasHidden ||= document.hidden)"
        )
        console = self.browser.current_window_handle
        self.browser.switch_to.new_window("tab")
        self.centre.http("PUT", "/v1/records/notes/live/2", b"second")
        self.browser.close()
        self.browser.switch_to.window(console)
        self.see("second", within="[aria-label='Live changes']")
        eventually(lambda: self.browser.execute_script("return wasHidden && signals.length"), "a new request")
        self.assertFalse(self.browser.execute_script("return signals.some(([isHidden]) => isHidden)"))
        self.look("live")

    def test_markup_is_text(self):
        key, value = "<img src=x onerror=alert(1)>", "</textarea><script>alert(2)</script><b>bold"
        self.centre.http("PUT", f"/v1/records/notes/{quote(key)}", value.encode(), {"Content-Type": "text/html"})
        self.visit("/data/notes?prefix=%3C")
        self.see(key, value)
        self.assertEqual(self.browser.find_elements("css selector", "main :is(img, script, b)"), [])
        self.click(key)
        self.see("Current value")
        self.assertEqual((self.text("h1"), self.control("value").get_property("value")), (key, value))
        self.assertEqual(self.browser.find_elements("css selector", "main :is(img, script, b)"), [])
        self.look("markup")

    def test_sql_and_csv(self):
        self.visit("/sql")
        self.type("sql", "SELECT nonsense FROM menu", Keys.CONTROL, Keys.ENTER)
        self.see("nonsense", within=".failure")
        self.type("sql", "SELECT key, cents FROM menu WHERE cents < 2 ORDER BY key")
        self.click("Run")
        self.see("2 rows", "soup/01", within="[aria-label=Result]")
        self.look("sql")
        self.click("Download CSV")
        file = self.sandbox.path / "downloads/result.csv"
        eventually(lambda: file.exists() and file.stat().st_size, "the download")
        self.assertEqual(file.read_text().splitlines(), ["key,cents", "soup/00,0", "soup/01,1"])
