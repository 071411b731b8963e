#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The questions of a clothing shop, through HTTP on one core; 'tools/bench query' calls it.

20,000 products of 12 variants each, and what 10 shops have of them: 200,000 records; 1,000,000 orders for those who want to know; 1,000
kiosks that follow an answer. Beside the server the same questions go to a
hand-made SQLite database with the best indexes for them: what is left is the price of HTTP, of verified records and of an
index that nobody made by hand. The last line is one JSON object; times are medians, in milliseconds.
'tools/bench query browse' stops after the queries that browse and search.
"""
import http.client
import json
import os
import random
import resource
import socket
import sqlite3
import sys
import threading
import time

from benchbed import Bed, median, memory_mib, say

PORT = 17673
PRODUCTS = int(os.environ.get("BENCH_PRODUCTS", "20000"))
ASKED = int(os.environ.get("BENCH_QUESTIONS", "200"))
ORDERS = int(os.environ.get("BENCH_ORDERS", "1000000"))
SHOPS = [f"s{number}" for number in range(1, 11)]
COLOURS = ["blue", "red", "green", "black", "white", "grey", "brown", "pink"]
SIZES = ["XS", "S", "M", "L", "XL", "XXL"]
KINDS = ["jeans", "shirt", "skirt", "coat", "shoes", "dress", "sock", "hat"]
# 160 words, of which each name has three: one of 50 products has a word.
WORDS = [head + tail for head in ("vin", "sli", "clas", "sum", "win", "lin", "cot", "wool", "den", "sof", "wid", "shor", "ret", "bas", "pur", "nor")
         for tail in ("tage", "mer", "sic", "ton", "im", "en", "ter", "dic", "el", "ora")]


def products():
    chance = random.Random(7)
    for number in range(PRODUCTS):
        variants = [
            {"colour": colour, "size": size, "sku": f"{number}-{place}"}
            for place, (colour, size) in enumerate(chance.sample([(c, s) for c in COLOURS for s in SIZES], 12))]
        yield f"p{number:05d}", {
            "name": " ".join([*chance.sample(WORDS, 3), str(number)]), "kind": chance.choice(KINDS), "brand": f"b{chance.randrange(40)}",
            "price": chance.randrange(500, 20000), "variants": variants}


class Server:
    def __init__(self):
        self.connection = http.client.HTTPConnection("127.0.0.1", PORT)

    def ask(self, method, path, body=None, fine=(200, 201)):
        self.connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        answer = self.connection.getresponse()
        data = answer.read()
        if answer.status not in fine:
            raise SystemExit(f"{method} {path}: {answer.status} {data[:300]}")
        return json.loads(data) if data else None


def fill(server, table):
    """The same records into both."""
    chance, keys = random.Random(8), []
    table.executescript("""
        CREATE TABLE product(id INTEGER PRIMARY KEY, key TEXT, name TEXT, kind TEXT, brand TEXT, price INTEGER, body TEXT);
        CREATE TABLE variant(product INTEGER, colour TEXT, size TEXT, sku TEXT);
        CREATE TABLE stock(site TEXT, sku TEXT, count INTEGER, PRIMARY KEY(sku, site)) WITHOUT ROWID;
        CREATE VIRTUAL TABLE words USING fts5(name, content='', prefix='2 3 4');""")
    batch = []
    for number, (key, value) in enumerate(products()):
        batch.append({"op": "put", "key": key, "value": value})
        table.execute("INSERT INTO product VALUES(?,?,?,?,?,?,?)",
                      (number, key, value["name"], value["kind"], value["brand"], value["price"], json.dumps(value)))
        table.execute("INSERT INTO words(rowid, name) VALUES(?,?)", (number, value["name"]))
        table.executemany("INSERT INTO variant VALUES(?,?,?,?)", ((number, v["colour"], v["size"], v["sku"]) for v in value["variants"]))
        keys += [v["sku"] for v in value["variants"]]
        if len(batch) == 500:
            server.ask("POST", "/v1/batch", {"namespace": "products", "writes": batch})
            batch = []
    if batch:
        server.ask("POST", "/v1/batch", {"namespace": "products", "writes": batch})
    for shop in SHOPS:
        rows = [(sku, chance.randrange(1, 9)) for sku in chance.sample(keys, PRODUCTS)]
        table.executemany("INSERT INTO stock VALUES(?,?,?)", ((shop, sku, count) for sku, count in rows))
        for start in range(0, len(rows), 1000):
            writes = [{"op": "put", "key": sku, "value": {"count": count}} for sku, count in rows[start:start + 1000]]
            server.ask("POST", "/v1/batch", {"namespace": "stock", "site": shop, "writes": writes})
    table.executescript("""
        CREATE INDEX a ON variant(colour, size, product, sku); CREATE INDEX b ON product(price); CREATE INDEX c ON variant(product);
        ANALYZE;""")
    table.commit()
    return keys


def browse(colour, size, price):
    return {
        "site": SHOPS[0], "limit": 20, "sort": ["price"], "facets": ["kind", "brand"], "fields": ["name", "price"],
        "selector": {"price": {"$lt": price}, "variants": {"$elemMatch": {"colour": colour, "size": size}}},
        "join": {"namespace": "stock", "key": "{variants[].sku}", "selector": {"count": {"$gt": 0}}}}


def browse_by_hand(table, colour, size, price):
    hits = table.execute(
        """SELECT DISTINCT p.id, p.key, p.kind, p.brand, p.price FROM variant v JOIN product p ON p.id = v.product
           JOIN stock s ON s.sku = v.sku AND s.site = ? AND s.count > 0 WHERE v.colour = ? AND v.size = ? AND p.price < ?""",
        (SHOPS[0], colour, size, price)).fetchall()
    for place in (2, 3):
        counts = {}
        for hit in hits:
            counts[hit[place]] = counts.get(hit[place], 0) + 1
    page = sorted(hits, key=lambda hit: (hit[4], hit[1]))[:20]
    return [table.execute("SELECT key, name, price FROM product WHERE id = ?", (hit[0],)).fetchone() for hit in page]


def paging(server, table):
    """Every page of a filtered, sorted list. With keyset cursors the last pages cost as much as the first."""
    ours, theirs, page, last = [], [], "p0", (-1, "")
    table.execute("CREATE INDEX d ON product(kind, price, key)")
    while page:
        found, time_taken = timed(lambda: server.ask("GET", f"/v1/records/products?kind=eq.jeans&order=price&select=name,price&page={page}"))
        ours.append(time_taken)
        same, time_taken = timed(lambda: table.execute(
            "SELECT price, key, name FROM product WHERE kind = 'jeans' AND (price, key) > (?, ?) ORDER BY price, key LIMIT 20", last).fetchall())
        theirs.append(time_taken)
        if [record["key"] for record in found["records"]] != [row[1] for row in same]:
            raise SystemExit(f"the page after {last} differs from SQLite's")
        page, last = found.get("page"), same[-1][:2]
    return {"first_pages_ms": median(ours[:10]), "last_pages_ms": median(ours[-10:]), "page_sqlite_ms": median(theirs)}


def timed(act):
    began = time.perf_counter()
    result = act()
    return result, 1000 * (time.perf_counter() - began)


def writes(server, seconds=4):
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        server.ask("PUT", f"/v1/records/products/w{count % 500}", {"name": f"new {count}", "kind": "hat", "price": count})
        count += 1
    return count / seconds


def live(server):
    """How long until a kiosk that follows a question is told of a write that enters its answer."""
    connection = http.client.HTTPConnection("127.0.0.1", PORT)
    connection.request("POST", "/v1/query/products", json.dumps({"selector": {"brand": "live"}, "sort": ["price"]}),
                       {"Content-Type": "application/json", "Accept": "text/event-stream"})
    answer, told = connection.getresponse(), []

    def listen():
        while line := answer.readline():
            if line.startswith(b"event: enter"):
                told.append(time.perf_counter())

    threading.Thread(target=listen, daemon=True).start()
    time.sleep(1)
    times = []
    for number in range(20):
        began = time.perf_counter()
        server.ask("PUT", f"/v1/records/products/live{number}", {"brand": "live", "price": number})
        while len(told) <= number:
            time.sleep(0.0005)
        times.append(1000 * (told[number] - began))
        time.sleep(0.1)
    return median(times, 1)


SALES = "SELECT site, substr(at, 1, 13) AS hour, count(*), sum(cents) FROM orders GROUP BY site, hour ORDER BY site, hour"


class Operator(http.client.HTTPConnection):
    """The admin socket."""

    def __init__(self, path):
        super().__init__("localhost")
        self.path = str(path)

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(self.path)


def insight(bed, server, local):
    """Sales by hour and site: the same statement at the server, and in a table that holds the same."""
    chance, table = random.Random(10), sqlite3.connect(bed.folder / "orders.sqlite")
    table.execute("CREATE TABLE orders(id INTEGER PRIMARY KEY, key TEXT, site TEXT, at TEXT, cents INTEGER, body TEXT)")
    for start in range(0, ORDERS, 1000):
        site, writes = SHOPS[start // 1000 % len(SHOPS)], []
        for number in range(start, min(start + 1000, ORDERS)):
            value = {"at": f"2026-12-{number % 20 + 1:02d}T{chance.randrange(9, 20):02d}:{number % 60:02d}", "cents": chance.randrange(100, 9000)}
            writes.append({"op": "put", "key": f"{number}", "value": value})
            table.execute("INSERT INTO orders VALUES(?,?,?,?,?,?)", (number, str(number), site, value["at"], value["cents"], json.dumps(value)))
        server.ask("POST", "/v1/batch", {"namespace": "orders", "site": site, "writes": writes})
    table.commit()
    bed.meshctl("index", "create", "orders", "at", "cents:number", *local)
    operator, ours, theirs = Operator(bed.folder / "one/admin.sock"), [], []
    for _ in range(200):
        operator.request("POST", "/v1/sql", json.dumps({"sql": SALES, "seconds": 30}), {"Content-Type": "application/json"})
        answer = operator.getresponse()
        found = json.loads(answer.read())
        if answer.status == 200:
            break
    for _ in range(5):
        began = time.perf_counter()
        operator.request("POST", "/v1/sql", json.dumps({"sql": SALES, "seconds": 30}), {"Content-Type": "application/json"})
        found = json.loads(operator.getresponse().read())
        ours.append(time.perf_counter() - began)
        began = time.perf_counter()
        same = table.execute(SALES).fetchall()
        theirs.append(time.perf_counter() - began)
        if found.get("rows") != [list(row) for row in same]:
            raise SystemExit(f"the server's sales are not those of SQLite: {str(found)[:300]}")
    return {"orders": ORDERS, "insight_ms": round(1000 * median(ours, 4)), "insight_ratio": round(median(ours, 6) / median(theirs, 6), 2)}


def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    load = os.getloadavg()[0]
    with Bed() as bed:
        bed.join("one", SHOPS[0], central=True)
        bed.servers["one"].wrapper = ["taskset", "--cpu-list", "0"]
        server = bed.meshd("one", PORT, PORT + 1)
        local = ["--data", bed.folder / "one"]
        for name, audience in (("products", "all"), ("stock", "site"), ("orders", "site")):
            bed.meshctl("namespace", "create", name, "--audience", audience, "--writers", "any", "--merge", "register",
                        "--keys", bed.folder / "keys", *local)
        client, table = Server(), sqlite3.connect(":memory:")
        say("filling")
        keys = fill(client, table)
        plain = writes(client)
        bed.meshctl("index", "create", "products", "price:number", "kind", "brand", "variants[].colour", "variants[].size",
                    "variants[].sku", "--text", "name", *local)
        bed.meshctl("index", "create", "stock", "count:number", *local)
        say("building the indexes")
        _, building = timed(lambda: [client.ask("POST", "/v1/query/products", browse("blue", "M", 4000), (200, 503)) for _ in range(1)])
        for _ in range(60):
            if "records" in client.ask("POST", "/v1/query/products", browse("blue", "M", 4000), (200, 503)):
                break
        chance = random.Random(9)
        ours, theirs, text, elsewhere = [], [], [], []
        for _ in range(ASKED):
            wanted = chance.choice(COLOURS), chance.choice(SIZES), chance.randrange(3000, 5000)
            found, time_taken = timed(lambda: client.ask("POST", "/v1/query/products", browse(*wanted)))
            ours.append(time_taken)
            same, time_taken = timed(lambda: browse_by_hand(table, *wanted))
            theirs.append(time_taken)
            if [record["key"] for record in found["records"]] != [row[0] for row in same]:
                raise SystemExit(f"{wanted}: the server finds other products than SQLite")
            word = chance.choice(WORDS)
            text.append(timed(lambda: client.ask("GET", f"/v1/records/products?text={word[:chance.randrange(3, 7)]}&limit=10"))[1])
            sku = chance.choice(keys)
            shops, time_taken = timed(lambda: client.ask("GET", f"/v1/records/stock?site=*&_key=eq.%22{sku}%22"))
            elsewhere.append(time_taken)
            known = [row[0] for row in table.execute("SELECT site FROM stock WHERE sku = ? ORDER BY site", (sku,))]
            if [record["site"] for record in shops["records"]] != known:
                raise SystemExit(f"{sku}: the server names other shops than SQLite")
        figures = {
            "load_before": load, "products": PRODUCTS, "stock": PRODUCTS * len(SHOPS), "browse_ms": median(ours),
            "browse_sqlite_ms": median(theirs), "browse_ratio": round(median(ours) / median(theirs), 2), **paging(client, table),
            "text_ms": median(text), "elsewhere_ms": median(elsewhere), "first_answer_ms": round(building)}
        if sys.argv[1:] != ["browse"]:
            figures |= {
                "write_ratio": round(writes(client) / plain, 2), "live_told_ms": live(client)}
            # The SQL comes close to the server's memory limit. If it fails, the log still has the other figures.
            say(json.dumps(figures))
            figures |= insight(bed, client, local)
        print(json.dumps(figures | {"rss_mib": round(memory_mib(server.pid), 1)}))


main()
