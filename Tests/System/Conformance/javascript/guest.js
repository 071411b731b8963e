// SPDX-License-Identifier: Apache-2.0
// Follows a guest's orders in both ways, and prints the keys once a new order has arrived.
import process from 'node:process';
import { Site } from '../../../../Sources/Client/JavaScript/node/index.js';

const [server, token, prefix] = process.argv.slice(2);
const site = new Site({ servers: [server], token });
const query = { selector: { _key: { $beginsWith: prefix } }, sort: ['cents'] };
const followers = {
  list: (show, onerror) => site.live('items', show, { prefix, onerror }),
  query: (show, onerror) => site.liveQuery('items', query, page => show(page.records), { onerror }),
};

for (const [name, follow] of Object.entries(followers)) {
  let order;
  const keys = await new Promise((resolve, reject) => follow(records => {
    order ??= site.put('items', prefix + name, { cents: 1 }).catch(reject);
    if (records.some(one => one.key === prefix + name)) resolve(records.map(one => one.key));
  }, reject));
  process.stdout.write(`${keys}\n`);
}
site.close();
