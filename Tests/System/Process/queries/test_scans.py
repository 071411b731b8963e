# SPDX-License-Identifier: Apache-2.0
"""Queries with scan=true. test_query_properties.py covers the types of values."""

import json
import os
import time
import unittest
from urllib.parse import quote, urlencode

from harness import Mesh, Sandbox, eventually

SITES = ["s1", "s2", "s3"]
MANY = 10_100  # One request reads at most 10,000 keys.


def keys(result):
    return [record["key"] for record in result["records"]]


class Scans(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = cls.mesh.join("centre")
        cls.server.start()
        cls.mesh.namespace(cls.server, "orders", "register", audience="site")
        cls.orders = []
        for step, site in enumerate(SITES, 1):
            values = {f"o/{n}": {"total": n % 7} for n in range(0, 90, step)} | {f"x/{site}": {"total": 9}}
            cls.write("orders", values, site=site)
            cls.orders += [(key, site, value["total"]) for key, value in values.items()]
        cls.orders.sort()

    @classmethod
    def write(cls, name, values, **more):
        writes = [
            {"op": "delete", "key": key} if value is None else {"op": "put", "key": key, "value": value}
            for key, value in values.items()
        ]
        for start in range(0, len(writes), 1000):
            batch = {"namespace": name, "writes": writes[start : start + 1000], **more}
            response = cls.server.http("POST", "/v1/batch", batch)
            assert response.status < 300, response.body

    def create(self, name, values, merge="register"):
        self.mesh.namespace(self.server, name, merge)
        self.write(name, values)

    def get(self, name, status=200, headers=None, **query):
        parameters = urlencode({"scan": "true"} | query, doseq=True, quote_via=quote)
        response = self.server.http("GET", f"/v1/records/{name}?{parameters}", headers=headers)
        self.assertEqual(response.status, status, response.body)
        return response.json()

    def final(self, name, **query):
        result = self.get(name, **query)
        while token := result.get("scan", {}).get("resume"):
            self.assertNotIn("page", result)
            result = self.get(name, **query | {"scan": token})
        return result

    def records(self, name, **query):
        pages = [self.final(name, **query)]
        while "page" in pages[-1]:
            pages.append(self.final(name, **query, page=pages[-1]["page"]))
        return [record for page in pages for record in page["records"]]

    def test_pages_of_one_site_and_of_all_in_every_order(self):
        for site in ("*", "s2", "nowhere"):
            for column, field in enumerate(["_key", "_site", "total"]):
                for direction in ("asc", "desc"):
                    with self.subTest(site=site, field=field, direction=direction):
                        found = self.records("orders", site=site, order=f"{field}.{direction}", total="gt.0", limit=13)
                        expected = [row for row in self.orders if site in ("*", row[1]) and row[2] > 0]
                        expected.sort(key=lambda row, column=column: row[column], reverse=direction == "desc")
                        self.assertEqual([(one["key"], one["site"], one["value"]["total"]) for one in found], expected)

    def test_a_long_scan_is_provisional_until_it_has_read_everything(self):
        self.create("many", {f"k{n:05}": n for n in range(MANY)})
        for order, first in (("_key", "k00000"), ("_key.desc", "k10099")):
            result = self.get("many", order=order)
            self.assertEqual(keys(result)[0], first)
            for page in (result, self.get("many", order=order, page=result["page"])):
                self.assertEqual(list(page["scan"]), ["read"])
                self.assertLess(page["scan"]["read"], 100)
        query = {"order": "_value.desc", "total": "true", "limit": 2}
        first = self.get("many", **query)
        self.assertEqual(first["total"], first["scan"]["read"])
        self.assertLess(first["total"], MANY)
        token = first["scan"]["resume"]
        self.assertIn("another query", str(self.get("orders", 400, **query, scan=token)))
        last = self.final("many", **query, scan=token)
        self.assertEqual((keys(last), last["total"]), (["k10099", "k10098"], MANY))
        self.assertIn("start again", str(self.get("many", 412, **query, scan=token)))

    def test_an_erasure_cancels_paused_scans(self):
        # Large values make a request read few keys.
        self.create("guests", {"alice": {"name": "Alice"}})
        for n in range(150):
            self.write("guests", {f"k{n}": {"name": "Zoe", "note": "x" * 60_000}})
        query = {"order": "name", "limit": 1}
        token = self.get("guests", **query)["scan"]["resume"]
        output = self.server.ctl("erase", "guests", "alice", f"--keys={self.mesh.keys}", "--yes").stdout
        (erasure,) = (line.split()[1] for line in output.splitlines() if line.startswith("erasure "))

        def is_done():
            servers = self.server.admin("GET", f"/v1/erasures/{erasure}").json()["servers"]
            return any(one["state"] == "done" for one in servers)

        eventually(is_done, "the erasure")
        # The page token would hold the erased key and name.
        self.get("guests", 412, **query, scan=token)

    def test_counters_and_fields_are_scanned_as_merged_values(self):
        self.create("stock", {}, "counter")
        for n, (key, by) in enumerate([("a", 5), ("b", 7), ("a", 4), ("c", -1)]):
            self.server.http("POST", f"/v1/records/stock/{key}/increment", {"by": by}, {"Idempotency-Key": f"i{n}"})
        self.assertEqual(keys(self.final("stock", order="_value", _value="gt.0")), ["b", "a"])
        self.create("shirts", {key: {"n": 1, "size": "large"} for key in "abc"}, "fields")
        self.server.http("PATCH", "/v1/records/shirts/a", b'{"n":2}', {"Content-Type": "application/merge-patch+json"})
        self.write("shirts", {"c": None})
        for order in ("n", "_key.desc"):
            self.assertEqual(keys(self.final("shirts", order=order, text="large")), ["b", "a"])

    def test_expired_records_are_not_counted(self):
        self.create("carts", {"kept": 1})
        self.assertEqual(self.server.http("PUT", "/v1/records/carts/old?ttl=1s", {}).status, 201)
        eventually(lambda: self.server.http("GET", "/v1/records/carts/old").status == 404, "the expiry")
        result = self.final("carts", total="true")
        self.assertEqual((keys(result), result["total"]), (["kept"], 1))

    def test_the_time_of_the_write_filters_and_sorts(self):
        self.create("times", {})
        for key in "bca":
            self.write("times", {key: {"_written_ms": [1]}})
            time.sleep(0.005)
        listed = self.server.http("GET", "/v1/records/times").json()["records"]
        written = {one["key"]: one["written_ms"] for one in listed}
        self.assertEqual([one["key"] for one in self.records("times", order="_written_ms.desc", limit=1)], list("acb"))
        self.assertEqual(keys(self.final("times", _written_ms=[f"gt.{written['b']}", f"lt.{written['a']}"])), ["c"])
        eventually(lambda: self.server.http("GET", "/v1/records/times?order=_written_ms").status == 200, "the index")
        self.assertEqual(keys(self.get("times", order="_written_ms", scan="false")), list("bca"))

    def test_newest_first_reads_only_its_page_after_one_scan(self):
        self.create("recent", {f"k{n * 37 % 2100:04}": n for n in range(2100)})
        query = {"order": "_written_ms.desc", "limit": 20}
        first = self.final("recent", **query)
        self.assertEqual(first["scan"]["read"], 2100)
        self.write("recent", dict.fromkeys(keys(first)[:15]) | {"k0000": 1, "new": 1})
        listed = map(json.loads, self.server.ctl("export", "recent").stdout.splitlines())
        expected = [one["key"] for one in sorted(listed, key=lambda one: -one["written_ms"])]
        first = self.get("recent", **query)
        second = self.get("recent", **query, page=first["page"])
        self.assertEqual(keys(first) + keys(second), expected[:40])
        self.assertLess(first["scan"]["read"] + second["scan"]["read"], 80)
        # This page lies beyond the keys that the server has kept.
        self.assertEqual(keys(self.final("recent", **query, page="p1200")), expected[1200:1220])

    def test_totals_and_warnings_cover_records_outside_the_page(self):
        self.create("sizes", {f"k{n:02}": {"n": n if n < 40 else str(n)} for n in range(60)})
        query = {"order": "n", "total": "true", "limit": 2}
        result = self.final("sizes", **query, page=self.final("sizes", **query)["page"])
        self.assertEqual((keys(result), result["total"]), (["k02", "k03"], 60))
        self.assertIn("in 20 records", result["warnings"][0]["message"])

    def test_a_search_covers_the_key_and_all_values(self):
        self.create("menu", {"beer": {"name": "Weißbier", "tags": [{"ean": 4006381}]}, "cake": "Éclair"})
        self.server.http("PUT", "/v1/records/menu/note", b"plain words", {"Content-Type": "text/plain"})
        cases = {"SSBIER 0638": ["beer"], "ecl cak": ["cake"], "word": ["note"], "name": [], "beer ecl": []}
        self.assertEqual({text: keys(self.final("menu", text=text)) for text in cases}, cases)

    def test_rows_describe_files_and_expiry_and_omit_deleted_keys_and_chunks(self):
        gone = [f"d{n}" for n in range(100)]
        self.create("mixed", dict.fromkeys(["!", *gone], 1))
        self.write("mixed", dict.fromkeys(gone))
        self.server.http("PUT", "/v1/files/mixed/photo", os.urandom(200_000))
        self.server.http("PUT", "/v1/records/mixed/cart?ttl=1h", {})

        def facts(records):
            return [[one.get(name) for name in ("key", "written_ms", "content_type", "expires")] for one in records]

        listed = facts(self.server.http("GET", "/v1/records/mixed").json()["records"])
        self.assertEqual([(row[0], bool(row[3])) for row in listed], [("!", False), ("cart", True), ("photo", False)])
        self.assertEqual(facts(self.records("mixed", limit=1)), listed)
        self.assertEqual(facts(self.records("mixed", limit=1, order="_key.desc")), listed[::-1])
        self.assertEqual(self.final("mixed", total="true")["total"], 3)

    def test_an_index_serves_what_it_covers_and_continues_the_pages_of_a_scan(self):
        self.create("prices", {"a": {"n": 3, "m": 1}, "b": {"n": 1}, "c": {"n": 2}})
        self.assertIn("needs_index", str(self.get("prices", 400, order="n", scan="false")))
        page = self.final("prices", order="n", limit=1)["page"]
        self.server.ctl("index", "create", "prices", "n")
        eventually(lambda: "scan" not in self.get("prices", order="n"), "the index")
        self.assertEqual(keys(self.get("prices", order="n", page=page)), ["c", "a"])
        self.assertEqual(keys(self.final("prices", order="n", m="eq.1")), ["a"])

    def test_long_sort_values_page_by_offset_up_to_the_memory_limit(self):
        self.create("long", {})
        for start in range(0, 150, 15):
            self.write("long", {f"k{n:03}": {"t": f"{999 - n}" + "x" * 60_000} for n in range(start, start + 15)})
        found = self.records("long", prefix="k00", order="t", limit=4, values="false")
        self.assertEqual([one["key"] for one in found], [f"k00{n}" for n in reversed(range(10))])
        with self.assertRaisesRegex(AssertionError, "more than 16 MiB"):
            self.final("long", order="t", limit=1000, values="false")

    def test_a_prefix_grant_limits_records_counts_and_sites(self):
        secret = self.server.admin("POST", "/v1/tokens", {"name": "till", "allow": ["orders:r:x/"]}).json()["secret"]
        bearer = {"Authorization": f"Bearer {secret}"}
        for query in ({"total": "true"}, {"order": "_key.desc"}):
            result = self.final("orders", headers=bearer, site="*", prefix="x/", **query)
            self.assertEqual((sorted(keys(result)), result["scan"]), (["x/s1", "x/s2", "x/s3"], {"read": 3}))
        for prefix in ("", "x", "o/"):
            self.get("orders", 403, bearer, site="*", prefix=prefix)
            self.assertEqual(self.server.http("GET", f"/v1/scopes/orders?prefix={prefix}", headers=bearer).status, 403)
        either = {"scan": True, "selector": {"$or": [{"_key": {"$beginsWith": "x/"}}, {"total": 1}]}}
        self.assertEqual(self.server.http("POST", "/v1/query/orders", either, bearer).status, 403)
        scopes = self.server.http("GET", "/v1/scopes/orders?prefix=x/s2", headers=bearer).json()["scopes"]
        self.assertEqual(scopes, [{"scope": "orders@site/s2", "records": 1}])

    def test_a_sealed_server_scans_its_own_site(self):
        shop = self.mesh.join("till", "s3", sealed=True)
        shop.start("--mesh-seeds", self.server.address)
        self.addCleanup(shop.stop)
        path = "/v1/records/orders?scan=true&order=total.desc&total=true&site="
        eventually(lambda: shop.http("GET", path + "*").json().get("total") == 31, "the orders")
        self.assertEqual(shop.http("GET", path + "s1").status, 403)
        self.server = shop
        self.assertEqual(keys(self.final("orders", order="_key.desc", limit=2)), ["x/s3", "o/9"])

    def test_refusals_name_their_cause(self):
        page = self.final("orders", site="s1", order="total")["page"]
        for cause, query in {
            "scan must be": {"scan": "yes"},
            "facets and joins": {"facets": "total"},
            "live query": {"headers": {"Accept": "text/event-stream"}},
            "another sort order": {"page": page},
            "at most 32 fields": {f"f{n}": "eq.1" for n in range(33)},
        }.items():
            self.assertIn(cause, str(self.get("orders", 400, **query)))
