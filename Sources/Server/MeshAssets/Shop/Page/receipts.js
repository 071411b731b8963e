// SPDX-License-Identifier: Apache-2.0
// The latest receipts, and the return of an item with a photo.
/* global setTimeout, URL */
import { OutcomeUnknown } from '/client.js';
import { follow, showRefusal, site } from './site.js';
import { $, h, money, onButton, receipt, show } from './view.js';

let sales = [];
site.liveQuery('sales', { sort: [{ at: 'desc' }], limit: 5 }, ({ records }) => {
  sales = records;
  draw();
}, { onerror: showRefusal });
const returns = follow('returns', draw);
const photoURLs = new Map();

/** An <img> cannot send the token or fail over, so the client fetches the file. */
async function loadPhoto(key) {
  photoURLs.set(key, null);
  try {
    const file = await site.getFile('photos', key);
    photoURLs.set(key, URL.createObjectURL(await file.blob()));
    draw();
  } catch {
    // The return can reach this server before its photo does.
    setTimeout(loadPhoto, 2000, key);
  }
}

function line({ key, label, cents }) {
  const photo = returns.get(key)?.value.photo;
  if (photo && !photoURLs.has(photo)) loadPhoto(photo);
  const src = photoURLs.get(photo);
  return h('p', { class: 'line' }, h('span', {}, label), photo
    ? ['Returned', src && h('img', { src, alt: `The returned ${label}` })]
    : [money(cents), h('button', { value: key, 'aria-label': `Return ${label}` }, 'Return')]);
}

function draw() {
  show($('#receipts'), sales.map(({ value, numbers }) => h('li', {},
    h('h3', {}, h('div', {}, numbers.map(receipt)),
      h('time', {}, new Date(value.at).toLocaleTimeString([], { timeStyle: 'short' }))),
    value.items.map(line))));
}

/** The request depends only on the item, so repeating it with this token restocks it once. */
async function takeBack({ key, sku, cents }, photo) {
  await site.putFile('photos', key, photo);
  await site.batch([
    { op: 'put', namespace: 'returns', key, value: { sku, cents, photo: key } },
    { op: 'increment', namespace: 'stock', key: sku, by: 1 },
  ], { idempotencyKey: `return/${key}`, queue: false });
}

const form = $('#return');
form.onreset = () => $('dialog').close();

onButton($('#receipts'), (key) => {
  const item = sales.flatMap(({ value }) => value.items).find((each) => each.key === key);
  form.reset();
  form.onsubmit = async (event) => {
    event.preventDefault();
    form.confirm.disabled = true;
    try {
      await takeBack(item, form.photo.files[0]);
      form.reset();
    } catch (error) {
      const outcome = error instanceof OutcomeUnknown ? 'Not confirmed; try again' : 'Not returned';
      show($('#return-error'), `${outcome}: ${error.message}`);
    }
    form.confirm.disabled = false;
  };
  show($('#return-title'), `Return ${item.label}`);
  show($('#return-error'));
  $('dialog').showModal();
});
