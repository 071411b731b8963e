// SPDX-License-Identifier: Apache-2.0
// The confirmed reservations of all customers, which the staff sell or decline.
/* global setInterval */
import { article, free, holds } from './catalogue.js';
import { basketItem, changeBaskets, isInBasket } from './till.js';
import { $, h, onButton, pickupCode, show } from './view.js';

function line({ key, guest, sku }) {
  const label = article(sku)?.label;
  if (!label) return null;
  const button = (name, text, verb = text) => h('button',
    { name, value: key, disabled: isInBasket(key), 'aria-label': `${verb}: ${label}` }, text);
  // Servers that were out of touch can each have promised or sold the last item.
  const warning = free(sku) < 0 && h('small', { class: 'warning' }, 'Too few in stock');
  return h('li', { class: 'line' },
    h('b', { class: 'code' }, pickupCode(guest)), h('span', {}, label, warning),
    button('sell', 'To till'), button('decline', '×', 'Decline'));
}

function draw() {
  show($('#reservations'), holds().map(line));
}

onButton($('#reservations'), (key, action) => {
  const hold = holds().find((each) => each.key === key);
  if (!hold) return;
  // The condition fails if the customer has just withdrawn the reservation.
  const refusal =
    { op: 'put', namespace: 'baskets', key, value: 'declined', ifMatch: '*', ttl: '1h' };
  changeBaskets(action === 'sell' ? basketItem({ ...article(hold.sku), hold: key }) : refusal);
});
setInterval(draw, 250);
