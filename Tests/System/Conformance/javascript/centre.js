// SPDX-License-Identifier: Apache-2.0
// Uses a centre of two partitions through one of them, over TLS.
/* global process, setTimeout */
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { Site } from 'holdfast-client';

const [server, ...shops] = process.argv.slice(2);
const open = url => new Site({ servers: [url], patience: 20_000, timeout: 30_000 });
setTimeout(() => assert.fail('a live query missed a change'), 60_000).unref();

const misnamed = open(server.replace('localhost', '127.0.0.1'));
await assert.rejects(misnamed.put('items', 'a', 1, { timeout: 0 }), /Unreachable.*certificate/);

const centre = open(server);
assert.match((await centre.discover()).servers[0].urls[0], /^http:/);
assert.deepEqual(centre.servers, [server]);

const pages = new EventEmitter();
const join = { namespace: 'stock', key: '{sku}', selector: { _value: { $gt: 0 } } };
for (const site of shops) {
  await centre.put('items', site, { sku: 'shirt' }, { site });
  const show = page => pages.emit(site, ...page.records.map(record => record.key));
  centre.liveQuery('items', { site, join }, show);
  assert.deepEqual(await once(pages, site), []);
  const changed = once(pages, site);
  await centre.increment('stock', 'shirt', 1, { site });
  assert.deepEqual(await changed, [site]);
}
centre.close();
