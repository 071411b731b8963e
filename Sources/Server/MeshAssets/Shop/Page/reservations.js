// SPDX-License-Identifier: Apache-2.0
// The reservations of all customers, which the staff put aside and then sell.
/* global setInterval */
import { article } from './catalogue.js';
import { follow } from './site.js';
import { basketItem, changeBaskets } from './till.js';
import { $, h, onButton, pickupCode, show } from './view.js';

const reservations = follow('baskets', draw, 'guests/');
// A phone can claim any state, so the staff record what they put aside where it cannot write.
const aside = follow('baskets', draw, 'aside/');

/** A phone can write anything under its prefix, so names and prices come from the catalogue. */
function parse(key) {
  const [, guest, ...sku] = key.split('/');
  return { guest, item: article(sku.join('/')) };
}

function line({ key, value }) {
  const { guest, item } = parse(key);
  if (!item || value?.state === 'declined') return null;
  const isReady = value?.state === 'ready' && aside.has(`aside/${key}`);
  const button = (name, text, verb = text) =>
    h('button', { name, value: key, 'aria-label': `${verb}: ${item.label}` }, text);
  return h('li', { class: 'line' },
    h('b', { class: 'code' }, pickupCode(guest)), h('span', {}, item.label),
    isReady ? button('sell', 'To till') : button('ready', 'Ready'),
    button('declined', '×', 'Decline'));
}

function draw() {
  show($('#reservations'), [...reservations.values()].map(line));
}

onButton($('#reservations'), (key, action) => {
  // The condition fails if the customer has just withdrawn the reservation.
  const target = { namespace: 'baskets', key, ifMatch: '*' };
  const mark = { namespace: 'baskets', key: `aside/${key}` };
  const put = (record) => ({ op: 'put', ...record, value: { state: action }, ttl: '1h' });
  const remove = (record) => ({ op: 'delete', ...record });
  if (action === 'sell') changeBaskets(remove(target), remove(mark), basketItem(parse(key).item));
  else changeBaskets(put(target), action === 'ready' ? put(mark) : remove(mark));
});
// The products may arrive after the reservations.
setInterval(draw, 1000);
