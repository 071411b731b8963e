// SPDX-License-Identifier: Apache-2.0
// The kiosk's token, and its connection to the servers of its shop.
/* global addEventListener, history, localStorage, location, navigator, setTimeout, URLSearchParams */
import { Refused, Site } from '/client.js';
import { $, capitalised, h, show } from './view.js';

// Published files are public, so the token comes once, in the fragment of a link: #token=SECRET.
for (const [name, value] of new URLSearchParams(location.hash.slice(1))) {
  if (name === 'token' || name === 'demo') localStorage[name] = value;
}
history.replaceState(null, '', location.pathname);
addEventListener('hashchange', () => location.reload());

// The till must know each outcome, so nothing is queued for later.
export const site = new Site({ token: localStorage.token ?? 'missing', queue: false });
export let shop;

navigator.serviceWorker?.register('worker.js', { type: 'module' });

export function showRefusal(error) {
  if (!(error instanceof Refused) || error.status >= 500) return;
  const hint = 'This kiosk has no valid token. Open the link that sets it up.';
  show($('#refusal'), error.status === 401 ? hint : error.message);
}

/** Returns a map of records by key, which stays current and calls `changed` after each update. */
export function follow(namespace, changed, prefix = '') {
  const byKey = new Map();
  const update = (records) => {
    byKey.clear();
    for (const record of records) byKey.set(record.key, record);
    changed();
  };
  site.live(namespace, update, { prefix, onerror: showRefusal });
  return byKey;
}

async function showConnection() {
  try {
    const directory = await site.discover();
    shop = directory.site;
    show($('#shop'), `${capitalised(shop)} shop`);
    show($('#connection'), `Served by ${directory.servers[0].server}`);
  } catch {
    const text = 'No server responds. Figures may be old.';
    show($('#connection'), h('span', { class: 'warning' }, text));
  }
  setTimeout(showConnection, 2000);
}
showConnection();
