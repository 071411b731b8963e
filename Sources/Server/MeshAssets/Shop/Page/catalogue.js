// SPDX-License-Identifier: Apache-2.0
// Clothes by size and colour, with their prices and the stock here and at other shops.
/* global setInterval */
import { follow, shop } from './site.js';
import { $, capitalised, duration, h, money, show } from './view.js';

// Each shop reports its stock at least every 5 s.
const STALE_MS = 12_000;

const products = follow('products', draw);
const prices = follow('prices', draw);
const stock = follow('stock', draw);
const availability = follow('availability', draw);

/** Prices arrive ahead of their time, so they also change while the shop is offline. */
function price(product) {
  const schedule = [...prices.values()]
    .map(({ value }) => ({ ...value, wait: Date.parse(value.from) - Date.now() }))
    .filter((entry) => entry.product === product)
    .sort((a, b) => a.wait - b.wait);
  return {
    cents: schedule.findLast((entry) => entry.wait <= 0)?.cents,
    next: schedule.find((entry) => entry.wait > 0),
  };
}

/** Describes an article, PRODUCT/SIZE, at its current price. An unknown one gives null. */
export function article(sku) {
  const [product, size] = sku.split('/');
  const { name, colour, sizes } = products.get(product)?.value ?? {};
  if (!sizes?.some((each) => sku === `${product}/${each}`)) return null;
  return { sku, label: `${name}, ${colour}, ${size}`, cents: price(product).cents };
}

function otherShops() {
  return [...availability.values()].filter(({ key }) => key !== shop).map((record) => {
    const age = Date.now() - record.written_ms;
    return { name: capitalised(record.key), counts: record.value, age, stale: age > STALE_MS };
  });
}

function sizeButton(sku) {
  const { label, cents } = article(sku);
  const disabled = cents === undefined || !(stock.get(sku)?.value.value > 0);
  return h('button', { value: sku, disabled, 'aria-label': `Add ${label}` }, sku.split('/')[1]);
}

function card({ key, value: product }, size) {
  const { cents, next } = price(key);
  const skus = (size ? [size] : product.sizes).map((each) => `${key}/${each}`);
  const row = ({ name, stale }, count) => h('tr', { class: stale ? 'stale' : '' },
    h('th', { scope: 'row' }, name), skus.map((sku) => h('td', {}, count(sku) ?? 0)));
  return h('li', { id: key },
    h('img', { src: product.picture, alt: '', width: 300, height: 280 }),
    h('p', { class: 'offer' }, next && `${money(next.cents)} in ${duration(next.wait)}`),
    h('h2', {}, product.name, h('span', {}, cents !== undefined && money(cents))),
    h('table', { 'aria-label': `Stock of ${product.name}, ${product.colour}` },
      h('tr', {}, h('td', {}, product.colour),
        skus.map((sku) => h('th', { scope: 'col' }, sizeButton(sku)))),
      row({ name: 'Here' }, (sku) => (stock.size ? stock.get(sku)?.value.value : '?')),
      otherShops().map((other) => row(other, (sku) => other.counts[sku]))));
}

/** Fills a filter with its options, and returns the chosen one. */
function choice(name, values) {
  const select = $('#filters').elements[name];
  const options = [...new Set(values)].map((value) => h('option', {}, value));
  show(select, h('option', { value: '' }, 'All'), options);
  return select.value;
}

function draw() {
  if (!shop) return;
  const all = [...products.values()];
  const size = choice('size', all.flatMap(({ value }) => value.sizes));
  const colour = choice('colour', all.map(({ value }) => value.colour));
  const matches = all.filter(({ value }) =>
    (!size || value.sizes.includes(size)) && (!colour || value.colour === colour));
  show($('#products'), matches.map((product) => card(product, size)));
  show($('#ages'), otherShops().map(({ name, age, stale }) =>
    h('span', { class: stale && 'warning' },
      `${name} stock as of ${duration(age)} ago`, stale && ', may have changed')));
}

$('#filters').addEventListener('change', draw);
setInterval(draw, 1000);
