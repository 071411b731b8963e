// SPDX-License-Identifier: Apache-2.0
// A customer's reservations, guests/NAME/PRODUCT/SIZE. The token reaches no other basket.
/* global setInterval */
import { article } from './catalogue.js';
import { follow, site, token } from './site.js';
import { $, h, onButton, pickupCode, show } from './view.js';

const STATES = {
  wanted: ['warning', 'We are fetching it.'],
  ready: ['success', `Ready. Show ${pickupCode(token.name)} at the till.`],
  declined: ['failure', 'Sorry, we cannot reserve it.'],
};

const prefix = `guests/${token.name}/`;
const reservations = follow('baskets', draw, prefix);

function draw() {
  show($('#basket'), [...reservations.values()].map(({ key, value }) => {
    const label = article(key.slice(prefix.length))?.label ?? '…';
    const [kind, text] = STATES[value.state];
    return h('li', {},
      h('p', { class: 'line' }, h('span', {}, label),
        h('button', { value: key, 'aria-label': `Remove ${label}` }, '×')),
      h('p', { class: kind }, text));
  }));
}

async function report(write) {
  show($('#outcome'));
  try {
    await write;
  } catch (error) {
    const isRepeat = error.code === 'precondition_failed';
    const text = isRepeat ? 'That is already on your list.' : `Please try again: ${error.message}`;
    show($('#outcome'), h('span', { class: 'warning' }, text));
  }
}

onButton($('#products'), (sku) =>
  report(site.put('baskets', prefix + sku, { state: 'wanted' }, { ifAbsent: true, ttl: '1h' })));
onButton($('#basket'), (key) => report(site.delete('baskets', key)));
show($('#code'), pickupCode(token.name));
// The products may arrive after the reservations.
setInterval(draw, 1000);
