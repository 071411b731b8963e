// SPDX-License-Identifier: Apache-2.0
// Gives the JavaScript driver what it uses of Node, through relay.py.
/* global addEventListener, console, fetch, Response */
export * from '/Sources/Client/JavaScript/src/index.js';

async function relay(path, body) {
  const response = await fetch(path, { method: 'POST', body });
  if (!response.ok) throw new Error(`the relay responds ${response.status} to ${path}`);
  return response;
}

/** The relay keeps the browser's profile, and so its IndexedDB, at the queue's path. */
export const fileQueue = () => true;

export const readFile = async path => (await relay(`/read?${path}`)).arrayBuffer();

export async function writeFile(path, content) {
  await relay(`/write?${path}`, await new Response(content).arrayBuffer());
}

export async function* createInterface() {
  for (;;) yield (await relay('/input')).text();
}

let printed = Promise.resolve();
console.log = line => { printed = printed.then(() => relay('/output', line)); };
globalThis.process = {};

const fail = error => console.log(JSON.stringify({ error: 'other', detail: `uncaught ${error}` }));
addEventListener('error', event => fail(event.message));
addEventListener('unhandledrejection', event => fail(event.reason));
