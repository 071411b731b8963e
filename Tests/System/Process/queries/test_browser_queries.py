# SPDX-License-Identifier: Apache-2.0
"""Queries of /client.js in Chromium. The page comes from a server with a low request rate, and also calls another."""

import json
import re
import shutil
import unittest
from pathlib import Path

from harness import Mesh, Sandbox, eventually
from harness.browser import open_page


class BrowserQueries(unittest.TestCase):
    def test_page(self):
        sandbox = self.enterContext(Sandbox())
        mesh = Mesh(sandbox)
        api, web = mesh.join("api"), mesh.join("web")
        origin = f"http://127.0.0.1:{web.page_port}"
        api.start(f"--http-origins={origin}", "--http-loopback=token")
        for name in ("menu", "parcels"):
            mesh.namespace(api, name, "register")
        api.ctl("index", "create", "menu", "cents:number", "name")
        api.ctl("index", "create", "parcels", "kind")
        api.ctl("statement", "create", "named", "SELECT cents FROM menu WHERE name = ?", "--parameter=name")
        writes = [
            {"op": "put", "key": f"Hot drinks/{n:04}", "value": {"cents": n, "name": f"Tea & milk + {n}"}}
            for n in range(1200)
        ]
        for part in (writes[:600], writes[600:]):
            api.admin("POST", "/v1/batch", {"namespace": "menu", "writes": part})
        grants = ["*:w", "_sql:r", "_statements:r"]
        token = api.admin("POST", "/v1/tokens", {"name": "page", "allow": grants}).json()["secret"]
        page = sandbox.path / "page"
        page.mkdir()
        shutil.copy(Path(__file__).with_name("browser_queries.js"), page)
        (page / "index.html").write_text('<script type="module" src="browser_queries.js"></script>')
        api.ctl("content", "publish", "page", page, "--keys=keys")
        web.start(f"--mesh-seeds={api.address}", "--http-rate=4")
        eventually(lambda: web.admin("GET", "/content/page/").status == 200, "the page")
        eventually(lambda: web.admin("GET", "/v1/tokens").json()["tokens"], "the token")
        web.wait_until_caught_up()

        url = f"{origin}/content/page/#token={token}&api=http://127.0.0.1:{api.http_port}"
        log = self.enterContext(open_page(sandbox, url))
        results = json.loads(eventually(lambda: re.search("RESULT (.*) END", log.read_text()), "the results", 120)[1])

        def drinks(*numbers):
            return [f"Hot drinks/{n:04}" for n in numbers]

        for name, expected in {
            "lists": [1200, 100, 1200],
            "selector": [5, drinks(4, 3), drinks(2, 1), [4, 3, 2, 1, 0]],
            "filters": [drinks(7, 8, 9), drinks(3)],
            "sql": [["total"], [[10]], [[3]]],
            "refusals": ["needs_index", "limit", True],
            "integers": "340123450000000017",
            "session": [204, "return=minimal", "change"],
            "throttled": [6, 6],
        }.items():
            with self.subTest(name):
                self.assertEqual(results[name], expected)
