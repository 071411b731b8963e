# SPDX-License-Identifier: Apache-2.0
"""A kiosk in a clothing shop, in Chromium, while the shop's line is cut.

The centre brings 600 products and what two shops have of them, and is killed. A page of the shop's own server then looks for clothes as a
customer does: by colour and size, by words as they are typed, and for the other shop that has a piece. A till sells the last piece of what
the page shows, and it disappears. All that the page showed must be what plain Python finds in the same products.
"""
import json
import random

from ..Attacks.bed import expect, until
from .test_page import Browser

PRODUCTS = 600
COLOURS, SIZES, KINDS = ["blue", "red", "green", "black"], ["S", "M", "L"], ["jeans", "shirt", "coat"]
WORDS = ["vintage", "slim", "classic", "summer", "linen", "woollen", "soft", "wide"]
WANTED = {"colour": "blue", "size": "M"}
PAGE = """<!doctype html><meta charset="utf-8"><title>What are you looking for?</title>
<style>body { font: 22px sans-serif; margin: 2em } li { padding: .3em } button { font: inherit } .there { color: #060 }</style>
<input id="text" placeholder="vintage jeans…">
<select id="colour"><option value="">any colour<option>blue<option>red<option>green<option>black</select>
<select id="size"><option value="">any size<option>S<option>M<option>L</select>
<p id="kinds"></p><ol id="found"></ol><p id="elsewhere" class="there"></p>
<script type="module">
import { Site } from '/client.js';
const token = location.hash.slice(1), site = new Site({ token }), element = id => document.getElementById(id);
const headers = { Authorization: `Bearer ${token}`, 'Content-Type': 'application/json' };
let records = [], following = null;

function draw(answer) {
  if (answer) element('kinds').textContent = answer.facets[0].counts.map(one => `${one.value} ${one.count}`).join(', ');
  element('found').replaceChildren(...records.map(one => Object.assign(document.createElement('li'),
    { id: one.key, textContent: `${one.value.name}: ${(one.value.price / 100).toFixed(2)}`, onclick: () => elsewhere(one) })));
}

// The answer, and what becomes of it, as the article 'Queries' has it.
async function show() {
  following?.abort();
  const feed = following = new AbortController();
  const variant = Object.fromEntries(['colour', 'size'].filter(name => element(name).value).map(name => [name, element(name).value]));
  const question = {
    limit: 10, sort: ['price'], facets: ['kind'], fields: ['name', 'price'],
    selector: { price: { $lt: 15000 }, ...(Object.keys(variant).length ? { variants: { $elemMatch: variant } } : {}) },
    join: { namespace: 'stock', key: '{variants[].sku}', selector: { count: { $gt: 0 } } },
    ...(element('text').value ? { text: element('text').value } : {}),
  };
  const answer = await fetch('/v1/query/products', {
    method: 'POST', headers: { ...headers, Accept: 'text/event-stream' }, body: JSON.stringify(question), signal: feed.signal });
  if (answer.status === 503) return setTimeout(() => feed.signal.aborted || show().catch(() => {}), 200);
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let gone = new Set(), news = [];
  for (let rest = '', part; !(part = await reader.read()).done;) {
    const events = (rest + part.value).split('\\n\\n');
    rest = events.pop();
    for (const event of events) {
      const kind = /^event: (.*)$/m.exec(event)?.[1], data = JSON.parse(/^data: (.*)$/m.exec(event)?.[1] ?? 'null');
      if (kind === 'answer') { records = data.records; draw(data); }
      if (data?.record) gone.add(data.record.key);
      if (kind === 'enter' || kind === 'change') news.push(data);
      if (kind !== 'told') continue;
      records = records.filter(one => !gone.has(one.key));
      for (const { place, record } of news.sort((one, other) => one.place - other.place)) records.splice(place, 0, record);
      [gone, news] = [new Set(), []];
      draw();
    }
  }
}

async function elsewhere(product) {
  const skus = product.joined.map(one => one.key).join(',');
  const answer = await (await fetch(`/v1/records/shelves?sku=in.(${skus})&count=gt.0&order=site`, { headers })).json();
  element('elsewhere').textContent = [...new Set(answer.records.map(one => one.value.site))].join(', ');
}
for (const id of ['text', 'colour', 'size']) element(id).oninput = () => show().catch(() => {});

// The customer.
const look = () => ({ found: [...element('found').children].map(one => one.id), kinds: element('kinds').textContent });
async function change(id, value) {
  const before = element('kinds').textContent;
  element('kinds').textContent = '';
  element(id).value = value;
  element(id).dispatchEvent(new Event('input'));
  while (!element('kinds').textContent) await new Promise(done => setTimeout(done, 10));
  return look();
}
const seen = {};
await change('colour', 'blue');
seen.blue = await change('size', 'M');
element(seen.blue.found[0]).click();
while (!element('elsewhere').textContent) await new Promise(done => setTimeout(done, 10));
seen.elsewhere = element('elsewhere').textContent;
for (let end = 1; end <= 4; end++) seen.typed = await change('text', 'vintage'.slice(0, end));
await change('text', '');
await site.put('report', 'seen', seen);
while (look().found.includes(seen.blue.found[0])) await new Promise(done => setTimeout(done, 10));
await site.put('report', 'sold', look());
</script>
"""


