// SPDX-License-Identifier: Apache-2.0
// Two users take turns at a queue in files. The response to the first write is lost.
/* global process */
import assert from 'node:assert/strict';
import { mkdir, open as openFile, readlink, rm } from 'node:fs/promises';
import { resolve } from 'node:path';
import { fileQueue, Site } from '../../../../Sources/Client/JavaScript/node/index.js';

const [server, anna, ben] = process.argv.slice(2);
const open = token =>
  new Site({ servers: [server], token, patience: 20_000, queue: fileQueue('shifts') });

const { fetch } = globalThis;
globalThis.fetch = async (url, request) => {
  const response = await fetch(url, request);
  if (request.body) throw new TypeError('the response is lost');
  return response;
};
const first = open(anna);
const trouble = new Promise(resolve => { first.ontrouble = resolve; });
const sent = await first.increment('stock', 'node', 1, { timeout: 0 });
await first.increment('stock', 'node', 10, { timeout: 0 });
await trouble;
first.close();
globalThis.fetch = fetch;

const second = open(ben);
await second.flush();
assert.deepEqual((await second.get('stock', 'node')).value, { value: 11 });
assert.deepEqual((await second.stranded()).map(write => write.id), [sent.id]);
const third = open(anna);
const redrawn = new Promise(resolve => { third.ondelivered = () => resolve(third.pending()); });
assert.deepEqual(await redrawn, []);
third.close();
assert.deepEqual(await second.stranded(), []);

second.close();
await fileQueue('shifts').waiting.add({ name: 'a', method: 'PUT.', path: '/v1/records/carts/a' });
await assert.rejects(second.pending(), /is corrupt/);

// A write is not queued until the names of its new folders are durable, also after a failed try.
const handle = await openFile('.');
const handles = Object.getPrototypeOf(handle);
await handle.close();
const { sync } = handles;
const { waiting } = fileQueue('new/queue');
const write = { name: 'b', method: 'PUT', path: '/v1/records/carts/b' };
handles.sync = () => Promise.reject(new Error('the disk has failed'));
await assert.rejects(waiting.add(write), /the disk has failed/);
// The next try of this queue creates more folders than its first.
await mkdir('outer/queue', { recursive: true });
const removed = fileQueue('outer/queue').waiting;
await assert.rejects(removed.add(write), /the disk has failed/);
await rm('outer', { recursive: true });
const synced = [];
handles.sync = async function () {
  synced.push(await readlink(`/proc/self/fd/${this.fd}`));
  return sync.call(this);
};
await waiting.add(write);
for (const folder of ['.', 'new', 'new/queue']) assert(synced.includes(resolve(folder)), folder);
synced.length = 0;
await removed.add(write);
for (const folder of ['.', 'outer', 'outer/queue']) assert(synced.includes(resolve(folder)), folder);
