# SPDX-License-Identifier: Apache-2.0
"""Servers that have grown in one respect, which should not change the cost of an operation."""

import http.client
import json
import random
import select
from dataclasses import replace

from benchbed import Bed
from harness import eventually
from load import PUT, TILL, get, write

from .subjects import NAMESPACES, Site

KINDS = ["jeans", "shirt", "skirt", "coat", "shoes", "dress", "sock", "hat"]
PAGE = "/v1/records/rec?kind=eq.jeans&order=price&limit=20"


def catalogue(bed: Bed, size: int) -> Site:
    site, chance = Site(bed, get(PAGE)), random.Random(1)
    products = [(chance.randrange(500, 20000), f"p{number:06}", chance.choice(KINDS)) for number in range(size)]
    site.fill("rec", ((key, {"kind": kind, "price": price, "name": "x" * 250}) for price, key, kind in products))
    site.first.ctl("index", "create", "rec", "kind", "price:number")
    eventually(lambda: site.first.http("GET", PAGE).status == 200, "the index", seconds=300)
    expected = [key for _, key, kind in sorted(products) if kind == "jeans"][:20]
    page = site.send("GET", PAGE)
    if [record["key"] for record in page.json()["records"]] != expected:
        raise RuntimeError(f"the page is not {expected}: {page.body!r}")
    site.load = get(PAGE, expect=expected[-1])
    # The server adds a composite index once enough pages have missed it.
    site.load.run(site.first.http_port, requests=200)
    return site


class LiveQueries(Site):
    """Distinct live queries on `products`, which no write matches. Pauses keep writes from sharing a wake-up."""

    def __init__(self, bed: Bed, size: int, written: str) -> None:
        load = write("PUT", f"/v1/records/{written}/w{{sequence}}", '{"kind":"other","price":1}')
        super().__init__(bed, replace(load, interval=0.1))
        self.size = size
        self.streams: list[http.client.HTTPResponse] = []
        bed.mesh.namespace(self.first, "products", "register")
        self.fill("products", ((f"p{number}", {"kind": f"k{number}", "price": number}) for number in range(1000)))
        self.first.ctl("index", "create", "products", "kind", "price:number")

    def warm_up(self) -> None:
        eventually(lambda: self.first.http("GET", "/v1/records/products?kind=eq.k0").status == 200, "the index")
        self.streams = [self._subscribe(f"k{number}") for number in range(self.size)]
        super().warm_up()

    def _subscribe(self, kind: str) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection("127.0.0.1", self.first.http_port, timeout=60)
        headers = {"Content-Type": "application/json", "Accept": "text/event-stream"}
        query = json.dumps({"selector": {"kind": kind}, "sort": ["price"]})
        connection.request("POST", "/v1/query/products", query, headers)
        stream = connection.getresponse()
        if b"event: answer\n" not in stream:
            raise RuntimeError(f"the live query for {kind} got status {stream.status} and no result")
        return stream

    def verify(self) -> None:
        closed = select.poll()
        for stream in self.streams:
            closed.register(stream, select.POLLRDHUP)
        if closed.poll(0):
            raise RuntimeError("the server has closed live queries")


def restarted(bed: Bed, size: int) -> Site:
    """Each start begins a writer generation, which overwrites the same key and increments the same counter."""
    writes = [
        {"namespace": "rec", "op": "put", "key": "tea", "value": "{sequence}"},
        {"namespace": "count", "op": "increment", "key": "tea", "by": -1},
    ]
    site = Site(bed, write("POST", "/v1/batch", json.dumps({"writes": writes}), idempotent=True))
    for _ in range(size):
        site.load.run(site.first.http_port, requests=1)
        site.first.stop()
        site.first.start()
    return site


def namespaces(bed: Bed, size: int) -> Site:
    """The pause between writes includes the periodic work that follows a change."""
    site = Site(bed, replace(PUT, interval=1), servers=2)
    for number in range(size - len(NAMESPACES)):
        bed.mesh.namespace(site.first, f"n{number}", "register")
        site.send("PUT", f"/v1/records/n{number}/key?ack=site:2", number)
    return site


def fields(bed: Bed, size: int) -> Site:
    site = Site(bed, write("PATCH", "/v1/records/products/shirt", '{"f0":"{sequence}"}'))
    bed.mesh.namespace(site.first, "products", "fields")
    site.send("PUT", "/v1/records/products/shirt", {f"f{number}": number for number in range(size)})
    return site


def servers(bed: Bed, size: int) -> Site:
    return Site(bed, replace(TILL, interval=0.05), servers=size)
