// SPDX-License-Identifier: Apache-2.0
// A customer writes requests, wanted/NAME/SKU, and only reads the shop's answers, holds/NAME/SKU.
/* global setInterval */
import { article } from './catalogue.js';
import { follow, site, user } from './site.js';
import { $, h, onButton, pickupCode, show } from './view.js';

const WAITING = ['warning', 'Waiting for the shop to confirm.'];
const ANSWERS = {
  held: ['success', `Ready. Show ${pickupCode(user.name)} at the till.`],
  declined: ['failure', 'Sorry, we cannot reserve it.'],
};

const prefix = `wanted/${user.name}/`;
const requests = follow('baskets', draw, prefix);
const answers = follow('baskets', draw, `holds/${user.name}/`);

function draw() {
  const newestFirst = [...requests.values()].sort((a, b) => b.written_ms - a.written_ms);
  show($('#basket'), newestFirst.map(({ key }) => {
    const sku = key.slice(prefix.length);
    const label = article(sku)?.label ?? '…';
    const [kind, text] = ANSWERS[answers.get(`holds/${user.name}/${sku}`)?.value] ?? WAITING;
    return h('li', { class: 'line' },
      h('span', { class: kind }, h('b', {}, label), text),
      h('button', { value: key, 'aria-label': `Remove ${label}` }, '×'));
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

// The token limits a request to an hour.
onButton($('#products'), (sku) =>
  report(site.put('baskets', prefix + sku, {}, { ifAbsent: true })));
onButton($('#basket'), (key) => report(site.delete('baskets', key)));
show($('#code'), pickupCode(user.name));
// The products may arrive after the reservations.
setInterval(draw, 1000);
