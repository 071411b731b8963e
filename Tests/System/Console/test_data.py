# SPDX-License-Identifier: Apache-2.0
"""Browsing, editing and querying records."""

import base64
from urllib.parse import quote

from console import OPERATOR, ConsoleTest, token
from harness import eventually
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

JSON = {"Content-Type": "application/json"}
BIG = "9007199254740993"


class Data(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.centre = cls.mesh.join("centre")
        cls.centre.start()
        for name, merge in {"menu": "register", "notes": "register", "products": "fields", "stock": "counter"}.items():
            cls.mesh.namespace(cls.centre, name, merge)
        cls.centre.ctl("index", "create", "menu", "cents:number", "--text=name")
        dishes = [{"op": "put", "key": f"soup/{n:02}", "value": {"name": f"Soup {n}", "cents": n}} for n in range(60)]
        cls.centre.http("POST", "/v1/batch", {"namespace": "menu", "writes": dishes})
        cls.operator = token(cls.centre, "ops", OPERATOR)

    def setUp(self):
        self.open(self.centre, self.operator)

    def value(self, path):
        return self.centre.http("GET", f"/v1/records/{path}").body

    def save(self):
        self.click("Save")
        self.confirm("Save")

    def test_browse_and_filter(self):
        self.click("Data")
        self.see("menu", "products", "counter")
        self.look("namespaces")
        self.click("menu")
        self.see("soup/49")
        self.click("Next page")
        self.see("soup/59")
        self.assertNotIn("soup/49", self.text())
        Select(self.control("where")).select_by_value("cents")
        Select(self.control("is")).select_by_value("lt")
        self.type("value", "3", Keys.ENTER)
        self.see("soup/02")
        self.assertNotIn("soup/03", self.text())
        self.look("records")
        self.type("prefix", "salad", Keys.ENTER)
        self.see("No records match.")
        self.browser.back()
        self.see("soup/02")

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

    def test_create_edit_and_delete(self):
        self.visit("/data/notes")
        self.click("New record")
        self.type("key", "a b+c/ä?#")
        self.type("value", "{")
        self.click("Save")
        self.click("Save", within="//dialog")
        self.see("JSON", within="dialog .failure")
        self.click("Cancel")
        self.type("value", f'{{"id":{BIG},"price":1.10}}')
        self.save()
        path = f"notes/{quote('a b+c/ä?#')}"
        self.see("Current value")
        self.control("value").send_keys(Keys.END, Keys.LEFT, ',"x":1')
        self.save()
        self.assertEqual(self.value(path), f'{{"id":{BIG},"price":1.10,"x":1}}'.encode())
        self.centre.wait_for_log("operator_action: PUT /v1/records/notes/a%20b%2Bc", count=2)
        # The page loads the saved record again, and must not get the next write instead.
        self.see("42 B")
        self.look("record")
        self.centre.http("PUT", f"/v1/records/{path}", b"2", JSON)
        self.click("Save")
        self.click("Save", within="//dialog")
        self.see("Someone else changed this record.")
        self.click("Cancel")
        self.click("Reload")
        self.see("1 B")
        self.click("Delete")
        self.confirm("Delete")
        self.assertEqual(self.centre.http("GET", f"/v1/records/{path}").status, 404)

    def test_saving_changes_no_byte(self):
        for index, body in enumerate([bytes(range(256)), b"one\r\ntwo\r", "\ufeffmark\n\n".encode(), b""]):
            with self.subTest(body):
                path = f"/v1/records/notes/bytes/{index}"
                before = self.centre.http("PUT", path, body, {"Content-Type": "application/x-test"})
                self.visit(f"/record/notes?key=bytes/{index}")
                self.see(f"bytes/{index}", "Current value")
                if index == 0:
                    self.assertEqual(base64.b64decode(self.control("value").get_property("value")), body)
                self.save()
                after = self.centre.http("GET", path)
                self.assertNotEqual(after.headers["ETag"], before.headers["ETag"])
                self.assertEqual((after.body, after.headers["Content-Type"]), (body, "application/x-test"))

    def test_counter(self):
        self.visit("/record/stock")
        self.type("key", "shirt")
        self.type("by", "10", Keys.ENTER)
        self.confirm("Add")
        self.see('"value": 10')
        self.type("by", "-3", Keys.ENTER)
        self.confirm("Add")
        self.see('"value": 7')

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

    def test_conflicts(self):
        shop = self.mesh.join("office", "soho")
        shop.start(f"--mesh-seeds={self.centre.address}")
        eventually(lambda: shop.http("GET", "/v1/records/products").status == 200, "the namespaces")
        shop.wait_until_caught_up()
        shop.stop()
        loser = f'{{"name":"Leek soup","id":{BIG},"cents":450}}'.encode()
        self.centre.http("PUT", "/v1/records/notes/leek", loser, JSON)
        self.centre.http("PUT", "/v1/records/products/shirt", f'{{"id":{BIG},"shelf":"A1"}}'.encode(), JSON)
        self.centre.stop()
        shop.start()
        shop.http("PUT", "/v1/records/notes/leek", loser.replace(b"450", b"480"), JSON)
        shop.http("PUT", "/v1/records/products/shirt", {"id": 1, "shelf": "B7"})
        self.centre.start(f"--mesh-seeds={shop.address}")
        eventually(lambda: len(self.centre.http("GET", "/v1/conflicts").json()["conflicts"]) == 2, "the conflicts")

        self.visit("/conflicts")
        self.click("leek")
        self.see("hq/centre", "soho/office", BIG)
        marked = [mark.text.strip() for mark in self.browser.find_elements("tag name", "mark")]
        self.assertEqual(marked, ['"cents": 480', '"cents": 450'])
        self.look("conflict")
        self.click("Keep this version", within="//article[contains(., 'hq/centre')]")
        self.confirm("Keep")
        self.assertEqual(self.value("notes/leek"), loser)

        self.visit("/conflicts")
        self.click("shirt")
        self.find(f"//article[contains(., '{BIG}')]//input").click()
        self.look("conflict-fields")
        self.click("Resolve")
        self.confirm("Keep")
        self.assertEqual(self.value("products/shirt"), f'{{"id":{BIG},"shelf":"B7"}}'.encode())
        self.visit("/conflicts")
        self.see("No conflicts.")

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
