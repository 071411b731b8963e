#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""The console of a real meshd, in headless Chromium: 'tools/bench console [fleet] [table]'.

The last line is one JSON object, which always has the compressed size of the console.

table: the time from navigation until the first page of BENCH_RECORDS records (1,000,000) is drawn, with an empty
browser cache; and the time until the API gives the final result of other pages. Both without and with an index.

fleet: the BENCH_SITES sites (3,000) have one server each.
Each is a real engine with its own certificate, link and health reports, but all run in one other process and write no
records (meshbench/Crowd.swift). A third of the sites join and then go offline.
There are no connectors and no content.

It measures the time from navigation until the fleet view is drawn, with an empty browser cache; the time for a search;
and the centre's CPU over BENCH_SECONDS (40), without pages and with ten visible ones.
"""

import gzip
import json
import os
import statistics
import sys
import time
from pathlib import Path
from typing import Any

from harness import TOP, Mesh, Sandbox, Server, eventually
from harness.webdriver import chromium

PROGRAMS = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
SITES = int(os.environ.get("BENCH_SITES", "3000"))
SECONDS = int(os.environ.get("BENCH_SECONDS", "40"))
RECORDS = int(os.environ.get("BENCH_RECORDS", "1000000"))
QUERIES = {
    "last_page": "order=_key.desc",
    "sorted": "order=cents.desc",
    "count": "total=true",
    "newest": "order=_written_ms.desc",
    "search_without_match": "text=absent",
}
PAGES = ["fleet"] * 7 + ["site"] * 2 + ["fleet/online-1"]

# Resolves with the page's age, in the frame after the one that first shows `count` tiles.
DRAWN = """
const [count, done] = arguments;
const check = () => document.querySelectorAll(".grid a").length === count
    ? requestAnimationFrame(() => setTimeout(() => done(performance.now())))
    : requestAnimationFrame(check);
check();
"""
ROW_DRAWN = """
const [text, done] = arguments;
const check = () => document.querySelector("tbody")?.textContent.includes(text)
    ? requestAnimationFrame(() => setTimeout(() => done(performance.now())))
    : requestAnimationFrame(check);
