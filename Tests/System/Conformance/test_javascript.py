# SPDX-License-Identifier: Apache-2.0
"""What only the JavaScript package has: its installation, Node's queue, and pages with their service workers."""

import json
import shutil
import signal
import unittest
from pathlib import Path

import pytest
from harness import TOP, Sandbox, eventually, old_programs
from harness.webdriver import chromium
from partitions.checker import slot
from partitions.fleet import Fleet

from .shop import Shop, url

SOURCES = Path(__file__).with_name("javascript")


class JavaScript(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.shop = Shop(cls.sandbox)

    def setUp(self):
        self.shop.revive()

    def tool(self, *command):
        settings = {"npm_config_cache": str(self.sandbox.path / "npm"), "npm_config_offline": "true"}
        return self.sandbox.run("/usr/bin/env", *command, env=settings).stdout

    def install(self, name, source):
        folder = shutil.copytree(SOURCES, self.sandbox.path / name)
        (folder / "package.json").write_text('{"type":"module"}')
        self.tool("npm", "install", "--no-audit", f"--prefix={folder}", source)
        self.assertEqual((folder / "node_modules/holdfast-client/LICENSE").read_text(), (TOP / "LICENSE").read_text())
        return folder

    def test_typescript_with_the_package_from_git(self):
        folder = self.install("from-git", f"git+file://{TOP}")
        self.tool("tsc", *"--strict --skipDefaultLibCheck --module node16 --target es2022".split(), folder / "till.ts")
        self.tool("node", folder / "till.js", url(self.shop.a), self.shop.token)
        self.shop.expect("orders/typed", {"soup": 2})

    def test_node_with_the_packed_package(self):
        archive = self.sandbox.path / self.tool("npm", "pack", TOP).split()[-1]
        folder = self.install("from-archive", archive)
        self.tool("node", folder / "node.js", url(self.shop.a), self.shop.token, self.shop.a.process.pid)
        self.shop.a.process.wait(20)
        self.shop.revive()
        self.shop.expect("stock/card", {"value": 0})
        self.shop.expect("stock/restocked", {"value": 9})
        self.shop.expect("stock/stranded", {"value": 10})
        self.shop.expect("carts/overflow", None)
        self.assertEqual(self.shop.http(self.shop.b, "GET", "/v1/records/carts/binary").body, b"\x00\xff")

    def test_only_the_probe_allows_credentials_to_a_page_of_the_other_server(self):
        for path, allowed in ("/livez", "true"), ("/v1/servers", None):
            response = self.shop.b.http("GET", path, headers={"Origin": url(self.shop.a)})
            self.assertEqual(response.headers["Access-Control-Allow-Credentials"], allowed)

    def test_page(self):
        shop = self.shop
        shop.centre.ctl("content", "publish", "page", SOURCES / "page", "--keys=keys")
        eventually(lambda: all(one.http("GET", "/content/page/").status == 200 for one in shop.servers), "the page")
        browser = self.enterContext(chromium(self.sandbox))
        browser.get(f"{url(shop.a)}/content/page/#{shop.token}")

        def run(step):
            return browser.execute_script(f"return import('./page.js').then(page => page.{step}())")

        def expect_shown(count, **others):
            expected = {**{f"query {n}": count for n in range(12)}, "list": count, **others}
            eventually(lambda: run("shown") == expected, f"{expected} from {json.dumps(run('shown'))}", 20)

        self.assertEqual(run("sendReleasedQueue"), ["wrong_merge"])
        shop.expect("stock/released", {"value": 3})
        shop.expect("carts/released", "blob")
        self.assertEqual(run("shareQueue"), 20)
        shop.expect("stock/shared", {"value": 20})
        self.assertIn("IndexedDB failed", run("writeOnFullDisk"))
        shop.expect("carts/full-disk", 1)
        self.assertIn("live has no option 'selector'", run("passUnknownOption"))
        value, warning = run("getFromUnknownNamespace")
        self.assertIsNone(value)
        self.assertIn("nosuch", warning)
        run("startWorker")

        run("subscribe")
        shop.put(shop.a, "items/1", {"cents": 1})
        expect_shown(1, later="unknown_namespace", invalid="bad_namespace")
        shop.mesh.namespace(shop.centre, "later", "register", "site", "site")
        expect_shown(1, later=0, invalid="bad_namespace")
        shop.put(shop.a, "later/1", 1, "local")
        eventually(lambda: shop.value(shop.b, "later/1"), "the record at the other server")
        expect_shown(1, later=1, invalid="bad_namespace")
        with shop.paused(shop.a):
            shop.put(shop.b, "items/2", {"cents": 2}, "local")
            self.assertEqual(run("sell"), [1])
            expect_shown(2, later=1, invalid="bad_namespace")

        # The restarted worker can know the other server only from storage.
        shop.a.stop(signal.SIGKILL)
        browser.execute_cdp_cmd("ServiceWorker.enable", {})
        browser.execute_cdp_cmd("ServiceWorker.stopAllWorkers", {})
        browser.refresh()
        self.assertEqual(run("sell"), [2])


class OtherMeshes(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())

    def node(self, script, *arguments, **env):
        self.sandbox.run("/usr/bin/env", "node", SOURCES / script, *arguments, env=env)

    def test_live_joins_at_a_partitioned_centre_over_tls(self):
        fleet = Fleet(self.sandbox)
        for name, merge in ("items", "register"), ("stock", "counter"):
            fleet.mesh.namespace(fleet.centres["hq"], name, merge, "site", "any")
        fleet.centres["hq"].ctl("index", "create", "items", "sku")
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key"
        self.sandbox.run("/usr/bin/openssl", *f"req -x509 {key} -subj /CN=localhost -out tls.crt".split())
        server = fleet.centres["p1"]
        server.stop()
        server.start("--http-tls-certificate=tls.crt", "--http-tls-key=tls.key", f"--http-urls={url(server)}")
        shops = {slot(f"shop{number}") >> 15: f"shop{number}" for number in range(50)}
        self.node(
            "centre.js", f"https://localhost:{server.http_port}", shops[0], shops[1], NODE_EXTRA_CA_CERTS="tls.crt"
        )

    @pytest.mark.release
    def test_new_features_go_to_the_upgraded_server(self):
        shop = Shop(self.sandbox, old_programs("b074268e"))
        self.node("upgrade.js", url(shop.a), shop.token)
        shop.b.stop()
        self.node("upgrade.js", url(shop.a), shop.token, "alone")
