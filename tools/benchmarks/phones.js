// SPDX-License-Identifier: Apache-2.0
// The phones of crowdbench.py. Each is a client with a guest's token, and keeps Monday's seat map live.
// It prints "ready" once all have the map, and "updated" once all have seen one of its seats sold.
// It also prints "request" for each request that may read records, which the server's metrics cannot tell apart.
import process from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { Site } from '../../Sources/Client/JavaScript/node/index.js';

const [server, invitation] = process.argv.slice(2);
const [count, seats, intervalMs] = process.argv.slice(4).map(Number);
const prefix = 'monday/';
const query = { selector: { _key: { $beginsWith: prefix } }, limit: seats };
const door = new Site({ servers: [server], token: invitation });
const reached = { ready: new Set(), updated: new Set() };

const { fetch } = globalThis;
globalThis.fetch = (url, options) => {
  if (!/\/(livez|v1\/servers)$/.test(url)) process.stdout.write('request\n');
  return fetch(url, options);
};

function reach(stage, phone) {
  if (!reached[stage].has(phone) && reached[stage].add(phone).size === count) process.stdout.write(`${stage}\n`);
}

function onerror(error) {
  process.stderr.write(`error: ${error}\n`);
}

for (let phone = 0; phone < count; phone++) {
  const site = new Site({ servers: [server], token: (await door.delegate()).secret });
  const draw = records => {
    if (records.length === seats) reach('ready', phone);
    if (records.some(record => record.value.sold)) reach('updated', phone);
  };
  if (phone % 2) site.live('seats', draw, { prefix, onerror });
  else site.liveQuery('seats', query, page => draw(page.records), { onerror });
  await sleep(intervalMs);
}