check();
"""
SEARCH = """
const input = document.querySelector("[name=q]");
input.value = arguments[0];
input.dispatchEvent(new Event("input"));
return performance.now();
"""


def core_percent(server: Server) -> float:
    before, began = server.cpu_seconds(), time.monotonic()
    time.sleep(SECONDS)
    return round(100 * (server.cpu_seconds() - before) / (time.monotonic() - began), 2)


def links(centre: Server) -> int:
    return int(centre.http("GET", "/v1/status").json()["linked"])


def start_fleet(mesh: Mesh, centre: Server) -> None:
    host, port = mesh.join("crowd", "crowd"), centre.address.rpartition(":")[2]

    def start(name: str, count: int) -> None:
        host.process = mesh.sandbox.spawn("meshbench", "crowd", host.data, mesh.keys, port, count, name, log=host.log)
        eventually(lambda: f"linked {count}\n" in host.log.read_text(), f"{count} links", seconds=900)

    def reachable_sites() -> int:
        time.sleep(1)
        return sum(site["alive"] > 0 for site in centre.http("GET", "/v1/sites").json()["sites"])

    start("offline", SITES // 3)
    host.stop()
    eventually(lambda: reachable_sites() == 1, "the first sites to go offline", seconds=300)
    start("online", SITES - SITES // 3)


def load_times(browser: Any, url: str) -> dict[str, int]:
    loads, searches = [], []
    for _ in range(5):
        browser.get("about:blank")
        browser.execute_cdp_cmd("Network.clearBrowserCache", {})
        browser.get(f"{url}#/fleet")
        loads.append(browser.execute_async_script(DRAWN, SITES + 1))
        began = browser.execute_script(SEARCH, "offline")
        searches.append(browser.execute_async_script(DRAWN, SITES // 3) - began)
    return {
        "fleet_first_ms": round(loads[0]),
        "fleet_median_ms": round(statistics.median(loads)),
        "fleet_worst_ms": round(max(loads)),
        "search_median_ms": round(statistics.median(searches)),
    }


def measure_fleet(mesh: Mesh, centre: Server, browser: Any) -> dict[str, float]:
    start_fleet(mesh, centre)
    url = f"http://127.0.0.1:{centre.http_port}/ui"
    figures = load_times(browser, url)
    if screenshot := os.environ.get("BENCH_SCREENSHOT"):
        browser.execute_script(SEARCH, "")
        browser.execute_async_script(DRAWN, SITES + 1)
        browser.save_screenshot(screenshot)

    browser.get("about:blank")
    idle = core_percent(centre)
    for page in PAGES:
        browser.switch_to.new_window("window")
        browser.get(f"{url}#/{page}")
        eventually(lambda: browser.find_elements("css selector", "tbody tr"), page)
    busy = core_percent(centre)
    for window in browser.window_handles[1:]:
        browser.switch_to.window(window)
        assert browser.execute_script("return !document.hidden && !document.querySelector('.stale')")

    return {
        "sites": SITES,
        **figures,
        "links_at_the_end": links(centre),
        "core_percent_without_pages": idle,
        "core_percent_with_ten_pages": busy,
        "core_percent_of_pages": round(busy - idle, 2),
    }


def final_result_ms(centre: Server, query: str) -> int:
    scan, began = "true", time.monotonic()
    while scan:
        response = centre.http("GET", f"/v1/records/products?limit=50&{query}&scan={scan}")
        assert response.status == 200, response.body
        scan = response.json().get("scan", {}).get("resume")
    return round(1000 * (time.monotonic() - began))


def table_times(centre: Server, browser: Any, label: str) -> dict[str, int]:
    loads = []
    for _ in range(5):
        browser.execute_cdp_cmd("Network.clearBrowserCache", {})
        browser.get(f"http://127.0.0.1:{centre.http_port}/ui#/data/products")
        loads.append(browser.execute_async_script(ROW_DRAWN, "Product 19"))
        browser.get("about:blank")
    times = {"first": loads[0], "median": statistics.median(loads), "worst": max(loads)}
    times |= {name: final_result_ms(centre, query) for name, query in QUERIES.items()}
    return {f"table_{label}_{name}_ms": round(value) for name, value in times.items()}


def measure_table(mesh: Mesh, centre: Server, browser: Any) -> dict[str, float]:
    mesh.namespace(centre, "products", "register")
    for start in range(0, RECORDS, 1000):
        writes = [
            {"op": "put", "key": f"p{n:08}", "value": {"name": f"Product {n}", "cents": n * 7919 % 10000}}
            for n in range(start, min(start + 1000, RECORDS))
        ]
        response = centre.http("POST", "/v1/batch", {"namespace": "products", "writes": writes})
        assert response.status < 300, response.body
    unindexed = table_times(centre, browser, "unindexed")
    centre.admin("PUT", "/v1/indexes/products", {"fields": ["cents:number"]})
    eventually(lambda: centre.http("GET", "/v1/records/products?order=cents").status == 200, "the index", seconds=900)
    return {"records": RECORDS, **unindexed, **table_times(centre, browser, "indexed")}


def main() -> None:
    parts = {"fleet": measure_fleet, "table": measure_table}
    if not set(sys.argv[1:]) <= set(parts):
        sys.exit(__doc__)
    assets = (TOP / "Sources/Server/MeshAssets/Console").iterdir()
    figures = {
        "load_before": os.getloadavg()[0],
        "assets_gzip_bytes": sum(len(gzip.compress(file.read_bytes())) for file in assets if file.suffix != ".ts"),
    }
    for name in sys.argv[1:] or parts:
        with Sandbox(PROGRAMS) as sandbox, chromium(sandbox) as browser:
            mesh = Mesh(sandbox)
            centre = mesh.join("centre")
            centre.start()
            figures |= parts[name](mesh, centre, browser)
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
