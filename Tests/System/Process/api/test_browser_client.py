# SPDX-License-Identifier: Apache-2.0
"""/client.js in Chromium, at a site with two servers."""

import json
import re
import shutil
import signal
import unittest
from pathlib import Path

from harness import Mesh, Sandbox, eventually
from harness.browser import open_page


class BrowserClient(unittest.TestCase):
    def setUp(self):
        sandbox = self.enterContext(Sandbox())
        self.mesh = mesh = Mesh(sandbox)
        self.centre, self.first, second = mesh.join("centre"), mesh.join("first", "s1"), mesh.join("second", "s1")
        self.centre.start()
        mesh.namespace(self.centre, "menu", "register", writers="central")
        mesh.namespace(self.centre, "carts", "register", "site", "site")
        page = sandbox.path / "page"
        page.mkdir()
        shutil.copy(Path(__file__).with_name("browser_client.js"), page)
        (page / "index.html").write_text('<script type="module" src="browser_client.js"></script>')
        self.centre.ctl("content", "publish", "page", page, "--keys=keys")
        self.centre.ctl("token", "create", "--site=s1", "--allow=*:w", "--out=token")
        for server, seeds in ((self.first, [self.centre]), (second, [self.centre, self.first])):
            addresses = ",".join(seed.address for seed in seeds)
            server.start(f"--mesh-seeds={addresses}", f"--http-urls=http://127.0.0.1:{server.http_port}")
        token = (sandbox.path / "token").read_text().strip()

        def is_ready(server):
            page = server.http("GET", "/content/page/")
            carts = server.http("GET", "/v1/records/carts", headers={"Authorization": f"Bearer {token}"})
            urls = [url for one in server.http("GET", "/v1/servers").json()["servers"] for url in one["urls"]]
            return page.status == carts.status == 200 and len(urls) == 2

        for server in (self.first, second):
            server.wait_until_caught_up()
        eventually(lambda: is_ready(self.first) and is_ready(second), "the site")
        self.log = self.enterContext(
            open_page(sandbox, f"http://127.0.0.1:{self.first.http_port}/content/page/#{token}")
        )

    def expect(self, name, value):
        found = eventually(lambda: re.search(f'RESULT ({{"{name}".*) END', self.log.read_text()), name)
        with self.subTest(name):
            self.assertEqual(json.loads(found[1])[name], value)

    def test_page(self):
        self.expect("forbidden", ["not_granted", "local"])
        self.expect("oversized", ["too_large", "local"])
        self.expect("ack", "site:2")
        self.expect("dots", ["bad_key", "bad_namespace"])
        self.expect("binary", [[0, 255, 128]] * 2)
        self.expect("lists", [1, "unknown_namespace"])
        self.expect("overtaken", ["local", None])
        self.mesh.namespace(self.centre, "later", "register", "site", "site")
        self.expect("deferred", "second")
        self.expect("servers", 2)
        self.first.stop(signal.SIGKILL)
        self.expect("failover", "local")
