// SPDX-License-Identifier: Apache-2.0
// Published files are public, so a page gets its token from the fragment of a link.
/* global history, localStorage, location, URLSearchParams */
import { Site } from '/client.js';

/** A kiosk is set up once, with #token=SECRET. */
export function kioskToken() {
  for (const [name, value] of new URLSearchParams(location.hash.slice(1))) {
    if (name === 'token' || name === 'demo') localStorage[name] = value;
  }
  history.replaceState(null, '', location.pathname);
  return { secret: localStorage.token ?? 'missing' };
}

/** A phone exchanges the QR code's #INVITATION for a token of its own, which it keeps. */
export async function guestToken() {
  const invitation = location.hash.slice(1) || 'missing';
  const saved = JSON.parse(localStorage.guest ?? 'null');
  if (saved?.invitation === invitation && saved.expires_ms > Date.now()) return saved;
  const site = new Site({ token: invitation, queue: false });
  const token = await site.delegate().finally(() => site.close());
  localStorage.guest = JSON.stringify({ ...token, invitation });
  return token;
}
