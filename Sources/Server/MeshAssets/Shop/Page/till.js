// SPDX-License-Identifier: Apache-2.0
// The basket and the sale. The client's queue keeps a sale until its outcome is known.
/* global localStorage, sessionStorage, setInterval */
import { randomID } from '/client.js';
import { article, free, holds, isReserved } from './catalogue.js';
import { follow, site } from './site.js';
import { $, h, money, onButton, receipt, show } from './view.js';

const till = (sessionStorage.till ??= randomID());
const basket = follow('baskets', draw, `${till}/`);
// The final outcomes since the cashier last pressed a button, by sale.
const outcomes = new Map();
let pending = [];
let refused = [];
let payingID = null;

const keysOf = ({ key, hold }) => (hold ? [key, hold, hold.replace('holds', 'wanted')] : [key]);

/**
 * One atomic batch stores the numbered receipt, takes the stock, and ends the basket and its
 * reservations. The goods are in the customer's hand, so the stock has no floor.
 */
const writesOf = ({ id, at, items }, limit) => [
  { op: 'put', namespace: 'sales', key: id, value: { at, items }, series: 'receipt' },
  ...items.map(({ sku }) => ({ op: 'increment', namespace: 'stock', key: sku, by: -1, ...limit })),
  ...[...new Set(items.flatMap(keysOf))]
    .map((key) => ({ op: 'delete', namespace: 'baskets', key })),
];
const saleOf = ({ writes: [{ key, value }] }) => ({ id: key, ...value });
const total = (items) => money(items.reduce((sum, item) => sum + item.cents, 0));

function sold(sale, { numbers }) {
  for (const { key } of sale.items) basket.delete(key);
  say(sale, 'success', [`Sold for ${total(sale.items)}. `, receipt(numbers[0])]);
}

function whyNotSold({ items }, { code, problem, message, outcome, isOutcomeUnknown }) {
  const detail = problem?.detail ?? message;
  if (isOutcomeUnknown || outcome === 'unknown') return `Perhaps sold; see the receipts: ${detail}`;
  const label = items.find(({ sku }) => sku === problem?.key)?.label ?? 'an item';
  return `${code === 'floor' ? `Sold out: ${label}` : `Not sold: ${detail}`}. Nothing was charged.`;
}

/** Finds an item that this sale would take from a customer who has reserved it. */
function promisedToOthers(items) {
  const unreserved = items.filter(({ hold }) => !holds().some(({ key }) => key === hold));
  return unreserved.find(({ sku }) =>
    isReserved(sku) && unreserved.filter((item) => item.sku === sku).length > free(sku));
}

/** Returns whether a server has decided the sale or the queue has it. */
async function sell(sale, options, limit) {
  try {
    const result = await site.batch(writesOf(sale, limit), options);
    if (!result.kept) sold(sale, result);
    return true;
  } catch (error) {
    say(sale, 'failure', whyNotSold(sale, error));
    return error.outcome === 'refused';
  }
}

async function cancel(write) {
  if (await site.cancel(write)) say(saleOf(write), 'failure', 'Cancelled. Nothing was charged.');
}

async function refresh() {
  pending = await site.pending();
  refused = await site.refused();
  draw();
}

/** A refused sale keeps its items out of the basket until the cashier has seen the reason. */
function itemsToPay() {
  const taken = [...pending, ...refused].flatMap((write) => saleOf(write).items);
  return [...basket.values()]
    .filter(({ key }) => !taken.some((item) => item.key === key))
    .sort((a, b) => a.written_ms - b.written_ms)
    .map(({ key, value }) => ({ key, ...value }));
}

/** Several sales can be open at once, so each notice says which one it is about. */
function notice({ at, items }, kind, text, button) {
  const labels = [...new Set(items.map((item) => item.label))].join('; ');
  return h('li', { class: kind }, button, text,
    h('small', {}, `${new Date(at).toLocaleTimeString()} · ${labels}`));
}

function pendingNotice(write) {
  const sale = saleOf(write);
  if (sale.id === payingID || outcomes.has(sale.id)) return null;
  return write.sent
    ? notice(sale, 'warning', `Not confirmed yet: ${total(sale.items)}. A server may have stored
        this sale. The till keeps trying; do not ring it up again.`)
    : notice(sale, 'warning', `Not sent yet: ${total(sale.items)}. The till waits for a server.`,
      h('button', { name: 'cancel', value: write.id }, 'Cancel'));
}

function say(sale, kind, text) {
  outcomes.set(sale.id, notice(sale, kind, text));
  refresh();
}

function draw() {
  const items = itemsToPay();
  show($('#basket'), items.map(({ key, label, cents }) => h('li', { class: 'line' },
    h('span', {}, label), money(cents),
    h('button', { value: key, 'aria-label': `Remove ${label}` }, '×'))));
  show($('#pay'), `Pay ${total(items)}`);
  $('#pay').disabled = items.length === 0 || payingID !== null;
  show($('#sales'),
    payingID && h('li', {}, 'Selling…'),
    pending.map(pendingNotice),
    refused.map((write) => notice(saleOf(write), 'failure', whyNotSold(saleOf(write), write),
      h('button', { name: 'dismiss', value: write.id }, 'OK'))),
    [...outcomes.values()].map((outcome) => outcome.cloneNode(true)));
}

function clearOutcomes() {
  outcomes.clear();
  show($('#outcome'));
  draw();
}

/** An item keeps its price while it is in the basket, and an abandoned basket empties itself. */
export const basketItem = (value) =>
  ({ op: 'put', namespace: 'baskets', key: `${till}/${randomID()}`, value, ttl: '15m' });

export const isInBasket = (hold) => [...basket.values()].some(({ value }) => value.hold === hold);

/** Only sales are queued, because a late change could land in the next customer's basket. */
export function changeBaskets(...writes) {
  clearOutcomes();
  site.batch(writes, { queue: false }).catch((error) => show($('#outcome'),
    h('span', { class: 'failure' }, `The basket may not have changed: ${error.message}`)));
}

onButton($('#products'), (sku) => changeBaskets(basketItem(article(sku))));
onButton($('#basket'), (key) => changeBaskets({ op: 'delete', namespace: 'baskets', key }));
onButton($('#pay'), async () => {
  payingID = randomID();
  clearOutcomes();
  const sale = { id: payingID, at: new Date().toISOString(), items: itemsToPay() };
  const promised = promisedToOthers(sale.items);
  if (promised) say(sale, 'failure', `Reserved: ${promised.label}. Nothing was charged.`);
  else await sell(sale);
  await refresh();
  payingID = null;
  draw();
});
onButton($('#sales'), (id, action) => {
  const write = [...pending, ...refused].find((each) => each.id === id);
  clearOutcomes();
  (action === 'cancel' ? cancel(write) : site.discard(write)).then(refresh);
});

site.ondelivered = (write, result) => sold(saleOf(write), result);
site.onrefused = refresh;
// The kiosk's other tabs share the queue.
setInterval(refresh, 1000);
refresh();

// The page of release 0.3.0 stored its open sales itself, under their idempotency keys.
// They had a floor, and a retry must not differ.
for (const key of Object.keys(localStorage).filter((each) => each.startsWith('sale/'))) {
  const sale = JSON.parse(localStorage[key]);
  sell(sale, { idempotencyKey: sale.id }, { floor: 0 })
    .then((isSafe) => isSafe && localStorage.removeItem(key));
}
