#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""api/page.py: a till that is a page, in Chromium, on the module that each server has at /client.js.

The page is published as content and opened at the first of two servers. It sells a hundred times, an order and a piece of stock in one, and
shows all orders as they come. Meanwhile the server that it is from is killed, then the other one, then the browser too, while sales wait
in it. Once all are back every sale must be there once, and the page must show all orders. A write that no server was there to refuse must stay
with the page that was told that it is kept. Needs a debug build; HOLDFAST_BIN names another folder.
"""
import json
import os
import shutil
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../Attacks"))
from bed import Bed, Failed, expect, until
from harness import free_port

SALES = 100
PAGE = """<!doctype html><meta charset="utf-8"><title>Till</title>
<style>body { font: 24px sans-serif; margin: 2em } li { display: inline-block; width: 4em; color: #060 }</style>
<h1>Orders: <span id="count">0</span></h1><ol id="orders"></ol>
<script type="module">
import { Site } from '/client.js';
const site = new Site({ token: location.hash.slice(1), patience: 500 });
const element = id => document.getElementById(id);
let shown = [];
site.live('orders', records => {
  shown = records;
  element('count').textContent = records.length;
  element('orders').replaceChildren(...records.map(one => Object.assign(document.createElement('li'), { textContent: one.value.number })));
}, { prefix: 'page/' });
let stock = null;
site.live('stock', records => { stock = records[0]?.value.value; });
// Not in localStorage: of that a browser that is killed forgets the last minute.
const notes = await new Promise(done => {
  const ask = indexedDB.open('page', 1);
  ask.onupgradeneeded = () => ask.result.createObjectStore('notes');
  ask.onsuccess = () => done(ask.result);
});
const note = (name, value) => new Promise(done => {
  const change = notes.transaction('notes', 'readwrite'), store = change.objectStore('notes');
  const ask = value === undefined ? store.get(name) : store.put(value, name);
  change.oncomplete = () => done(ask.result ?? 0);
});
let unanswered = 0;
for (let number; (number = await note('next')) < SALES;) {
  // Before the sale: a till that is killed here has not sold.
  await note('next', number + 1);
  const answer = await site.batch([
    { namespace: 'orders', op: 'put', key: `page/${String(number).padStart(3, '0')}`, value: { number } },
    { namespace: 'stock', op: 'increment', key: 'shirt', by: -1 },
  ]);
  if (answer.kept) await note('kept', await note('kept') + 1);
  unanswered = answer.kept ? unanswered + 1 : 0;
  // No server is there, so none refuses it yet.
  if (unanswered === 2) site.put('report', 'wrong', 'no object');
  if (unanswered === 3) console.log('sales wait');
  await new Promise(done => setTimeout(done, 30));
}
while (await site.waiting() || shown.length !== -stock) await new Promise(done => setTimeout(done, 100));
const refused = (await site.refused()).map(write => write.code);
await site.put('report', 'page', { shown: shown.length, kept: await note('kept'), refused, servers: site.servers });
</script>
"""


def namespaces(server):
    for name, merge in (("orders", "log"), ("stock", "counter"), ("report", "register")):
        done = server.ctl("namespace", "create", name, "--audience", "site", "--writers", "site", "--merge", merge, "--keys", server.bed.keys)
        expect(done.returncode == 0, done.stderr)


class Browser:
    def __init__(self, bed, url):
        self.log = bed.scratch / "chromium.log"
        self.process = subprocess.Popen(
            [shutil.which("chromium"), "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
             "--enable-logging=stderr", "--remote-debugging-port=0", f"--user-data-dir={bed.scratch}/chromium", url],
            stdout=subprocess.DEVNULL, stderr=self.log.open("wb"), cwd=bed.scratch, start_new_session=True)

    def kill(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


def sell(bed):
    """Opens the page, and kills servers and the browser under it."""
    options = ["--http-loopback", "token", "--content-open", "true"]
    ports = free_port(), free_port()
    first = bed.server("first", "shop", "--central", port=ports[0], options=options + ["--http-urls", f"http://127.0.0.1:{ports[0]}"])
    namespaces(first)
    second = bed.server("second", "shop", seed=first.ports[0], port=ports[1], options=options + ["--http-urls", f"http://127.0.0.1:{ports[1]}"])
    folder, secret = bed.scratch / "till", bed.scratch / "token"
    folder.mkdir()
    (folder / "index.html").write_text(PAGE.replace("SALES", str(SALES)))
    for words in (["content", "publish", "till", folder, "--keys", bed.keys],
                  ["token", "create", "--out", secret, *(word for name in ("orders", "stock", "report") for word in ("--allow", f"{name}:w"))]):
        done = first.ctl(*words)
        expect(done.returncode == 0, done.stderr)
    schema = bed.scratch / "schema.json"
    schema.write_text('{"type":"object"}')
    expect(first.ctl("namespace", "schema", "report", schema).returncode == 0, "the schema was refused")
    bearer = {"Authorization": f"Bearer {secret.read_text().strip()}"}

    def read(server, path):
        status, _, body = server.http("GET", path, headers=bearer)
        return json.loads(body) if status == 200 else None

    def sold(server):
        return -(read(server, "/v1/records/stock/shirt") or {"value": 0})["value"]

    expect(until(lambda: read(second, "/v1/records/orders") is not None), "the second server does not know the token")
    url = f"http://127.0.0.1:{first.ports[1]}/content/till/index.html#{secret.read_text().strip()}"
    browser = Browser(bed, url)
    try:
        expect(until(lambda: sold(second) >= SALES // 5, 30), f"the page sells nothing: {sold(second)}")
        first.process.kill()
        first.process.wait()
        expect(until(lambda: sold(second) >= SALES // 2, 30), f"the page did not go on at the other server: {sold(second)}")
        second.process.kill()
        second.process.wait()
        # Some sales are made that no server hears of, and wait in the browser.
        expect(until(lambda: b"sales wait" in browser.log.read_bytes()), "no sales wait in the browser")
        browser.kill()
        for server in (first, second):
            server.start()
        browser = Browser(bed, url)
        expect(until(lambda: read(second, "/v1/records/report/page"), 60), f"the page did not come to its end: {sold(second)} sold")
        report = read(second, "/v1/records/report/page")
    finally:
        browser.kill()
    for server in (first, second):
        orders = read(server, "/v1/records/orders?limit=1000")["records"]
        expect(until(lambda: sold(server) == len(orders)), f"{server.name} has {len(orders)} orders, and {sold(server)} pieces are gone")
        # One may not have been sold when the browser was killed.
        expect(SALES - 1 <= len(orders) <= SALES, f"{server.name} has {len(orders)} orders of {SALES}")
        expect(report["shown"] == len(orders), f"the page shows {report} of {len(orders)}")
    expect(report["kept"] > 0, "no sale had to wait")
    expect(report["refused"] == ["schema_violated"], f"of a write that was refused later the page has {report['refused']}")
    return f"{report['shown']} sales, each once, {report['kept']} of them kept by the browser until a server was back"


def run(title, act):
    """Does something with a bed and says how it went; the exit code."""
    if not shutil.which("chromium"):
        print(f"{title}: left out, chromium is not installed")
        return 1 if "--must" in sys.argv else 0
    bed = Bed()
    try:
        print(f"{title}:", act(bed))
        bed.close()
        return 0
    except Failed as failure:
        print(f"{title}:", failure)
        return 1
    finally:
        bed.end()


if __name__ == "__main__":
    sys.exit(run("a page in Chromium, both servers and the browser killed", sell))
