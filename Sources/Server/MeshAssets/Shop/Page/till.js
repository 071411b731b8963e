// SPDX-License-Identifier: Apache-2.0
// The basket and the sale, which has three outcomes: sold, not sold, and not known yet.
/* global crypto, localStorage, sessionStorage, setTimeout */
import { Refused, Unreachable } from '/client.js';
import { article } from './catalogue.js';
import { follow, site } from './site.js';
import { $, h, money, onButton, show } from './view.js';

const till = (sessionStorage.till ??= crypto.randomUUID());
const basket = follow('baskets', draw, `${till}/`);
// Sales without a final response. localStorage has them too, so that a reload loses none.
const open = new Set();

const total = (items) => money(items.reduce((sum, item) => sum + item.cents, 0));
const say = (kind, text) => show($('#outcome'), h('span', { class: kind }, text));

function itemsToPay() {
  const taken = [...open].flatMap((sale) => sale.items.map((item) => item.key));
  return [...basket.values()]
    .filter(({ key }) => !taken.includes(key))
    .sort((a, b) => a.written_ms - b.written_ms)
    .map(({ key, value }) => ({ key, ...value }));
}

/** One atomic batch takes the stock, stores the numbered receipt and empties the basket. */
function send({ id, at, items, isRetry = false }) {
  return site.batch([
    { op: 'put', namespace: 'sales', key: id, value: { at, items }, series: 'receipt' },
    ...items.map(({ sku }) => ({ op: 'increment', namespace: 'stock', key: sku, by: -1, floor: 0 })),
    ...items.map(({ key }) => ({ op: 'delete', namespace: 'baskets', key })),
  ], { idempotencyKey: id, retry: isRetry, timeout: 5000 });
}

async function sell(sale) {
  localStorage[`sale/${sale.id}`] = JSON.stringify({ ...sale, isRetry: true });
  open.add(sale);
  draw();
  try {
    const { numbers } = await send(sale);
    for (const { key } of sale.items) basket.delete(key);
    say('success', `Sold for ${total(sale.items)}. Receipt ${numbers[0].number}.`);
  } catch (error) {
    if (error.code === 'floor') {
      const item = sale.items.find(({ sku }) => sku === error.problem.key);
      say('failure', `Sold out: ${item?.label ?? 'an item'}. Nothing was charged.`);
    } else if (error instanceof Refused || (error instanceof Unreachable && !sale.isRetry)) {
      say('failure', `Not sold: ${error.message}`);
    } else {
      // The sale may have been stored. Only a retry with the same key can tell.
      sale.isRetry = true;
      setTimeout(sell, 1000, sale);
      return draw();
    }
  }
  delete localStorage[`sale/${sale.id}`];
  open.delete(sale);
  draw();
}

function draw() {
  const items = itemsToPay();
  show($('#basket'), items.map(({ key, label, cents }) => h('li', { class: 'line' },
    h('span', {}, label), money(cents),
    h('button', { value: key, 'aria-label': `Remove ${label}` }, '×'))));
  show($('#pay'), `Pay ${total(items)}`);
  $('#pay').disabled = items.length === 0;
  show($('#unconfirmed'), [...open].map((sale) => (sale.isRetry
    ? h('li', { class: 'warning' }, `Not confirmed yet: ${total(sale.items)}. This sale needs a server
        that does not respond. The till keeps trying; do not ring it up again.`)
    : h('li', {}, 'Selling…'))));
}

const warn = (error) => say('failure', `The basket may not have changed: ${error.message}`);

// An item keeps its price while it is in the basket, and an abandoned basket empties itself.
onButton($('#products'), (sku) => {
  show($('#outcome'));
  site.put('baskets', `${till}/${crypto.randomUUID()}`, article(sku), { ttl: '15m' }).catch(warn);
});
onButton($('#basket'), (key) => site.delete('baskets', key).catch(warn));
onButton($('#pay'), () => {
  show($('#outcome'));
  sell({ id: crypto.randomUUID(), at: new Date().toISOString(), items: itemsToPay() });
});

for (const [key, saved] of Object.entries(localStorage)) {
  if (key.startsWith('sale/')) sell(JSON.parse(saved));
}
