# SPDX-License-Identifier: Apache-2.0
"""Whose writes a queue sends, and which can be cancelled: in a page without TLS, in Node and in Python."""

import json
import signal
import sys
import threading
import unittest
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from harness import TOP, Mesh, Sandbox, eventually, free_port
from harness.webdriver import LAN_HOST, chromium

from .shop import NAMESPACES, url, write

HERE = Path(__file__).parent
CLIENT = "Sources/Client/JavaScript"


class Application(SimpleHTTPRequestHandler):
    """Serves the same page for every route."""

    def translate_path(self, path):
        return super().translate_path(path if path.endswith(".js") else "/index.html")

    def log_message(self, *_):
        pass


class Queues(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.root = cls.sandbox.path / "www"
        cls.root.mkdir()
        (cls.root / "index.html").write_text("<!doctype html><title>Queue</title>")
        (cls.root / "new").symlink_to(TOP / CLIENT)
        (cls.root / "test").symlink_to(HERE / "javascript")
        web = cls.enterClassContext(ThreadingHTTPServer(("127.0.0.1", 0), partial(Application, directory=cls.root)))
        threading.Thread(target=web.serve_forever, daemon=True).start()
        cls.addClassCleanup(web.shutdown)
        cls.origin = f"http://{LAN_HOST}:{web.server_port}"
        mesh = Mesh(cls.sandbox)
        cls.server = mesh.join("centre")
        cls.server.start(f"--http-origins={cls.origin}")
        for name, merge in NAMESPACES.items():
            mesh.namespace(cls.server, name, merge)
        cls.anna, cls.ben = cls.token("anna"), cls.token("ben")
        cls.browser = cls.enterClassContext(chromium(cls.sandbox))

    @classmethod
    def token(cls, name):
        path = cls.sandbox.path / "token"
        path.unlink(missing_ok=True)
        cls.server.ctl("token", "create", f"--name={name}", "--allow=*:w", f"--out={path}")
        return path.read_text().strip()

    def tearDown(self):
        while len(self.browser.window_handles) > 1:
            self.browser.close()
            self.browser.switch_to.window(self.browser.window_handles[0])
        self.browser.get("about:blank")
        self.browser.execute_cdp_cmd("Storage.clearDataForOrigin", {"origin": self.origin, "storageTypes": "all"})

    def js(self, expression, *arguments):
        return self.browser.execute_script(f"return (async () => ({expression}))()", *arguments)

    def until(self, expression):
        return eventually(lambda: self.js(expression), expression)

    def open(self, token, path="/", library="new", **faults):
        # A page that the browser keeps for its back button must not go on sending.
        self.js("window.site?.close()")
        self.browser.get(self.origin + path)
        options = {"servers": [url(self.server)], "token": token}
        self.js("(await import('/test/queue_page.js')).start(...arguments)", library, options, faults)

    def value(self, path):
        response = self.server.http("GET", f"/v1/records/{path}")
        self.assertIn(response.status, (200, 404))
        return response.json() if response.status == 200 else None

    def keys(self, prefix):
        return [record["key"] for record in self.value(f"carts?prefix={prefix}")["records"]]

    def stored(self):
        return self.js("(await import('/test/queue_page.js')).stored()")

    def test_the_identity_keeps_the_form_that_queues_have_stored(self):
        for name, token in ("anna", self.anna), ("ben", self.ben):
            caller = self.server.http("GET", "/v1/whoami", headers={"Authorization": f"Bearer {token}"}).json()
            self.assertEqual(caller["identity"], f"{caller['mesh']}/{caller['site']}/token/{name}")

    def test_a_write_of_a_first_start_offline_is_sent_from_any_route(self):
        self.open(self.anna, offline=True)
        self.assertIsNone(self.js("crypto.subtle"))
        self.js("site.put('carts', 'routed', 'old', atOnce)")
        self.open(self.anna, "/tables/4")
        self.js("site.flush()")
        self.assertEqual(self.value("carts/routed"), "old")

    def test_published_channels_that_share_a_token_have_separate_queues(self):
        self.open(self.anna, "/content/till/")
        self.js("await site.put('stock', 'not-a-register', 1, atOnce), site.flush()")
        self.js("faults.offline = true, site.put('carts', 'channel', 1, atOnce)")
        counts = "[await site.waiting(), (await site.refused()).length]"
        for path, expected in ("/content/kitchen/", [0, 0]), ("/content/till/tables/4", [1, 1]):
            self.open(self.anna, path, offline=True)
            self.assertEqual(self.js(counts), expected)

    def test_a_write_needs_no_probe_just_after_a_response(self):
        self.open(self.anna)
        self.js("window.now = performance.now(), performance.now = () => now, 0")
        put = "await site.put('carts', 'burst', 1), await site.flush(), probes"
        probes = self.js(put)
        self.assertEqual(self.js(put), probes)
        self.assertEqual(self.js(f"now += 2000, {put}"), probes + 1)

    def test_a_write_whose_token_has_ended_waits_and_can_be_cancelled(self):
        self.open(self.token("dora"))
        self.js("await site.put('carts', 'ended', 1), site.flush()")
        self.server.ctl("token", "revoke", "dora")
        self.until("site.get('carts', 'ended').then(() => false, error => error.status === 401)")
        self.js("site.ontrouble = error => { window.trouble = error.code; }, site.put('carts', 'ended', 2, atOnce)")
        self.until("window.trouble === 'unauthorised'")
        self.assertTrue(self.js("site.cancel((await site.pending())[0])"))

    def test_a_write_waits_for_its_owner_and_counts_once_under_a_renewed_token(self):
        carla = self.token("carla")
        self.open(carla, loseResponse=True)
        self.js("site.increment('stock', 'shift', -1, atOnce)")
        self.until("faults.offline")
        self.open(carla, offline=True)
        self.js("site.increment('stock', 'shift', -10, atOnce)")
        self.open(self.ben)
        self.js("site.flush()")
        self.assertEqual(self.value("stock/shift"), {"value": -1})
        self.assertIn("stranded()", self.until("warnings[0]"))
        self.assertEqual([one["sent"] for one in self.js("site.stranded()")], [True, False])
        taken_over = self.js("site.requeue((await site.stranded())[0]).catch(error => error.code)")
        self.assertEqual(taken_over, "other_identity")
        self.assertEqual(self.js("site.pending()"), [])
        self.assertNotIn(carla, self.stored())

        self.server.ctl("token", "revoke", "carla")
        self.open(self.token("carla"), offline=True)
        self.assertEqual(self.js("site.waiting()"), 2)
        self.js("faults.offline = false, site.flush()")
        self.assertEqual(self.value("stock/shift"), {"value": -11})

    def test_the_next_user_can_take_over_or_drop_a_stranded_write(self):
        self.open(self.anna, offline=True)
        self.js("site.put('carts', 'left/taken', 1, atOnce), site.put('carts', 'left/dropped', 1, atOnce)")
        self.open(self.ben)
        self.js("site.requeue((await site.stranded())[0])")
        self.js("await site.discard((await site.stranded())[0]), site.flush()")
        self.assertEqual(self.keys("left/"), ["left/taken"])
        self.assertNotIn("left/", self.stored())

    def test_an_expired_guest_is_forgotten(self):
        self.server.ctl("token", "create", "--name=guest", "--allow=*:w", "--days=1", "--out=guest")
        self.open((self.sandbox.path / "guest").read_text().strip())
        self.js("await site.put('carts', 'guest', 1), site.flush()")
        eventually(lambda: "token/guest" in self.stored(), "the guest's identity")
        self.open(self.anna, offline=True)
        self.js("Date.now = () => new Date().getTime() + 2 * 86400e3, faults.offline = false")
        self.js("site.put('carts', 'next', 1)")
        eventually(lambda: "guest" not in self.stored(), "the guest to be forgotten")

    def test_delivery_resumes_by_itself_after_storage_errors(self):
        self.open(self.anna)
        self.js("window.requests = 0, navigator.storage = { persist: async () => ++requests }, 0")
        self.js("await site.put('carts', 'errors', 0), site.flush()")
        self.assertEqual(self.js("faults.offline = true, requests"), 0)
        self.js("site.put('carts', 'errors', 1, atOnce), site.put('carts', 'errors', 2, atOnce)")
        self.js("faults.storageErrors = 6")
        self.until("faults.storageErrors < -6")
        self.js("connections.forEach(one => one.close()), connections.clear()")
        self.until("connections.size > 1")
        self.js("faults.offline = false")
        eventually(lambda: self.value("carts/errors") == 2, "the delivery")
        self.js("site.flush()")
        self.assertEqual((self.value("carts/errors"), self.js("requests")), (2, 1))

    def test_a_queue_that_is_unreadable_at_the_start_is_sent_later(self):
        self.open(self.anna, offline=True)
        self.js("site.put('carts', 'unreadable', 1, atOnce)")
        self.open(self.anna, storageErrors=8)
        eventually(lambda: self.value("carts/unreadable"), "the delivery")

    def test_a_write_during_an_outage_can_be_cancelled_or_gets_its_receipt_later(self):
        self.open(self.anna)
        self.js("await site.put('carts', 'before', 1), site.flush()")
        self.server.stop(signal.SIGKILL)
        try:
            self.js("window.now = performance.now.bind(performance), performance.now = () => now() + 1000, 0")
            self.js("site.ontrouble = () => { window.hasTried = true; }, 0")
            self.js("site.increment('stock', 'a b/increment', 2, atOnce)")
            self.js("site.put('carts', 'bytes', Uint8Array.of(255), { ttl: '1h', ...atOnce })")
            sale = self.js("(await site.put('orders', 'late', { soup: 1 }, { series: 'r', ...atOnce })).id")
            self.until("window.hasTried")
            self.open(self.anna)
            expected = [
                write("increment", "stock/a b/increment", by=2),
                write("put", "carts/bytes", base64="/w==", content_type="application/octet-stream", ttl="1h"),
                write("put", "orders/late", value={"soup": 1}, series="r"),
            ]
            self.assertEqual(self.js("(await site.pending()).flatMap(one => one.writes)"), expected)
            self.assertTrue(self.js("site.cancel((await site.pending())[0])"))
        finally:
            self.server.start(f"--http-origins={self.origin}")
        receipt = self.until("delivered[1]")
        self.assertEqual((receipt["id"], receipt["numbers"][0]["number"]), (sale, 1))
        self.assertIsNone(self.value("stock/a%20b/increment"))

    def test_only_an_attempt_that_may_be_applied_prevents_cancelling(self):
        self.open(self.anna)
        self.js("site.ontrouble = () => { window.hasTried = true; }, window.kept = site.put('nosuch', 'a', 1, atOnce)")
        self.until("window.hasTried")
        self.assertTrue(self.js("site.cancel(await kept)"))
        self.js("faults.loseResponse = true, site.increment('stock', 'doubt', 1, atOnce)")
        self.until("faults.offline")
        self.assertFalse(self.js("site.cancel((await site.pending())[0])"))

        author = self.browser.current_window_handle
        self.browser.switch_to.new_window("tab")
        self.open(self.anna)
        self.js("site.flush()")
        self.browser.switch_to.window(author)
        self.assertEqual(self.until("delivered[0]")["values"], [1])

    def test_a_write_is_either_cancelled_or_sent(self):
        servers = json.dumps([[f"http://127.0.0.1:{free_port()}"], [url(self.server)]])

        def race(library, script, prefix):
            return f"""import('{library}').then(async ({{ Site, fileQueue }}) => (await import('{script}')).race(
                isOnline => new Site({{
                    servers: {servers}[+isOnline], token: '{self.anna}', queue: fileQueue?.('race') }}),
                '{prefix}'))"""

        self.browser.get(self.origin)
        self.browser.set_script_timeout(110)
        self.assertCountEqual(self.js(race("/new/src/index.js", "/test/queue_race.js", "page/")), self.keys("page/"))
        script = race(TOP / CLIENT / "node/index.js", HERE / "javascript/queue_race.js", "node/")
        output = self.sandbox.run("/usr/bin/env", "node", "-e", f"{script}.then(keys => console.log(...keys))").stdout
        self.assertCountEqual(output.split(), self.keys("node/"))
        self.assertEqual(list((self.sandbox.path / "race/waiting").iterdir()), [])

    def test_node(self):
        self.sandbox.run(
            "/usr/bin/env", "node", HERE / "javascript/queue_node.js", url(self.server), self.anna, self.ben
        )
        self.assertEqual(self.value("stock/node"), {"value": 11})

    def test_python(self):
        arguments = url(self.server), f"http://127.0.0.1:{free_port()}", self.anna, self.ben
        env = {"PYTHONPATH": str(TOP / "Sources/Client/Python")}
        self.sandbox.run(sys.executable, "-B", HERE / "python_queue.py", *arguments, env=env)
        self.assertEqual(self.value("stock/python"), {"value": 11})

    @pytest.mark.release
    def test_the_queues_of_0_3_0_are_sent_first_and_once_beside_an_open_page_of_that_release(self):
        archive = self.sandbox.path / "old.tar"
        self.sandbox.run("/usr/bin/git", "-C", TOP, "archive", "--prefix=old/", "-o", archive, f"b789e0fb:{CLIENT}")
        self.sandbox.run("/usr/bin/tar", "-xf", archive, "-C", self.root)
        self.open(self.ben, "/content/other/", "old", offline=True)
        self.js("site.put('carts', 'other-channel', 1, atOnce)")
        self.open(self.anna, "/tables/7", "old")
        self.js("await site.put('stock', 'not-a-register', 1, atOnce), site.flush()")
        self.js("faults.offline = true, site.increment('stock', 'former', 100, atOnce)")
        self.open(self.anna, "/", "old", loseResponse=True)
        self.js("site.increment('stock', 'former', 1, atOnce)")
        self.until("faults.offline")
        self.js("site.put('carts', 'former', 'old', atOnce)")
        old_tab = self.browser.current_window_handle

        self.browser.switch_to.new_window("tab")
        self.open(self.anna, "/tables/4", offline=True)
        self.js("site.put('carts', 'former', 'new', atOnce)")
        self.assertEqual([one["sent"] for one in self.js("site.pending()")], [True, True, True, False])
        self.js("faults.loseResponse = true, faults.offline = false")
        self.until("faults.offline")
        self.open(self.anna, "/tables/5")
        self.js("site.flush()")
        self.assertEqual([one["code"] for one in self.js("site.refused()")], ["wrong_merge"])
        self.browser.switch_to.window(old_tab)
        self.js("faults.loseResponse = faults.offline = false, site.increment('stock', 'former', 10)")
        values = [self.value(path) for path in ("stock/former", "carts/former", "carts/other-channel")]
        self.assertEqual(values, [{"value": 111}, "new", None])
