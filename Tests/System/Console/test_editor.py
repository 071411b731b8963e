# SPDX-License-Identifier: Apache-2.0
"""Editing records of every kind, and resolving conflicts."""

import base64
import json
import random
import time
from datetime import datetime
from urllib.parse import quote

from harness import eventually
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from .console import OPERATOR, ConsoleTest, on_every_screen, token

JSON = {"Content-Type": "application/json"}
BIG = "9007199254740993"
DIALOG = "dialog[open]"
SCHEMA = {
    "required": ["name", "price"],
    "properties": {
        "name": {"type": "string"},
        "price": {"type": "number", "minimum": 0, "description": "In pounds, with VAT"},
        "size": {"enum": ["S", "L"]},
    },
}


class RecordTest(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.centre = cls.mesh.join("centre")
        cls.centre.start()
        for name, merge in {"notes": "register", "products": "fields", "orders": "log", "stock": "counter"}.items():
            cls.mesh.namespace(cls.centre, name, merge)
        cls.mesh.namespace(cls.centre, "menu", "register", audience="site")
        cls.centre.admin("PUT", "/v1/schemas/menu", SCHEMA)
        cls.operator = token(cls.centre, "ops", OPERATOR)
        cls.shop = cls.mesh.join("office", "leeds")
        cls.shop.start(f"--mesh-seeds={cls.centre.address}")
        eventually(lambda: cls.shop.http("GET", "/v1/records/menu").status == 200, "the namespaces")
        cls.shop.wait_until_caught_up()
        cls.shop.stop()

    def setUp(self):
        self.open(self.centre, self.operator)

    def get(self, path):
        return self.centre.http("GET", f"/v1/records/{path}")

    def value(self, path):
        return self.get(path).body.decode()

    def deadline(self, path):
        return datetime.fromisoformat(self.get(path).headers["Mesh-Expires"]).timestamp()

    def show(self, namespace, key, site=""):
        self.visit(f"/record/{namespace}?key={quote(key)}" + (site and f"&site={site}"))
        self.see(key, within="h1")

    def pick(self, text):
        self.find(f"//fieldset/label[contains(., '{text}')]/input").click()

    def lose_response(self, button):
        """Confirm a write that the server applies, but whose response never arrives."""
        self.browser.execute_script(
            """const real = fetch;
            window.fetch = (url, options) => real(url, options).then((response) =>
                options.method !== "GET" && url.includes("/records/") ? Promise.reject((fetch = real)) : response)"""
        )
        self.click(button, within="//dialog[@open]")
        self.see("may have been made", within=DIALOG)


class Editor(RecordTest):
    def put(self, path, text):
        response = self.centre.http("PUT", f"/v1/records/{path}", text.encode(), JSON)
        self.assertLess(response.status, 300, response.body)

    def choose(self, name, label):
        Select(self.control(name)).select_by_visible_text(label)
        self.redraw()

    def redraw(self):
        self.browser.execute_async_script("requestAnimationFrame(arguments[0])")

    def save(self, *texts):
        self.click("Save")
        self.see(*texts, within=DIALOG)
        self.confirm("Save")
        self.redraw()

    def refuse(self, *texts, button="Save"):
        self.click(button)
        self.see(*texts, within="main")
        self.assertEqual(self.text(DIALOG), "")

    def typed(self, name):
        return self.control(name).get_property("value")

    @on_every_screen
    def test_correct_a_price(self):
        key = f"soup-{self.screen}"
        stored = f'{{ "name": "Cr\\u00e8me", "price": 4.20,\r\n "2": {BIG}, "vegan": false, "tags": [ "hot" ] }}\n'
        self.put(f"menu/{key}?site=leeds", stored)
        self.visit("/data/menu?site=leeds")
        self.click(key)
        for typed, problem in {"-1": "Price is -1", "four": "is not a number", "1,250": "could be two numbers"}.items():
            self.type("field:price", typed)
            self.refuse(problem)
        self.look("editor")
        self.type("field:price", "4,50", Keys.ENTER)
        self.see(f"Save “{key}” at leeds?", within=DIALOG)
        self.assertEqual(self.text("dialog dl").split(), ["price", "4.20", "→", "4.50"])
        self.assertEqual(self.value(f"menu/{key}?site=leeds"), stored)
        self.look("editor-confirm")
        self.confirm("Save")
        self.assertEqual(self.value(f"menu/{key}?site=leeds"), stored.replace("4.20", "4.50"))

    def test_a_shop_edits_without_the_centre(self):
        self.centre.stop()
        self.addCleanup(self.centre.start)
        self.shop.start()
        self.addCleanup(self.shop.stop)
        self.open(self.shop, token(self.shop, "manager", ["menu:w"]))
        self.visit("/record/menu")
        self.type("key", "bun")
        self.type("field:price", "-1")
        self.refuse("Price is -1")
        self.type("field:price", "1")
        self.save("Create “bun” at leeds?")
        self.see("Current value")
        self.type("field:price", "2", Keys.ENTER)
        self.lose_response("Save")
        self.confirm("Save")
        self.assertEqual(self.shop.http("GET", "/v1/records/menu/bun").json()["price"], 2)

    def test_add_remove_and_retype_fields(self):
        self.put("notes/shape", '{"old":1,"code":7,"open":true,"cr":"a\\r\\nb"}')
        self.show("notes", "shape")
        self.find("//button[@aria-label='Remove old']").click()
        self.choose("kind:code", "Text")
        self.choose("field:open", "No")
        self.click("Add field")
        self.type("name-4", "code")
        self.refuse("Another field has this name.")
        self.look("editor-fields")
        self.type("name-4", "__proto__")
        self.type("field:__proto__", "007")
        self.click("Raw")
        wanted = '{"code":"7","open":false,"cr":"a\\r\\nb","__proto__":"007"}'
        self.assertEqual(self.typed("value"), wanted)
        self.click("Fields")
        self.redraw()
        self.save("for all sites", "1 → Removed", "7 → “7”", "Yes → No")
        self.assertEqual(self.value("notes/shape"), wanted)

    def test_create_edit_and_delete_as_raw_text(self):
        path = f"notes/{quote('a b+c/ä?#')}"
        self.visit("/data/notes")
        self.click("New record")
        self.type("key", "a b+c/ä?#")
        self.click("Raw")
        self.type("value", '{\n "a": 1\n "b": 2}')
        self.refuse("Line 3, column 2: expected a comma or }.")
        self.browser.execute_script("arguments[0].value = `\"${'x'.repeat(70000)}`", self.control("value"))
        self.control("value").send_keys(Keys.CONTROL, Keys.END, Keys.NULL, '"')
        self.refuse("65536")
        self.type("value", f'{{"id":{BIG},"price":1.10}}')
        self.save()
        self.see("Current value")
        self.click("Raw")
        self.control("value").send_keys(Keys.END, Keys.LEFT, ',"x":1')
        self.save()
        self.assertEqual(self.value(path), f'{{"id":{BIG},"price":1.10,"x":1}}')
        self.centre.wait_for_log("operator_action: PUT /v1/records/notes/a%20b%2Bc", count=2)
        self.put(path, "2")
        self.click("Delete")
        self.confirm("Delete")
        self.see("Nothing was done", "1 B")
        self.click("Delete")
        self.confirm("Delete")
        self.assertEqual(self.get(path).status, 404)

    def test_saving_changes_no_byte(self):
        for index, body in enumerate([bytes(range(256)), b"one\r\ntwo\r", "\ufeffmark\n\n".encode(), b""]):
            with self.subTest(body):
                path = f"notes/bytes/{index}"
                before = self.centre.http("PUT", f"/v1/records/{path}", body, {"Content-Type": "application/x-test"})
                self.show("notes", f"bytes/{index}")
                if index == 0:
                    self.assertEqual(base64.b64decode(self.typed("value")), body)
                self.save()
                after = self.get(path)
                self.assertNotEqual(after.headers["ETag"], before.headers["ETag"])
                self.assertEqual((after.body, after.headers["Content-Type"]), (body, "application/x-test"))

    def test_json_editing_agrees_with_python(self):
        generator = random.Random(60)
        sample = '{ "first": [1, -2.5e3, {}], "b\\"" :"\\u00e9\\\\,}",\n"10":{"x":null} , "last":true }'
        texts = []
        for _ in range(3000):
            at = generator.randrange(len(sample))
            inserted = generator.choice(["", *'{}[]",:\\ \n\t0e.-'])
            texts.append(sample[:at] + inserted + sample[at + generator.randrange(4) :])
        results = self.browser.execute_script(
            """return import("/ui/json.js").then(({ members, withMembers }) => arguments[0].map((text, n) => {
                const all = members(text);
                const some = all && new Map([...all].filter((_, index) => n >> index & 1)).set("new", "1");
                return all && [withMembers(text, all), withMembers(text, some)];
            }))""",
            texts,
        )
        for n, (text, result) in enumerate(zip(texts, results, strict=True)):
            try:
                kept = [pair for index, pair in enumerate(json.loads(text).items()) if n >> index & 1]
            except ValueError:
                self.assertIsNone(result, text)
            else:
                self.assertEqual((result[0], list(json.loads(result[1]).items())), (text, [*kept, ("new", 1)]))

    def test_a_new_record_needs_a_known_site_and_a_free_key(self):
        self.put("menu/tea?site=leeds", '{"name":"Tea","price":2}')
        self.visit("/record/menu")
        self.type("key", "tea")
        self.type("field:name", "Green tea", Keys.ENTER)
        self.see("Choose the site")
        self.type("field:price", "2.40")
        self.click("Add size")
        self.choose("field:size", "L")
        self.type("site", "leds")
        self.refuse("Did you mean")
        self.type("site", "leeds")
        self.refuse("This key exists.")
        self.look("editor-new")
        self.type("key", "green")
        self.save("Create “green” at leeds?")
        self.assertEqual(self.value("menu/green?site=leeds"), '{"name":"Green tea","price":2.40,"size":"L"}')

    def test_a_token_that_cannot_list_sites_gets_the_servers_warning(self):
        self.open(self.centre, token(self.centre, "cook", ["menu:w"]))
        self.visit("/record/menu?site=leds")
        self.type("key", "pie")
        self.type("field:price", "3", Keys.ENTER)
        self.see("No server of site 'leds'", within=DIALOG)

    def test_an_edit_survives_concurrent_changes(self):
        self.put("notes/race", '{"name":"Soup","price":400,"shelf":"A1"}')
        self.show("notes", "race")
        self.type("field:name", "Stew")
        self.type("field:price", "450")
        self.put("notes/race", '{"name":"Soup","price":480,"shelf":"B7"}')
        self.refuse("Someone else changed this record", "450", "480")
        self.refuse("Choose which “price” to keep.", button="Continue")
        self.look("editor-merge")
        self.pick("450")
        self.click("Continue")
        self.see("480 → 450", within=DIALOG)
        self.centre.http("DELETE", "/v1/records/notes/race")
        self.confirm("Save")
        self.see("This record was deleted")
        self.pick("Your edit")
        self.click("Continue")
        self.confirm("Save")
        self.assertEqual(self.value("notes/race"), '{"name":"Stew","price":450,"shelf":"B7"}')

    def test_leaving_asks_first(self):
        # WebDriver accepts the browser's own prompt before a test can see it.
        may_unload = "return dispatchEvent(new Event('beforeunload', {cancelable: true}))"
        self.put("notes/leave", '{"price":1}')
        self.click("Data")
        self.show("notes", "leave")
        self.click("Raw")
        self.control("value")
        self.click("Fields")
        self.assertTrue(self.browser.execute_script(may_unload))
        self.type("field:price", "2")
        self.assertFalse(self.browser.execute_script(may_unload))
        for leave in (self.browser.back, lambda: self.click("Access"), lambda: self.click("Reload")):
            leave()
            self.see("Discard your changes?", within=DIALOG)
            self.confirm("Cancel")
            self.assertEqual(self.typed("field:price"), "2")
            self.assertIn("key=leave", self.browser.current_url)
        self.click("Reload")
        self.confirm("Discard")
        self.redraw()
        self.assertEqual(self.typed("field:price"), "1")
        self.type("field:price", "3")
        self.browser.back()
        self.confirm("Discard")
        self.see("Data", within="h1")
        self.assertTrue(self.browser.execute_script(may_unload))

    def test_an_edit_survives_an_outage_and_a_revoked_token(self):
        self.put("notes/outage", '{"price":1}')
        self.open(self.centre, token(self.centre, "brief", ["notes:w"]))
        self.show("notes", "outage")
        self.type("field:price", "2")
        self.centre.stop()
        try:
            self.refuse("The server did not respond.")
        finally:
            self.centre.start()
        self.centre.admin("DELETE", "/v1/tokens/brief")
        # A poll may have noticed the revocation already.
        self.browser.execute_script("document.querySelector('.save .primary')?.click()")
        self.see("was revoked", "Your edit is kept")
        self.type("token", self.operator, Keys.ENTER)
        self.save("1 → 2")
        self.assertEqual(self.value("notes/outage"), '{"price":2}')

    def test_an_edit_keeps_the_expiry(self):
        for namespace, tolerance in {"notes": 10, "products": 0}.items():
            with self.subTest(namespace):
                path = f"{namespace}/{namespace}-hold"
                self.put(f"{path}?ttl=5h", '{"note":"x","till":4}')
                before = self.deadline(path)
                self.show(*path.split("/"))
                self.see("Expires in 5 h")
                self.type("field:till", BIG)
                self.save("as before")
                self.assertAlmostEqual(self.deadline(path), before, delta=tolerance)
                self.choose("kind:note", "No value")
                self.save()
                self.assertAlmostEqual(self.deadline(path), before, delta=20)
                self.assertEqual(self.value(path), f'{{"note":null,"till":{BIG}}}')
                self.look("editor-expiry")
                self.choose("expiry", "Never")
                self.save("Expires: Never")
                self.assertNotIn("Mesh-Expires", self.get(path).headers)

    def test_counter(self):
        self.visit("/record/stock")
        self.type("key", "shirt")
        self.type("by", "10", Keys.ENTER)
        self.confirm("Add")
        self.see("10", within=".total")
        self.see("hq/centre", within="[aria-label=Shares]")
        self.choose("operation", "Subtract, but not below zero")
        for typed, problem in {"1.5": "whole number", BIG: "at most", "11": "would go below zero"}.items():
            self.type("by", typed)
            self.refuse(problem, button="Apply")
        self.look("counter")
        self.type("by", "8", Keys.ENTER)
        self.see("from 10 to 2", within=DIALOG)
        self.centre.http("POST", "/v1/records/stock/shirt/increment", {"by": -3}, {"Idempotency-Key": "sale"})
        self.click("Subtract", within="//dialog")
        self.see("7", within="dialog .failure")
        self.confirm("Cancel")
        self.choose("operation", "Subtract, even below zero")
        self.click("Apply")
        self.confirm("Subtract")
        self.see("-1", within=".total")

    def test_an_increment_whose_response_is_lost_counts_once(self):
        self.visit("/record/stock")
        self.type("key", "hat")
        self.type("by", "5", Keys.ENTER)
        self.lose_response("Add")
        self.confirm("Cancel")
        self.click("Apply")
        self.see("counts only once", within=DIALOG)
        self.confirm("Add")
        self.assertEqual(self.get("stock/hat").json(), {"value": 5})

    def test_another_token_cannot_repeat_an_increment(self):
        self.visit("/record/stock")
        self.type("key", "cap")
        self.type("by", "5", Keys.ENTER)
        self.lose_response("Add")
        self.visit(f"token={token(self.centre, 'relief', ['stock:w'])}")
        self.see("relief", within=".who")
        self.show("stock", "cap")
        self.type("by", "5", Keys.ENTER)
        self.see("from 5 to 10", within=DIALOG)

    def test_a_new_entry_whose_response_is_lost_needs_no_other_key(self):
        self.visit("/record/orders")
        self.type("key", "lost", Keys.ENTER)
        self.lose_response("Save")
        self.confirm("Cancel")
        self.save()
        self.see("A log entry cannot be changed", within=".about")

    def test_a_write_that_ends_in_a_hidden_tab_is_shown(self):
        hide = (
            "Object.defineProperty(document, 'hidden', {value: arguments[0], configurable: true});"
            "document.dispatchEvent(new Event('visibilitychange'))"
        )
        self.centre.http("POST", "/v1/records/stock/sock/increment", {"by": 1}, {"Idempotency-Key": "sock"})
        self.show("stock", "sock")
        self.type("by", "5", Keys.ENTER)
        self.browser.execute_script(hide, True)
        self.confirm("Add")
        self.browser.execute_script(hide, False)
        self.see("6", within=".total")

    def test_file(self):
        content = b"<h1>Returns</h1>" * 6400
        self.centre.http("PUT", "/v1/files/notes/forms/returns.html", content, {"Content-Type": "text/html"})
        self.show("notes", "forms/returns.html")
        self.see("100 KiB", "text/html", within="[aria-label=File]")
        self.look("file")
        self.click("Download")
        file = self.sandbox.path / "downloads/returns.html"
        eventually(lambda: file.exists() and file.read_bytes() == content, "the download")
        self.click("Delete")
        self.confirm("Delete")
        self.show("notes", "forms/returns.html")
        self.see("There is no such record")

    def test_log_entry(self):
        order = {"total": 9.5, "paid": True, "lines": [{"item": "soup"}]}
        self.centre.http("PUT", "/v1/records/orders/17?series=sales", order, {"Idempotency-Key": "17"})
        self.show("orders", "17")
        self.see("A log entry cannot be changed", "9.5", "Receipt number 1")
        self.assertEqual(self.browser.find_elements("css selector", "main .card :is(input, textarea, button)"), [])
        self.look("log-entry")


class Conflicts(RecordTest):
    SOUP = f'{{"name":"Leek soup","id":{BIG},"cents":%d,"shelf":"%s"}}'

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.write_versions(cls.centre, 450, "A1")
        cls.centre.http("PUT", "/v1/records/notes/offer", [1, 450])
        cls.centre.stop()
        cls.shop.start()
        cls.write_versions(cls.shop, 480, "B7")
        cls.shop.http("PUT", "/v1/records/notes/offer?ttl=5h", [1, 480])
        cls.shop.ctl("patch", "products", "leek", '{"id":1}')
        cls.shop.http("DELETE", "/v1/records/notes/gone")
        cls.centre.start(f"--mesh-seeds={cls.shop.address}")
        eventually(lambda: len(cls.centre.http("GET", "/v1/conflicts").json()["conflicts"]) == 10, "the conflicts")

    @classmethod
    def write_versions(cls, server, cents, shelf):
        notes = ("desktop", "phone", "gone", "neither", "hold?ttl=5h", "lost?ttl=5h")
        for path in (*(f"notes/{key}" for key in notes), "products/leek", "orders/17"):
            server.http("PUT", f"/v1/records/{path}", (cls.SOUP % (cents, shelf)).encode(), JSON)
        server.http("PUT", "/v1/files/notes/photo", bytes(cents), {"Content-Type": "image/png"})

    def resolve(self, path):
        self.click("Resolve")
        self.confirm("Resolve")
        self.assertEqual(self.get(path).headers["Mesh-Siblings"], "0")

    @on_every_screen
    def test_resolve_a_conflict(self):
        self.click("Data")
        self.click("Conflicts")
        self.see("cents, shelf")
        self.look("conflicts")
        self.click(self.screen)
        self.see("hq/centre", "leeds/office", BIG)
        self.assertEqual([one.text for one in self.browser.find_elements("tag name", "legend")], ["cents", "shelf"])
        self.pick("450")
        self.look("conflict")
        self.resolve(f"notes/{self.screen}")
        self.see("Current value")
        path = f"/v1/records/notes/{self.screen}"
        eventually(lambda: self.shop.http("GET", path).body.decode() == self.SOUP % (450, "B7"), "the shop to agree")
        self.visit("/conflicts")
        self.see("nothing to resolve")
        self.assertNotIn(self.screen, self.text("main"))

    def test_keep_a_whole_version_and_its_expiry(self):
        before = self.deadline("notes/hold")
        self.show("notes", "hold")
        self.find("//button[contains(., 'Keep all: hq/centre')]").click()
        self.confirm("Resolve")
        self.assertEqual(self.value("notes/hold"), self.SOUP % (450, "A1"))
        self.assertAlmostEqual(self.deadline("notes/hold"), before, delta=10)

    def test_a_permanent_version_stays_permanent(self):
        self.show("notes", "offer")
        self.pick("hq/centre")
        self.assertEqual([mark.text.strip() for mark in self.browser.find_elements("tag name", "mark")], ["480", "450"])
        self.resolve("notes/offer")
        self.assertNotIn("Mesh-Expires", self.get("notes/offer").headers)

    def test_a_resolution_whose_response_is_lost_is_recognised(self):
        self.show("notes", "lost")
        self.click("Resolve")
        self.lose_response("Resolve")
        time.sleep(1)  # The second attempt has a shorter ttl.
        self.confirm("Resolve")
        self.see("Current value")
        self.assertNotIn("Nothing was done", self.text())

    def test_neither_version_is_right(self):
        self.show("notes", "neither")
        self.click("Edit instead")
        self.type("field:cents", "500", Keys.ENTER)
        self.see("discards its other versions", within=DIALOG)
        self.confirm("Save")
        self.assertEqual(self.value("notes/neither"), self.SOUP % (500, "B7"))
        self.assertEqual(self.get("notes/neither").headers["Mesh-Siblings"], "0")

    def test_fields(self):
        self.show("products", "leek")
        self.pick("A1")
        self.pick(BIG)
        self.look("conflict-fields")
        self.resolve("products/leek")
        self.assertEqual(self.get("products/leek").json(), json.loads(self.SOUP % (480, "A1")))

    def test_a_change_against_a_deletion(self):
        self.show("notes", "gone")
        self.see("Deleted")
        self.pick("hq/centre")
        self.look("conflict-deleted")
        self.resolve("notes/gone")
        self.assertEqual(self.value("notes/gone"), self.SOUP % (450, "A1"))

    def test_files(self):
        self.show("notes", "photo")
        self.pick("450 B")
        self.look("conflict-files")
        self.resolve("notes/photo")
        self.assertEqual(self.centre.http("GET", "/v1/files/notes/photo").body, bytes(450))

    def test_log_entries_need_no_resolution(self):
        self.visit("/conflicts")
        self.see("2 log entries; nothing to resolve")
        self.click("17")
        self.see("All of them are valid", "450", "480")

    def test_an_empty_list_says_why(self):
        reasons = {
            "_operator:r": "can read no namespace",
            "orders:r:1": "only some keys of orders",
            "menu:r": "No conflicts in menu.",
        }
        for index, (grant, reason) in enumerate(reasons.items()):
            with self.subTest(grant):
                self.open(self.centre, token(self.centre, f"reader-{index}", [grant]))
                self.visit("/conflicts")
                self.see(reason)
