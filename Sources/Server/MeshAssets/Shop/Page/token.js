// SPDX-License-Identifier: Apache-2.0
// Published files are public, so a page gets its token from the fragment of a link.
/* global document, history, localStorage, location, URLSearchParams */
import { Site } from '/client.js';

/** A kiosk is set up once, with #token=SECRET. */
export function kioskToken() {
  for (const [name, value] of new URLSearchParams(location.hash.slice(1))) {
    if (name === 'token' || name === 'demo') localStorage[name] = value;
  }
  history.replaceState(null, '', location.pathname);
  return { token: localStorage.token ?? 'missing' };
}

/** A phone exchanges the QR code's #INVITATION for a token of its own, and renews it by name. */
export async function guestToken() {
  const invitation = location.hash.slice(1) || 'missing';
  const door = new Site({ token: invitation, queue: false });
  // Unlike localStorage, a cookie is shared by the ports of a host, and so by the demo's servers.
  const cookie = `guest-${invitation.slice(-8)}`;
  const saved = () => new URLSearchParams(document.cookie.replaceAll('; ', '&')).get(cookie);

  async function redeem() {
    const guest = await door.delegate({ previous: saved() ?? undefined }).catch((error) => {
      if (error.code !== 'forbidden') throw error;
      return door.delegate();
    });
    const value = encodeURIComponent(guest.secret);
    document.cookie = `${cookie}=${value}; max-age=604800; samesite=strict`;
    return guest;
  }

  const { name, secret } = await redeem();
  const unused = [secret];
  async function token() {
    if (unused.length) return unused.pop();
    const guest = await redeem();
    // The previous token was too old, so this is a new guest.
    if (guest.name !== name) location.reload();
    return guest.secret;
  }
  return { name, token };
}
