# SPDX-License-Identifier: Apache-2.0
"""meshd --dev --example shop, used as its manual suggests. $SHOP_SCREENSHOT names a WebP file for the README."""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

from harness import Server, eventually, request
from harness.webdriver import LAN_HOST

from .console import SCREENS, ConsoleTest


class ExampleShop(ConsoleTest):
    def start(self, dev):
        flags = ["--dev", "--example=shop", "--data=kept", f"--http-listen=127.0.0.1:{dev.http_port}"]
        flags.append(f"--http-hosts={LAN_HOST}")
        self.sandbox.use_default_loopback()
        dev.process = self.sandbox.spawn(self.sandbox.path / "meshd", *flags, log=dev.log)
        dev.wait_for_log("meshd: ready")
        banner = dev.log.read_text()
        self.ports = {name: int(port) for name, port in re.findall(r"(\S+) +http://[\d.]+:(\d+) \(mesh", banner)}
        link = re.search(r"http\S+#token=(\S+)&demo=(\d+)", banner)
        self.token, self.ports["switches"] = link[1], int(link[2])
        # A service worker from an older mesh would intercept a link to the API's port.
        self.assertIn(f":{self.ports['market-1'] + 10_000}/content/", link[0])
        self.browser.get(link[0])
        self.see("Market shop", "Harbour stock as of")

    def records(self, server, path):
        return request(self.ports[server], "GET", f"/v1/records/{path}").json()["records"]

    def switch(self, path, state):
        self.find(f"//button[@value='{path}']").click()
        self.find(f"//button[@value='{path}'][@aria-checked='{str(state).lower()}']")

    def add(self, product, size):
        count = self.text("#basket").count("€")
        self.find(f"//button[@value='{product}/{size}'][not(@disabled)]").click()
        eventually(lambda: self.text("#basket").count("€") > count, "the item in the basket")

    def pay(self, outcome):
        self.find("//*[@id='pay']").click()
        self.see(outcome, within="#till")

    def see_pictures(self, count):
        loaded = "return [...document.querySelectorAll('li img')].filter(image => image.naturalWidth).length"
        eventually(lambda: self.browser.execute_script(loaded) == count, f"{count} pictures")

    def test_a_day_with_faults_and_a_second_start(self):
        shutil.copy(self.sandbox.programs / "meshd", self.sandbox.path)  # It needs no file beside it.
        dev = Server(self.sandbox, "dev")
        self.start(dev)
        self.addCleanup(dev.stop)
        self.check_access()
        self.browse_and_sell()
        self.work_offline()
        self.reserve_from_a_phone()
        self.lose_the_server_of_the_page()
        self.sell_without_a_server()

        self.see("may have changed", within="#ages")
        self.see("Harbour\t14\t20\t16\t8", within="#coat-ochre")
        self.see("€90.00", within="#coat-ochre h2")
        self.assertEqual(self.records("centre", "returns?site=market"), [])
        self.switch("wan/market", True)
        eventually(lambda: len(self.records("centre", "sales?site=market")) == 5, "the sales at the centre")
        photo = eventually(lambda: self.records("centre", "photos?site=market"), "the photo at the centre")[0]
        path = f"/v1/files/photos/{photo['key']}?site=market"
        eventually(lambda: request(self.ports["centre"], "GET", path).body == self.photo, "the whole photo")
        self.see("Harbour\t14\t25\t16\t8", within="#coat-ochre")

        self.browser.get("about:blank")
        self.assertEqual(dev.stop(signal.SIGINT), 0)
        self.start(dev)
        self.see("Here\t0\t4\t4", within="#coat-navy")
        self.see_pictures(13)
        (self.sandbox.path / "kept/page/offer.txt").write_text("Sale")
        self.assertIn("shop 1.4", self.sandbox.run("meshctl", "content", "publish", "shop", "kept/page").stdout)

    def check_access(self):
        bearer = {"Authorization": f"Bearer {self.token}"}
        self.assertNotIn(self.token, self.browser.current_url)
        self.assertEqual(request(self.ports["market-1"], "PUT", "/v1/records/availability/x", 1, bearer).status, 403)
        self.assertEqual(request(self.ports["switches"], "POST", "/wan/market/off").status, 403)
        self.assertIn("--example needs --dev", self.sandbox.run("meshd", "--example=shop", check=False).stderr)

    def browse_and_sell(self):
        self.see_pictures(12)
        for name, value, count in (
            ("colour", "Green", 3),
            ("size", "XS", 1),
            ("colour", "All", 5),
            ("size", "All", 12),
        ):
            self.find(f"//select[@name='{name}']/option[.='{value}']").click()
            self.see_pictures(count)
        # Goods in hand are sold whatever the count says.
        self.add("jumper-green", "XL")
        self.assertIn("expires", self.records("market-1", "baskets")[0])
        self.pay("Sold for €79.00. Receipt 1 · market-")
        self.see("Here\t6\t14\t1\t-1", within="#jumper-green")

    def work_offline(self):
        self.click("Cut a price in 20 s")
        eventually(lambda: re.search(r"€90.00 in 1?\d s", self.text("#coat-ochre")), "the announcement")
        self.see("€120.00", within="#coat-ochre h2")
        self.switch("wan/market", False)
        delivery = {"Idempotency-Key": "delivery"}
        request(self.ports["harbour-1"], "POST", "/v1/records/stock/coat-ochre/M/increment", {"by": 5}, delivery)
        # The padding makes the photo larger than one record.
        self.photo = (self.sandbox.path / "kept/page/pictures/jumper-green.svg").read_bytes() + b" " * 200_000
        (self.sandbox.path / "photo.svg").write_bytes(self.photo)
        self.click("Return")
        self.control("photo").send_keys(str(self.sandbox.path / "photo.svg"))
        self.confirm("Take it back")
        self.see("Here\t6\t14\t1\t0", within="#jumper-green")

    def scan(self):
        image = self.sandbox.path / "poster.png"
        self.find("//*[@id='poster']/img").screenshot(str(image))
        return subprocess.check_output(["zbarimg", "--raw", "--quiet", "--nodbus", image], text=True).strip()

    def open_as_guest(self, link):
        self.browser.switch_to.new_window("tab")
        self.browser.get(link)
        return self.browser.current_window_handle, eventually(lambda: self.text("#code"), "the pickup code")

    def reserve(self, sku):
        self.find(f"//button[@value='{sku}'][not(@disabled)]").click()

    def answers(self, name):
        records = self.records("market-2", f"baskets?prefix=holds/{name}/")
        return {record["key"].split("/", 2)[2]: record["value"] for record in records}

    def rival(self, link, private):
        """Return the name of a guest without a browser, and a function that sends its requests to market-2."""
        port, invitation = (self.ports["market-2"], {"Authorization": f"Bearer {link.split('#')[1]}"})
        for path in private:
            self.assertEqual(request(port, "GET", f"/v1/records/{path}", None, invitation).status, 403)
        guest = request(port, "POST", "/v1/tokens/delegated", {}, invitation).json()
        bearer = {"Authorization": f"Bearer {guest['secret']}"}
        return (
            guest["name"],
            lambda verb, path, body=None: request(port, verb, f"/v1/records/{path}", body, bearer).status,
        )

    def reserve_from_a_phone(self):
        kiosk, link, turn_to = (self.browser.current_window_handle, self.scan(), self.browser.switch_to.window)
        self.add("jumper-green", "L")
        # Like a phone, this origin has storage of its own and is not a secure context.
        phone, code = self.open_as_guest(link.replace("127.0.0.1", LAN_HOST))
        self.reserve("jumper-green/L")
        self.see(f"Ready. Show {code}", "Here\t6\t14\t0\t0")

        [hold] = self.records("market-1", "baskets?prefix=holds/")
        private = ("baskets", f"baskets/{hold['key']}", "sales")
        name, send = self.rival(link, private)
        wanted = f"baskets/wanted/{name}"
        for path in private:
            self.assertEqual(send("GET", path), 403)
        for path in (f"baskets/holds/{name}/jumper-green/L", f"{wanted}/jumper-green/L?ttl=2h"):
            self.assertEqual(send("PUT", path, {}), 403)
        eventually(lambda: self.records("market-2", "baskets?prefix=holds/"), "the hold at the other server")
        for sku, body in ("junk", b"\xff"), ("jumper-green/L", {"state": "held"}):
            self.assertEqual(send("PUT", f"{wanted}/{sku}", body), 201)
        eventually(lambda: self.answers(name) == {"junk": "declined", "jumper-green/L": "declined"}, "two refusals")
        turn_to(kiosk)
        self.see(code, "Wool jumper, Green, L", within="#reservations")
        self.find("//button[@value='jumper-green/L'][@disabled]")
        self.pay("Reserved: Wool jumper, Green, L")
        self.find("//*[@id='basket']//button").click()

        # The item returns when its guest cancels, and again when the rival's request expires.
        turn_to(phone)
        self.click("×")
        turn_to(kiosk)
        self.see("Here\t6\t14\t1\t0", within="#jumper-green")
        self.assertEqual(send("PUT", f"{wanted}/jumper-green/L", {}), 200)
        self.see("Here\t6\t14\t0\t0", within="#jumper-green")
        self.assertEqual(send("PUT", f"{wanted}/jumper-green/L?ttl=1s", {}), 200)
        self.see("Here\t6\t14\t1\t0", within="#jumper-green")

        turn_to(phone)
        for sku in "jumper-green/M", "jumper-green/S", "coat-navy/L":
            self.reserve(sku)
        eventually(lambda: self.text("#guest").count("Ready") == 3, "three reservations")
        turn_to(kiosk)
        self.look("shop-reservations")
        self.find("//*[@aria-label='Decline: Wool jumper, Green, M']").click()
        turn_to(phone)
        self.browser.refresh()
        self.see(f"Ready. Show {code}", "Raincoat, Navy, L", "Sorry")
        self.look("shop-guest")
        self.resize("phone")
        self.assertLess(self.find("//*[@id='guest']").size["height"], SCREENS["phone"][1] / 5)
        self.find("//*[@aria-label='Remove Wool jumper, Green, S']").click()

        # The till also works without a secure context.
        self.browser.get(f"{link.split('guest.html')[0].replace('127.0.0.1', LAN_HOST)}#token={self.token}")
        self.resize(None)
        self.find("//*[@aria-label='To till: Raincoat, Navy, L']").click()
        self.see("Pay €120.00")
        self.pay("Sold for €120.00")
        eventually(lambda: not self.text("#reservations"), "the end of the reservations")
        self.see("Here\t0\t5\t4", within="#coat-navy")
        self.browser.close()
        turn_to(kiosk)
        self.link, self.code = link, code

    def reserve_without_the_server_of_the_page(self, tab, code):
        kiosk = self.browser.current_window_handle
        link = eventually(lambda: (link := self.scan()) != self.link and link, "a code for the other server")
        self.browser.switch_to.window(tab)
        self.browser.refresh()
        self.reserve("jumper-green/L")
        self.see(f"Ready. Show {code}")
        self.browser.close()
        self.browser.switch_to.window(kiosk)
        # Without a secure context, the phone has to scan again.
        self.assertEqual(self.open_as_guest(link.replace("127.0.0.1", LAN_HOST))[1], self.code)
        self.see("Wool jumper, Green, M", "Sorry", within="#guest")
        self.browser.close()
        self.browser.switch_to.window(kiosk)

    def lose_the_server_of_the_page(self):
        kiosk, guest = self.browser.current_window_handle, self.open_as_guest(self.link)
        self.browser.switch_to.window(kiosk)
        self.add("coat-navy", "L")
        till = self.browser.execute_script("return sessionStorage.till")
        eventually(lambda: self.records("market-2", f"baskets?prefix={till}"), "the basket at the other server")
        # Without caches, the files can come only from the other server.
        self.browser.execute_script("return navigator.serviceWorker.ready.then(() => caches.delete('shop'))")
        self.browser.execute_cdp_cmd("Network.clearBrowserCache", {})
        self.browser.execute_cdp_cmd("ServiceWorker.enable", {})
        self.browser.execute_cdp_cmd("ServiceWorker.stopAllWorkers", {})
        self.switch("servers/market-1", False)
        self.assertRaises(ConnectionRefusedError, request, self.ports["market-1"], "GET", "/livez")
        self.browser.refresh()
        self.see("Served by market-2", "Pay €120.00")
        self.see_pictures(13)
        self.pay("Sold for €120.00")
        for place in "#sales", "#receipts":
            self.see(" · market-2/", within=place)
        self.save_screenshot()
        self.reserve_without_the_server_of_the_page(*guest)
        for _ in range(4):
            self.add("dress-rust", "XS")
        self.look("shop")
        self.see("Pay €356.00")

    def sell_without_a_server(self):
        self.switch("servers/market-2", False)
        self.see("No server responds")
        self.pay("Not sent yet: €356.00")
        self.look("shop-waiting")
        self.click("Cancel", within="//*[@id='till']")
        self.see("Cancelled", "Pay €356.00")
        self.pay("Not sent yet: €356.00")
        # Release 0.3.0 stored open sales like this. The second is for a size that is sold out.
        for name, sku in ("old-1", "jumper-green/S"), ("old-2", "jumper-green/XL"):
            items = [{"key": name, "sku": sku, "label": sku, "cents": 1100}]
            sale = json.dumps({"id": name, "at": "2026-01-01T10:00:00Z", "items": items, "isRetry": True})
            self.browser.execute_script("localStorage[arguments[0]] = arguments[1]", f"sale/{name}", sale)
        self.browser.refresh()
        stored = "return Object.keys(localStorage).filter(key => key.startsWith('sale/'))"
        eventually(lambda: not self.browser.execute_script(stored), "the queue to take the old sales")
        self.browser.refresh()
        self.see("Not sent yet: €356.00", "Not confirmed yet: €11.00")
        self.assertEqual(self.text("#till").count("Cancel"), 1)
        self.switch("servers/market-1", True)
        self.switch("servers/market-2", True)
        self.see("Sold for €356.00", "Sold for €11.00", "Sold out: jumper-green/XL")
        self.look("shop-settled")
        self.click("OK")
        eventually(lambda: not self.text("#sales"), "the till to have no open sale")
        self.see("Here\t0\t8\t6\t0", within="#dress-rust")

    def save_screenshot(self):
        if path := os.environ.get("SHOP_SCREENSHOT"):
            self.see("may have changed")
            self.browser.execute_script("scrollTo(0, 0)")
            image = self.browser.execute_cdp_cmd("Page.captureScreenshot", {"format": "webp", "quality": 80})
            Path(path).write_bytes(base64.b64decode(image["data"]))
