# SPDX-License-Identifier: Apache-2.0
"""Sorted pages against a naive evaluation, and the indexes that a server adds for them."""

import itertools
import os
import random
import sqlite3
from contextlib import closing

from harness import eventually

from .test_queries import QueryCase

FIELDS = ("kind", "price:number", "rank", "active", "tags", "sizes[]", "name")
FILTERS = {
    "kind=eq.jeans": lambda p: p.get("kind") == "jeans",
    "kind=eq.hat": lambda p: p.get("kind") == "hat",
    "kind=in.(hat,shirt)": lambda p: p.get("kind") in ("hat", "shirt"),
    "kind=in.()": lambda p: False,
    "kind=neq.jeans": lambda p: p.get("kind") != "jeans",
    "kind=is.null": lambda p: "kind" not in p,
    "price=gt.1": lambda p: p.get("price", 0) > 1,
    "price=lte.2": lambda p: p.get("price", 9) <= 2,
    "price=eq.2": lambda p: p.get("price") == 2,
    "price=eq.cheap": lambda p: False,
    "price=is.null": lambda p: "price" not in p,
    "price=not.is.null": lambda p: "price" in p,
    "rank=gte.1400": lambda p: p["rank"] >= 1400,
    "active=eq.true": lambda p: p["active"] is True or p["active"] == "true",
    "tags=eq.a": lambda p: "a" in p["tags"],
    "sizes[]=eq.3": lambda p: 3 in p["sizes"],
    "sizes[]=neq.3": lambda p: 3 not in p["sizes"],
    "name=like.a*": lambda p: p["name"].startswith("a"),
    "name=match.b$": lambda p: p["name"].endswith("b"),
    "prefix=p1": lambda p: p["rank"] >= 1000,
}
ORDERS = [
    *("price", "price.desc", "name", "kind.desc,price", "price,name.desc", "price.desc,price"),
    *("_key", "_key.desc", "_site,name", "_value.desc"),
]


def catalogue(chance, count):
    records = {}
    for rank in range(count):
        product = {
            "kind": chance.choices(["jeans", "shirt", "hat", None], [50, 30, 1, 10])[0],
            "price": chance.choice([None, 0, 1, 2, 2.5]),
            "rank": rank,
            "active": chance.choice([True, False, "true", 1]),
            "tags": chance.choice(["a", "b", ["a", "b"], ["c"], []]),
            "sizes": chance.sample(range(6), 2),
            "name": "".join(chance.choices("abcd", k=3)),
        }
        records[f"p{rank:04}"] = {name: one for name, one in product.items() if one is not None}
    return records


def evaluate(records, filters, order):
    keys = sorted(key for key, one in records.items() if all(FILTERS[f](one) for f in filters))
    for term in reversed(order.split(",")):
        field = term.removesuffix(".desc")
        values = {key: key if field == "_key" else records[key].get(field) for key in keys}
        ranks = {key: () if value is None else (value,) for key, value in values.items()}
        keys.sort(key=ranks.get, reverse=term != field)
    return keys


class Paging(QueryCase):
    def on_disk(self, statement, *arguments):
        address = f"file:{self.server.data}/index.sqlite?mode=ro"
        with closing(sqlite3.connect(address, uri=True)) as database:
            return database.execute(statement, arguments).fetchall()

    def composites(self):
        return self.on_disk(
            "SELECT s.name FROM sqlite_schema s, namespace n"
            " WHERE n.name = ? AND s.name GLOB 't' || n.number || '_by_*'",
            self.name,
        )

    def all_pages(self, query):
        keys, page = [], "p0"
        while page:
            response = self.ask(f"{query}&values=false&page={page}")
            self.assertEqual(response.status, 200, (query, response.body))
            keys += [record["key"] for record in response.json()["records"]]
            page = response.json().get("page")
        return keys

    def test_pages_equal_a_naive_evaluation(self):
        chance = random.Random(1)
        records = catalogue(chance, 1500)
        self.load(records)
        for _ in range(int(os.environ.get("PAGING_ROUNDS", "2"))):
            # Another definition starts without composite indexes.
            self.index(*chance.sample(FIELDS, len(FIELDS)))
            for first in chance.sample(list(FILTERS), len(FILTERS)):
                filters = [first, *chance.sample(sorted(FILTERS.keys() - {first}), 2)]
                filters, order = filters[: chance.randint(1, 3)], chance.choice(ORDERS)
                query = "&".join([*filters, f"order={order}", f"limit={chance.choice([20, 70])}"])
                expected = evaluate(records, filters, order)
                self.assertEqual(self.all_pages(query), expected, query)
                self.assertEqual(self.keys(f"{query}&page=p7")[:20], expected[7:27], query)
                key = chance.choice(expected or list(records))
                records[key] |= {"kind": "jeans", "price": 2}
                written = self.server.http("PUT", f"/v1/records/{self.name}/{key}", records[key])
                self.assertEqual(written.status, 200)

    def test_composite_indexes_are_limited_and_erased(self):
        records = catalogue(random.Random(2), 600)
        self.load(records | {"gone": {"kind": "jeans", "name": "Zaphod"}}, *FIELDS)
        unordered = "SELECT key FROM $N WHERE kind = 'jeans' AND name > 'c' LIMIT 9"
        before = self.rows(unordered)
        for count, fields in enumerate(itertools.permutations(["name", "price", "rank", "tags"])):
            query = f"kind=eq.jeans&order={','.join(fields)}"
            eventually(
                lambda q=query, n=count: self.keys(q) and len(self.composites()) == min(n + 1, 8),
                f"the index for {query}",
            )
        self.assertEqual(self.rows(unordered), before)

        def files():
            return b"".join(file.read_bytes() for file in self.server.data.glob("index.sqlite*"))

        self.assertGreater(files().count(b"Zaphod"), 8)
        self.server.ctl("erase", self.name, "gone", "--yes", "--wait=50", f"--keys={self.mesh.keys}")
        self.assertEqual(files().count(b"Zaphod"), 0)
        expected = evaluate(records, ["kind=eq.jeans"], "name.desc")
        self.assertEqual(self.all_pages("kind=eq.jeans&order=name.desc"), expected)
        eventually(self.composites, "a new composite index")


class Following(QueryCase):
    def test_writes_to_other_namespaces_leave_the_index_file_alone(self):
        self.mesh.namespace(self.server, "orders", "log")
        self.load({"a": {"price": 2}}, "price")
        self.assertEqual(self.keys("order=price"), ["a"])
        log = self.server.data / "index.sqlite-wal"
        before = log.stat().st_size
        for number in range(5):
            self.assertEqual(self.server.http("PUT", f"/v1/records/orders/{number}", {}).status, 201)
            self.assertEqual(self.keys("order=price"), ["a"])
        self.assertEqual(log.stat().st_size, before)

        self.server.http("PUT", f"/v1/records/{self.name}/b", {"price": 1})
        self.server.http("PUT", "/v1/records/orders/last", {})
        self.assertEqual(self.keys("order=price"), ["b", "a"])
        # The next process has not seen this write, and must find it in the feed.
        self.server.http("PUT", f"/v1/records/{self.name}/c", {"price": 0})
        self.server.stop()
        self.server.start()
        self.assertEqual(self.keys("order=price"), ["c", "b", "a"])
