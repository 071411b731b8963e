# SPDX-License-Identifier: Apache-2.0
"""A till that is a page, in Chromium, on the module that each server has at /client.js.

The page is published as content and opened at the first of two servers. Each sale is an order and a piece of stock in one, and it
shows all orders as they come. Meanwhile the server that it is from is killed, then the other one, then the browser too, while sales wait
in it. Once all are back it sells fifty more. Then every sale must be there once, and the page must show all orders. A write that no server was there to refuse must stay
with the page that was told that it is kept.
"""
import json
import os
import shutil
import signal
import subprocess

from ..Attacks.bed import Failed, expect, until
from harness import free_port

SALES_BEFORE_KILL = 20, 30
SALES_AFTER_RESTART = 50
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
// These requests have no timeout, so a slow server does not count as a dead one.
const areAllDown = async () => (await Promise.allSettled(site.servers.map(server => fetch(`${server}/v1/servers`, { cache: 'no-store' }))))
  .every(result => result.status === 'rejected');
// The first browser is killed long before its last sale, so the faults cannot come too late.
const first = await note('next'), end = first ? first + SALES : 900;
let unanswered = 0;
for (let number; (number = await note('next')) < end;) {
  console.log(`sale ${number}`);
  // Before the sale: a till that is killed here has not sold.
  await note('next', number + 1);
  const answer = await site.batch([
    { namespace: 'orders', op: 'put', key: `page/${String(number).padStart(3, '0')}`, value: { number } },
    { namespace: 'stock', op: 'increment', key: 'shirt', by: -1 },
  ]);
  if (answer.kept) await note('kept', await note('kept') + 1);
  unanswered = answer.kept && await areAllDown() ? unanswered + 1 : 0;
  // No server is there, so none refuses it yet.
  if (unanswered === 2) site.put('report', 'wrong', 'no object');
  if (unanswered === 3) console.log('sales wait');
  await new Promise(done => setTimeout(done, 30));
}
// The last sale's response can arrive before its change, and both lists then agree without it.
while (await site.waiting() || shown.at(-1)?.value.number !== end - 1 || shown.length !== -stock) await new Promise(done => setTimeout(done, 100));
const refused = (await site.refused()).map(write => write.code);
await site.put('report', 'page', { begun: end, shown: shown.length, kept: await note('kept'), refused, servers: site.servers });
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
             "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
             "--enable-logging=stderr", "--remote-debugging-port=0", f"--user-data-dir={bed.scratch}/chromium", url],
            stdout=subprocess.DEVNULL, stderr=self.log.open("wb"), cwd=bed.scratch, start_new_session=True)

    def kill(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def console(self):
        """The page's last messages, each with its time."""
        return [line for line in self.log.read_text(errors="replace").splitlines() if ":CONSOLE" in line][-12:]


def test_a_page_sells_each_order_once_while_servers_and_browser_are_killed(bed):
    """Opens the page, and kills servers and the browser under it."""
    options = ["--http-loopback", "token", "--content-open", "true"]
    ports = free_port(), free_port()
    first = bed.server("first", "shop", "--central", port=ports[0], options=options + ["--http-urls", f"http://127.0.0.1:{ports[0]}"])
    namespaces(first)
    second = bed.server("second", "shop", seed=first.ports[0], port=ports[1], options=options + ["--http-urls", f"http://127.0.0.1:{ports[1]}"])
    folder, secret = bed.scratch / "till", bed.scratch / "token"
    folder.mkdir()
    (folder / "index.html").write_text(PAGE.replace("SALES", str(SALES_AFTER_RESTART)))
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

    def while_selling(is_done, seconds, failure):
        """Waits for as long as sales keep arriving. The time limit is for a stall, because the rate depends on the machine."""
        while not is_done():
            before = sold(second)
            expect(until(lambda: is_done() or sold(second) > before, seconds), f"{failure}: nothing for {seconds} s after {before} sales")

    expect(until(lambda: read(second, "/v1/records/orders") is not None), "the second server does not know the token")
    expect(until(lambda: first.http("GET", "/content/till/index.html")[0] == 200), "the first server does not serve the page")
    expect(until(lambda: len(read(first, "/v1/servers")["servers"]) == 2), "the first server does not name the second")
    url = f"http://127.0.0.1:{first.ports[1]}/content/till/index.html#{secret.read_text().strip()}"
    browser = Browser(bed, url)
    try:
        while_selling(lambda: sold(second) >= SALES_BEFORE_KILL[0], 30, "the page does not sell")
        first.process.kill()
        first.process.wait()
        goal = sold(second) + SALES_BEFORE_KILL[1]
        while_selling(lambda: sold(second) >= goal, 30, "the page did not go on at the other server")
        second.process.kill()
        second.process.wait()
        # Some sales are made that no server hears of, and wait in the browser.
        expect(until(lambda: b"sales wait" in browser.log.read_bytes()), "no sales wait in the browser")
        browser.kill()
        for server in (first, second):
            server.start()
        browser = Browser(bed, url)
        while_selling(lambda: read(second, "/v1/records/report/page"), 60, "the page did not come to its end")
        report = read(second, "/v1/records/report/page")
    except Failed as failure:
        logs = [f"{server.name}: {line}" for server in (first, second) for line in server.log.read_text().splitlines()[-6:]]
        raise Failed("\n".join([str(failure), *browser.console(), *logs])) from None
    finally:
        browser.kill()
    for server in (first, second):
        def orders():
            return len(read(server, "/v1/records/orders?limit=1000")["records"])

        expect(until(lambda: report["shown"] == orders() == sold(server)),
               f"the page shows {report}; {server.name} has {orders()} orders, and {sold(server)} pieces are gone")
    # One may not have been sold when the browser was killed.
    expect(report["begun"] - 1 <= report["shown"] <= report["begun"], f"sales are lost or doubled: {report}")
    expect(report["kept"] > 0, "no sale had to wait")
    expect(report["refused"] == ["schema_violated"], f"of a write that was refused later the page has {report['refused']}")
