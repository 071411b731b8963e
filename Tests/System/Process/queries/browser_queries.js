// SPDX-License-Identifier: Apache-2.0
// The page of test_browser_queries.py. It logs what each case observed, and the test judges that.
/* global console, location, fetch, EventSource, URLSearchParams */
import { Site } from '/client.js';

const { token, api } = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
const site = new Site({ token, servers: [api], patience: 30000 });
const keys = records => records.map(record => record.key);
const codeOf = promise => promise.then(() => 'accepted', error => error.code ?? error.name);

const cases = {
  async lists() {
    const live = await new Promise(done => { const list = site.live('menu', records => { list.stop(); done(records); }); });
    return [await site.list('menu'), await site.list('menu', { prefix: 'Hot drinks/00' }), live].map(records => records.length);
  },
  async selector() {
    const first = await site.query('menu', { selector: { cents: { $lt: 5 } }, sort: [{ cents: 'desc' }], limit: 2, total: true });
    const all = await Array.fromAsync(first);
    return [first.total, keys(first.records), keys((await first.next()).records), all.map(record => record.value.cents)];
  },
  async filters() {
    const range = await site.find('menu', { cents: ['gte.7', 'lt.10'], order: 'cents', limit: 2 });
    return [keys(await Array.fromAsync(range)), keys((await site.find('menu', { name: 'eq.Tea & milk + 3' })).records)];
  },
  async sql() {
    const { columns, rows } = await site.sql('SELECT sum(cents) AS total FROM menu WHERE cents < ?', [5]);
    return [columns, rows, (await site.statement('named', { name: 'Tea & milk + 3' })).rows];
  },
  async refusals() {
    const large = 'SELECT one.cents FROM menu one, menu other LIMIT 20000';
    const [unindexed, cut] = [await codeOf(site.find('menu', { colour: 'eq.red' })), await codeOf(site.sql(large, [], { seconds: 30 }))];
    return [unindexed, cut, (await site.sql(large, [], { seconds: 30, partial: true })).cut];
  },
  async integers() {
    await site.put('parcels', 'p', { kind: 'box', id: 340123450000000017n });
    return String((await site.query('parcels', { selector: { kind: 'box' } })).records[0].value.id);
  },
  async session() {
    const credentials = 'include';
    await fetch(`${api}/v1/session`, { method: 'POST', credentials, headers: { Authorization: `Bearer ${token}` } });
    const body = JSON.stringify({ namespace: 'parcels', writes: [{ op: 'put', key: 'q', value: 1 }] });
    const batch = await fetch(`${api}/v1/batch`, { method: 'POST', credentials, body, headers: { Prefer: 'return=minimal' } });
    const events = new EventSource(`${api}/v1/changes?namespace=parcels`, { withCredentials: true });
    const event = await new Promise(done => ['change', 'error'].forEach(type => events.addEventListener(type, done)));
    events.close();
    return [batch.status, batch.headers.get('Preference-Applied'), event.type];
  },
  async throttled() {
    const slow = new Site({ token, name: 'slow', patience: 30000 });
    const results = await Promise.all([1, 2, 3, 4, 5, 6].flatMap(n => [slow.put('parcels', `slow/${n}`, n), slow.get('menu', 'none')]));
    return [results.filter(result => result?.ack).length, (await slow.list('parcels', { prefix: 'slow/' })).length];
  },
};

const results = {};
for (const [name, run] of Object.entries(cases)) results[name] = await run().catch(String);
console.log(`RESULT ${JSON.stringify(results)} END`);
