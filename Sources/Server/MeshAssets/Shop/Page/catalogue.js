// SPDX-License-Identifier: Apache-2.0
// Clothes by size and colour, with their prices and the stock here and at other shops.
/* global setInterval */
import { follow, isGuest, shop } from './site.js';
import { $, capitalised, duration, h, money, show } from './view.js';

// Each shop reports its stock at least every 5 s.
const STALE_MS = 12_000;

const products = follow('products', draw);
const prices = follow('prices', draw);
// Guests may not see each other's holds, so they read this shop's report instead.
const stock = isGuest ? null : follow('stock', draw);
const answers = isGuest ? null : follow('baskets', draw, 'holds/');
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

/** The reservations that the shop's service has confirmed. Their keys are holds/GUEST/SKU. */
export function holds() {
  return [...answers.values()].filter(({ value }) => value === 'held').map(({ key }) => {
    const [, guest, ...sku] = key.split('/');
    return { key, guest, sku: sku.join('/') };
  });
}

export const isReserved = (sku) => holds().some((hold) => hold.sku === sku);

/** The items here that nobody has reserved. A negative number calls for a recount. */
export function free(sku) {
  if (isGuest) return availability.has(shop) ? availability.get(shop).value[sku] ?? 0 : '?';
  if (!stock.size) return '?';
  return (stock.get(sku)?.value.value ?? 0) - holds().filter((hold) => hold.sku === sku).length;
}

function otherShops() {
  return [...availability.values()].filter(({ key }) => key !== shop).map((record) => {
    const age = Date.now() - record.written_ms;
    return { name: capitalised(record.key), counts: record.value, age, stale: age > STALE_MS };
  });
}

function sizeButton(sku) {
  const { label, cents } = article(sku);
  // An item in the customer's hand exists whatever the count says, so only a hold stops the till.
  const isOffered = free(sku) > 0 || !(isGuest || isReserved(sku));
  const disabled = cents === undefined || !isOffered;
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
      row({ name: 'Here' }, free),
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
