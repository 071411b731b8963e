// SPDX-License-Identifier: Apache-2.0
// The page of test_browser_client.py. It logs what each case observed, and the test judges that.
/* global console, location, setTimeout, fetch */
import { Site } from '/client.js';

const open = name => new Site({ token: location.hash.slice(1), name, patience: 5000 });
const sleep = milliseconds => new Promise(done => setTimeout(done, milliseconds));
const codeOf = promise => promise.then(() => 'accepted', error => error.code ?? error.name);
const report = (name, value) => console.log(`RESULT ${JSON.stringify({ [name]: value })} END`);

const cases = {
  async forbidden(site) {
    const refused = await codeOf(site.put('menu', 'soup', 1));
    return [refused, (await site.put('carts', 'after-forbidden', 1)).ack];
  },
  async oversized(site) {
    const refused = await codeOf(site.put('carts', 'huge', 'x'.repeat(20e6)));
    return [refused, (await site.put('carts', 'after-huge', 1)).ack];
  },
  async ack(site) {
    return (await site.put('carts', 'ack', 1, { ack: 'site:2', wait: '20s' })).ack;
  },
  async dots(site) {
    return [await codeOf(site.put('menu', '../carts/x', 1)), await codeOf(site.get('..', 'status'))];
  },
  async binary(site) {
    await site.put('carts', 'binary', new Uint8Array([9, 0, 255, 128]).subarray(1));
    const [listed] = await site.list('carts', { prefix: 'binary' });
    return [[...(await site.get('carts', 'binary')).value], [...listed.bytes]];
  },
  async lists(site) {
    await site.put('carts', 'table 1', 1);
    return [(await site.list('carts', { prefix: 'table ' })).length, await codeOf(site.list('nosuch'))];
  },
  async deferred(site) {
    const put = (namespace, value) => ({ op: 'put', namespace, key: 'ordered', value });
    site.batch([put('later', 1), put('carts', 'first')]);
    site.put('carts', 'ordered', 'second');
    report('overtaken', [(await site.put('carts', 'after-deferred', 1)).ack, await site.get('carts', 'ordered')]);
    while (await site.waiting()) await sleep(100);
    return (await site.get('carts', 'ordered')).value;
  },
  async failover(site) {
    await site.put('carts', 'before', 1);
    report('servers', site.servers.length);
    while (await fetch('/livez').catch(() => null)) await sleep(100);
    return (await site.put('carts', 'after', 1)).ack ?? 'queued';
  },
};

for (const [name, run] of Object.entries(cases)) report(name, await run(open(name)).catch(String));
