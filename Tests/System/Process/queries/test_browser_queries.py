# SPDX-License-Identifier: Apache-2.0
"""Queries of /client.js in Chromium. The page comes from a server with a low request rate, and also calls another."""

import json
import re
import shutil
from http import HTTPStatus
from pathlib import Path

import pytest
from harness import Mesh, Sandbox, eventually
from harness.browser import open_page

DRINKS = 1200


def drinks(*numbers):
    return [f"Hot drinks/{n:04}" for n in numbers]


def fill(mesh, api):
    for name in ("menu", "parcels"):
        mesh.namespace(api, name, "register")
    api.ctl("index", "create", "menu", "cents:number", "name")
    api.ctl("index", "create", "parcels", "kind")
    api.ctl("statement", "create", "named", "SELECT cents FROM menu WHERE name = ?", "--parameter=name")
    writes = [
        {"op": "put", "key": key, "value": {"cents": n, "name": f"Tea & milk + {n}"}}
        for n, key in enumerate(drinks(*range(DRINKS)))
    ]
    for part in (writes[:600], writes[600:]):
        api.admin("POST", "/v1/batch", {"namespace": "menu", "writes": part})


def publish_page(api):
    page = api.sandbox.path / "page"
    page.mkdir()
    shutil.copy(Path(__file__).with_name("browser_queries.js"), page)
    (page / "index.html").write_text('<script type="module" src="browser_queries.js"></script>')
    api.ctl("content", "publish", "page", page, "--keys=keys")


@pytest.fixture(scope="module")
def results():
    """What each case of browser_queries.js observed."""
    with Sandbox() as sandbox:
        mesh = Mesh(sandbox)
        api, web = mesh.join("api"), mesh.join("web")
        origin = f"http://127.0.0.1:{web.page_port}"
        api.start(f"--http-origins={origin}", "--http-loopback=token")
        fill(mesh, api)
        grants = ["*:w", "_sql:r", "_statements:r"]
        token = api.admin("POST", "/v1/tokens", {"name": "page", "allow": grants}).json()["secret"]
        publish_page(api)
        web.start(f"--mesh-seeds={api.address}", "--http-rate=4")
        eventually(lambda: web.admin("GET", "/content/page/").status == HTTPStatus.OK, "the page")
        eventually(lambda: web.admin("GET", "/v1/tokens").json()["tokens"], "the token")
        web.wait_until_caught_up()
        with open_page(sandbox, f"{origin}/content/page/#token={token}&api=http://127.0.0.1:{api.http_port}") as log:
            return json.loads(eventually(lambda: re.search("RESULT (.*) END", log.read_text()), "the results", 120)[1])


CASES = {
    "list, a prefix and live read every page": ("lists", [DRINKS, 100, DRINKS]),
    "a selector has a total, pages and an iterator": ("selector", [5, drinks(4, 3), drinks(2, 1), [4, 3, 2, 1, 0]]),
    "filters take a range and reserved characters": ("filters", [drinks(7, 8, 9), drinks(3)]),
    "SQL and a named statement take parameters": ("sql", [["total"], [[10]], [[3]]]),
    "a costly query is refused, or cut on request": ("refusals", ["needs_index", "limit", True]),
    "a large integer keeps its digits": ("integers", "340123450000000017"),
    "a session works across origins": ("session", [HTTPStatus.NO_CONTENT, "return=minimal", "change"]),
    "six throttled writes are acknowledged and stored": ("throttled", [6, 6]),
}


@pytest.mark.parametrize(("step", "expected"), CASES.values(), ids=CASES)
def test_page(results, step, expected):
    assert results[step] == expected