def made():
    """The products, and what two shops have of each variant."""
    chance = random.Random(3)
    products, counts = {}, {"s1": {}, "s2": {}}
    for number in range(PRODUCTS):
        places = chance.sample([(colour, size) for colour in COLOURS for size in SIZES], 4)
        products[f"p{number:03}"] = {
            "name": " ".join(chance.sample(WORDS, 2)), "kind": chance.choice(KINDS), "price": 1000 + number * 31 % 19_997,
            "variants": [{"colour": colour, "size": size, "sku": f"{number}-{colour}-{size}"} for colour, size in places]}
        for variant in products[f"p{number:03}"]["variants"]:
            for shop in counts:
                counts[shop][variant["sku"]] = chance.choice([0, 0, 1, 3])
    return products, counts


def found(products, stock, variant, word=""):
    """What a customer is to see: by plain loops over the same products."""
    hits = []
    for key, product in products.items():
        fits = [one["sku"] for one in product["variants"] if all(one[name] == value for name, value in variant.items()) and stock[one["sku"]]]
        if fits and product["price"] < 15000 and any(name.startswith(word) for name in product["name"].split()):
            hits.append((product["price"], key, product["kind"], fits))
    kinds = [hit[2] for hit in hits]
    order = sorted(set(kinds), key=lambda kind: (-kinds.count(kind), kind))
    return {"found": [hit[1] for hit in sorted(hits)[:10]], "kinds": ", ".join(f"{kind} {kinds.count(kind)}" for kind in order)}


def fill(centre, products, counts):
    for name, audience in (("products", "all"), ("shelves", "all"), ("stock", "site"), ("report", "site")):
        done = centre.ctl("namespace", "create", name, "--audience", audience, "--writers", "any", "--merge", "register", "--keys", centre.bed.keys)
        expect(done.returncode == 0, done.stderr)
    for words in (["products", "price:number", "kind", "variants[].colour", "variants[].size", "variants[].sku", "--text", "name"],
                  ["stock", "count:number"], ["shelves", "sku", "site", "count:number"]):
        done = centre.ctl("index", "create", *words)
        expect(done.returncode == 0, done.stderr)

    def write(namespace, values, site=None):
        values = list(values)
        for start in range(0, len(values), 1000):
            writes = [{"op": "put", "key": key, "value": value} for key, value in values[start:start + 1000]]
            status, _, body = centre.admin("POST", "/v1/batch", json.dumps({"namespace": namespace, "site": site, "writes": writes}))
            expect(status == 200, f"{status} {body}")

    write("products", products.items())
    for shop, stock in counts.items():
        write("shelves", ((f"{shop}/{sku}", {"site": shop, "sku": sku, "count": count}) for sku, count in stock.items()))
    write("stock", ((sku, {"count": count}) for sku, count in counts["s1"].items()), site="s1")


def test_a_kiosk_finds_products_without_the_centre(bed):
    products, counts = made()
    centre = bed.server("centre", "hq", "--central")
    shop = bed.server("till", "s1", seed=centre.ports[0], options=["--http-loopback", "token", "--content-open", "true"])
    fill(centre, products, counts)
    folder, secret = bed.scratch / "kiosk", bed.scratch / "token"
    folder.mkdir()
    (folder / "index.html").write_text(PAGE)
    for server, words in ((centre, ["content", "publish", "kiosk", folder, "--keys", bed.keys]),
                          (shop, ["token", "create", "--out", secret, *(word for name in ("products", "stock:w", "shelves", "report:w") for word in ("--allow", name))])):
        done = server.ctl(*words)
        expect(done.returncode == 0, done.stderr)
    bearer = {"Authorization": f"Bearer {secret.read_text().strip()}"}

    def read(path):
        status, _, body = shop.http("GET", path, headers=bearer)
        return json.loads(body) if status == 200 else None

    def holds_all():
        stock = read("/v1/records/stock?count=gte.0&total=true&limit=1")
        shelves = read("/v1/records/shelves?count=gte.0&total=true&limit=1")
        offered = read("/v1/records/products?price=gte.0&total=true&limit=1")
        return (stock and stock["total"] == 4 * PRODUCTS and shelves and shelves["total"] == 8 * PRODUCTS
                and offered and offered["total"] == PRODUCTS
                and shop.http("GET", "/content/kiosk/index.html")[0] == 200)

    expect(until(holds_all, 60), "the shop does not get what the centre has")
    centre.process.kill()
    centre.process.wait()
    browser = Browser(bed, f"http://127.0.0.1:{shop.ports[1]}/content/kiosk/index.html#{secret.read_text().strip()}")
    try:
        expect(until(lambda: read("/v1/records/report/seen"), 60), "the page does not come to its end")
        seen, stock = read("/v1/records/report/seen"), counts["s1"]
        expect(seen["blue"] == found(products, stock, WANTED), f"the page shows {seen['blue']}, not {found(products, stock, WANTED)}")
        expect(seen["typed"] == found(products, stock, WANTED, "vint"), f"the page shows {seen['typed']} for 'vint'")
        first = seen["blue"]["found"][0]
        [sku] = [one["sku"] for one in products[first]["variants"] if (one["colour"], one["size"]) == ("blue", "M")]
        shops = ", ".join(name for name in counts if counts[name][sku])
        expect(seen["elsewhere"] == shops, f"{sku} is said to be at {seen['elsewhere']}, not at {shops}")
        # The last piece is sold.
        expect(shop.http("PUT", f"/v1/records/stock/{sku}", '{"count":0}', {**bearer, "Content-Type": "application/json"})[0] == 200, "the till cannot sell")
        stock[sku] = 0
        expect(until(lambda: read("/v1/records/report/sold")), f"{first} is sold, and still shown")
        expect(read("/v1/records/report/sold")["found"] == found(products, stock, WANTED)["found"], "after a sale the page shows other products")
    finally:
        browser.kill()
