// SPDX-License-Identifier: Apache-2.0
// The connection of a kiosk or a customer's phone to the servers of its shop.
/* global addEventListener, location, navigator, setTimeout */
import { Site } from '/client.js';
import { guestToken, kioskToken } from './token.js';
import { $, capitalised, h, show } from './view.js';

export const isGuest = Boolean($('#guest'));
addEventListener('hashchange', () => location.reload());

export const user = isGuest ? await guestToken().catch(giveUp) : kioskToken();
export const site = new Site({ token: user.token, queue: !isGuest });
export let shop;

// Only a secure context has service workers.
navigator.serviceWorker?.register('worker.js', { type: 'module' });

function giveUp(error) {
  show($('#connection'), 'Not connected. Reload to try again.');
  showRefusal(error);
  throw error;
}

export function showRefusal(error) {
  if (error.outcome !== 'refused') return;
  const hint = isGuest
    ? 'This link is no longer valid. Scan the code in the shop again.'
    : 'This kiosk has no valid token. Open the link that sets it up.';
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
    show($('#connection'), !isGuest && `Served by ${directory.servers[0].server}`);
  } catch {
    const text = 'No server responds. Figures may be old.';
    show($('#connection'), h('span', { class: 'warning' }, text));
  }
  setTimeout(showConnection, 2000);
}
showConnection();
