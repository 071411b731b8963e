// SPDX-License-Identifier: Apache-2.0
// The reservations of all customers, which the staff put aside and then sell.
/* global setInterval */
import { article } from './catalogue.js';
import { follow } from './site.js';
import { basketItem, changeBaskets } from './till.js';
import { $, h, onButton, pickupCode, show } from './view.js';

const reservations = follow('baskets', draw, 'guests/');

/** A phone can write anything under its prefix, so names and prices come from the catalogue. */
function parse(key) {
  const [, guest, ...sku] = key.split('/');
  return { guest, item: article(sku.join('/')) };
}

function line({ key, value }) {
  const { guest, item } = parse(key);
  if (!item || value?.state === 'declined') return null;
  const button = (name, text, verb = text) =>
    h('button', { name, value: key, 'aria-label': `${verb}: ${item.label}` }, text);
  return h('li', { class: 'line' },
    h('b', { class: 'code' }, pickupCode(guest)), h('span', {}, item.label),
    value?.state === 'ready' ? button('sell', 'To till') : button('ready', 'Ready'),
    button('declined', '×', 'Decline'));
}

function draw() {
  show($('#reservations'), [...reservations.values()].map(line));
}

onButton($('#reservations'), (key, action) => {
  // The condition fails if the customer has just withdrawn the reservation.
  const target = { namespace: 'baskets', key, ifMatch: '*' };
  if (action === 'sell') changeBaskets({ op: 'delete', ...target }, basketItem(parse(key).item));
  else changeBaskets({ op: 'put', ...target, value: { state: action }, ttl: '1h' });
});
// The products may arrive after the reservations.
setInterval(draw, 1000);
