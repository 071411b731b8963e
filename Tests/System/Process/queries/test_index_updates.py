# SPDX-License-Identifier: Apache-2.0
"""Bulk work on one namespace does not hold up the queries on another."""

import random
import sqlite3
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from contextlib import closing

from harness import eventually

from ..tooling.node import Node


def indexed(server, namespace, names):
    server.namespace(namespace)
    server.ctl("index", "create", namespace, "name")
    write(server, namespace, names)
    server.wait_for_index(f"{namespace}?order=name")


def write(server, namespace, names):
    writes = [{"op": "put", "key": name[:64], "value": {"name": name}} for name in names]
    for start in range(0, len(writes), 1000):
        assert server.post("/v1/batch", {"namespace": namespace, "writes": writes[start : start + 1000]}).status < 300


def rows_on_disk(server, namespace):
    with closing(sqlite3.connect(f"file:{server.data}/index.sqlite?mode=ro", uri=True)) as index:
        index.execute("BEGIN")
        table = index.execute("SELECT number FROM namespace WHERE name = ?", [namespace]).fetchone()
        return table and index.execute(f"SELECT count(*) FROM t{table[0]}").fetchone()[0]


def test_a_restarted_shop_indexes_replicated_records_without_a_query(mesh):
    centre = Node(mesh, "centre")
    indexed(centre, "products", ["first"])
    shop = centre.add("shop", "north")
    shop.wait_for_index("products?order=name")
    assert shop.keys("products?order=name") == ["first"]
    shop.kill()
    write(centre, "products", [f"p{number}" for number in range(700)])
    shop.start()
    eventually(lambda: rows_on_disk(shop, "products") == 701, "the shop's index")

    def is_dropped_after_a_write():
        # Only a background update drops an index, and the retention job may apply a write first.
        write(centre, "products", ["last"])
        return rows_on_disk(centre, "products") is None

    assert centre.admin("DELETE", "/v1/indexes/products").status < 300
    eventually(is_dropped_after_a_write, "the unused index to be dropped")


def test_a_facet_of_all_rows_equals_that_of_a_selection(mesh):
    """The former walks an index, and the latter sorts."""
    server = Node(mesh, "centre")
    indexed(server, "products", ["a", "A", "ä", "a\u0308", "B", "1"])
    for number, name in enumerate([True, 1, False, 0, 0, 1.5, "B"]):
        server.put(f"products/k{number}", {"name": name})
    query = "products?name=not.is.null&facets=name"
    walked = server.get(query).json()["facets"]
    server.put("products/unnamed", {})
    assert repr(server.get(query).json()["facets"]) == repr(walked)
    assert len(walked[0]["counts"]) == 11


def test_short_queries_pass_eight_reports(mesh):
    server = Node(mesh, "centre")
    indexed(server, "menu", ["tea"])
    letters = random.Random(1)
    # A query counts as short for 20 ms of CPU. These rows take about ten times that on a fast processor.
    indexed(server, "products", ["".join(letters.choices("ab", k=500)) + "c" for _ in range(2500)])
    # This pattern has too many states for a DFA, so each row is slow.
    report = {"selector": {"name": {"$regex": "a[ab]{200}c"}}, "total": True, "limit": 1}
    expected = server.post("/v1/query/products", report).json()["total"]
    with ThreadPoolExecutor(8) as threads:
        reports = [threads.submit(server.post, "/v1/query/products", report) for _ in range(8)]
        wait(reports, return_when=FIRST_COMPLETED)
        for _ in range(3):
            assert server.keys("menu?order=name") == ["tea"]
        assert sum(not one.done() for one in reports) > 2
        assert [one.result().json()["total"] for one in reports] == [expected] * 8
