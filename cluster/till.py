#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A till: sells pieces of one article, whatever becomes of its server. It knows one server and a token, and finds the others.

  till.py sell NAME COUNT ARTICLE SERVER TOKEN    a sale a line on standard output: its name, and who took it
  till.py again ARTICLE SERVER TOKEN < LINES      asks one server for sales that were made before
  till.py read NAMESPACE SERVER TOKEN FILE        reads a page ten times a second until FILE.stop is there; FILE has how often that
                                                  went well, and how often no server answered

SERVER is a URL, TOKEN a file. $TILL_PAUSE is how long a customer takes, in seconds (0.05). A sale is an order, a receipt and one piece less in stock: three namespaces, all or none. It has one
name, under which it is asked for until somebody answers. $TILL_TIMEOUT is how long it waits for one server (1).
"""
import json
import os
import pathlib
import sys
import time
import urllib.error
import urllib.request


class Site:
    """The servers of a site; the one that answered last is asked first."""

    def __init__(self, server, token):
        self.servers, self.token, self.looked = [server], pathlib.Path(token).read_text().strip(), 0

    def ask(self, path, body=None, name=None):
        """The answer of whichever server has one; an exception where none does, or the request is refused."""
        head = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        if name:
            head["Idempotency-Key"] = name
        failure = None
        for server in list(self.servers):
            try:
                request = urllib.request.Request(server + path, body and json.dumps(body).encode(), head)
                with urllib.request.urlopen(request, timeout=float(os.environ.get("TILL_TIMEOUT", "1"))) as answer:
                    found = json.load(answer)
            except urllib.error.HTTPError as error:
                if error.code < 500:
                    raise SystemExit(f"{name or path}: {error.code} {error.read().decode()}") from None
                failure = error
            except OSError as error:
                failure = error
            else:
                self.servers.sort(key=lambda other: other != server)
                self.look()
                return found
        raise failure

    def look(self):
        """Asks now and then which servers there are."""
        if time.monotonic() - self.looked > 30:
            self.looked = time.monotonic()
            try:
                found = [url for one in self.ask("/v1/servers")["servers"] for url in one["urls"]]
            except OSError:
                # The next request that succeeds asks again.
                self.looked = 0
                return
            self.servers += [url for url in found if url not in self.servers]


def sale(site, name, article):
    return site.ask("/v1/batch", {"writes": [
        {"namespace": "orders", "op": "put", "key": name, "value": {"till": name.split("-")[0], "article": article, "pieces": 1}},
        {"namespace": "receipts", "op": "put", "key": name, "text": f"1 x {article}"},
        {"namespace": "stock", "op": "increment", "key": article, "by": -1},
    ]}, name)


def sell(till, count, article, site):
    for number in range(count):
        name = f"{till}-{number:03}"
        for _ in range(600):
            try:
                print(name, sale(site, name, article)["durable_on"][0], flush=True)
                break
            except OSError:
                time.sleep(0.05)
        else:
            sys.exit(f"{name}: nobody answered")
        time.sleep(float(os.environ.get("TILL_PAUSE", "0.05")))


def again(article, site):
    for line in sys.stdin:
        sale(site, line.split()[0], article)


def read(namespace, site, path):
    good, bad = 0, 0
    while not path.with_name(path.name + ".stop").exists():
        try:
            site.ask(f"/v1/records/{namespace}?limit=5")
            good += 1
        except OSError as error:
            print(f"till: no server answered; the last of {site.servers} failed with: {error}", file=sys.stderr)
            bad += 1
        path.write_text(f"{good} {bad}\n")
        time.sleep(0.1)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["sell", till, count, article, server, token]:
            sell(till, int(count), article, Site(server, token))
        case ["again", article, server, token]:
            again(article, Site(server, token))
        case ["read", namespace, server, token, path]:
            read(namespace, Site(server, token), pathlib.Path(path))
        case _:
            sys.exit(__doc__)
