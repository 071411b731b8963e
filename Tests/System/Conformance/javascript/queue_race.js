// SPDX-License-Identifier: Apache-2.0
// One client sends each write of a queue while another cancels it. This runs in Node and in pages.
/* global setTimeout */

/** Returns the keys of the writes that could not be cancelled. */
export async function race(open, prefix) {
  const [sender, canceller] = [open(true), open(false)];
  const kept = [];
  let delay = 0;
  for (let n = 0; n < 20; n++) {
    const write = await canceller.put('carts', prefix + n, n, { timeout: 0 });
    const flushed = sender.flush();
    await new Promise(resolve => setTimeout(resolve, delay));
    const isCancelled = await canceller.cancel(write);
    if (!isCancelled) kept.push(prefix + n);
    // The delay settles where either client can win.
    delay = isCancelled ? delay * 1.5 + 1 : delay / 2;
    await flushed;
  }
  for (const site of [sender, canceller]) site.close();
  return kept;
}
