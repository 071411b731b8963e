// SPDX-License-Identifier: Apache-2.0
// Keeps a token across reloads. Every page of the origin can read it, so published pages must have another.
/* global window, navigator */

const KEY = "holdfast-console-token";

/** @typedef {"sessionStorage" | "localStorage"} Area the tab's storage, or the browser's */
/** @type {Area[]} */
const AREAS = ["sessionStorage", "localStorage"];

/** @param {Area} area */
function read(area) {
  try {
    return window[area].getItem(KEY);
  } catch {
    return null; // The browser blocks storage.
  }
}

/** The tab's token, or else the browser's; empty if there is none. */
export const storedToken = () => AREAS.map(read).find(Boolean) ?? "";

/** @param {string} secret */
export const isKeptByBrowser = (secret) => read("localStorage") === secret;

/**
 * @param {string} secret @param {Area} area
 * @returns {Promise<boolean>} whether the browser allowed it
 */
export async function storeToken(secret, area) {
  try {
    // A worker from before `content.listen` was set could still run a published page on this origin.
    const workers = (await navigator.serviceWorker?.getRegistrations()) ?? [];
    const published = workers.filter(({ scope }) => scope.startsWith(`${window.origin}/content/`));
    await Promise.all(published.map((worker) => worker.unregister()));
    window.sessionStorage.removeItem(KEY);
    window[area].setItem(KEY, secret);
    return true;
  } catch {
    return false;
  }
}

/**
 * Leaves a different token alone, because another tab may have stored it since.
 * @param {string} secret
 */
export function forgetToken(secret) {
  for (const area of AREAS) if (read(area) === secret) window[area].removeItem(KEY);
}
