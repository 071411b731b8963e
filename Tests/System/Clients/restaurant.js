// SPDX-License-Identifier: Apache-2.0
// One device of test_restaurant.py. Each line of input is a call of the recipe, [NAME, ...ARGUMENTS].
/* global console, process */
import { createInterface } from 'node:readline';
import { fileQueue, Site } from 'holdfast-client';

const [recipe, server, token, folder] = process.argv.slice(2);
const { restaurant } = await import(recipe);

// The device reaches only `server`, so that the test decides where each write lands.
const { fetch } = globalThis;
let wifi = 'up';
globalThis.fetch = async (url, options) => {
  if (wifi === 'down' || !url.startsWith(server)) throw new TypeError('no route');
  const response = await fetch(url, options);
  if (wifi !== 'fails after a write' || options.method !== 'POST') return response;
  wifi = 'down';
  throw new TypeError('the response was lost');
};

const site = new Site({ servers: [server], token, queue: Boolean(folder) && fileQueue(folder) });
const layer = restaurant(site);
const late = {};
site.ondelivered = ({ id }, result) => { late[id] = result; };
site.onrefused = ({ id }, { outcome, code }) => { late[id] = { outcome, code }; };

const screens = {};
const calls = {
  ...layer,
  wifi: (state) => { wifi = state; },
  late: (id) => late[id],
  list: (prefix) => site.list('lines', { prefix }),
  screen(prefix) {
    screens[prefix] ??= { view: layer.watch(prefix, (lines) => { screens[prefix].lines = lines; }) };
    return screens[prefix].lines;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...parameters] = JSON.parse(line);
  try {
    const result = await calls[name](...parameters) ?? null;
    console.log(JSON.stringify(result?.kept ? { kept: result.id } : result));
  } catch (error) {
    if (!error.outcome) throw error;
    console.log(JSON.stringify({ outcome: error.outcome, code: error.code }));
  }
}
