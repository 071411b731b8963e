// SPDX-License-Identifier: Apache-2.0
// Starts each request at a server of an earlier release. With 'alone', its neighbour is down.
/* global Blob, process, Response */
import assert from 'node:assert/strict';
import { Site } from 'holdfast-client';

const [server, token, alone] = process.argv.slice(2);
const open = () => new Site({ servers: [server], token, patience: 20_000 });

if (alone) {
  await assert.rejects(open().getFile('photos', 'a'), { code: 'not_implemented' });
} else {
  // The upgraded server refuses the first attempts.
  const refusals = [['busy', 503], ['disk_full', 507]];
  const { fetch } = globalThis;
  globalThis.fetch = async (url, options) => {
    if (url.startsWith(server) || options?.method !== 'PUT') return fetch(url, options);
    const [code, status] = refusals.shift();
    if (refusals.length === 0) globalThis.fetch = fetch;
    return new Response(JSON.stringify({ code }), { status });
  };
  await open().putFile('photos', 'a', new Blob(['coat']));
  assert.equal(await (await (await open().getFile('photos', 'a')).blob()).text(), 'coat');
  assert.equal(await open().getFile('photos', 'missing'), null);
  await open().put('carts', 'hold', 1, { ttl: '1h' });
  const receipt = { op: 'put', namespace: 'orders', key: 'a', value: 1, series: 'till' };
  assert.equal((await open().batch([receipt])).numbers[0].number, 1);
}
