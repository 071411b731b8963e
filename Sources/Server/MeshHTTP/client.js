// SPDX-License-Identifier: Apache-2.0
//
// Records of a site's servers, for pages. A module without dependencies, served by each server:
//
//   import { Site } from '/client.js';
//   const site = new Site({ token });
//
//   await site.put('orders', '2026/17', { soup: 2 }, { ack: 'site:2' });
//   (await site.get('menu', 'soup/1'))?.value.cents;
//   await site.increment('stock', 'shirt', -1);
//   for await (const { key, value } of await site.query('menu', { selector: { cents: { $lt: 500 } } })) show(key, value);
//   const menu = site.live('menu', records => show(records));   // now, and after each change; menu.stop()
//
// A request goes to the server that answered last, and to the others of the site where that one does not. A write lies in
// IndexedDB before the first try, and has one name for all tries, so it counts once. It goes once a server takes it, also
// after the page was closed. `put` and the others wait a little, and then say { kept: true }. What a server refuses is thrown.
// Where nobody waits any more it is told to `site.onrefused`, and stays in `site.refused()` until `again` or `forget`.

export const version = '1';

const sleep = milliseconds => new Promise(done => setTimeout(done, milliseconds));

/** What a server refused; `code` is one of the reference's. */
export class Refused extends Error {
  constructor(problem, status) {
    super(problem.detail ?? `HTTP ${status}`);
    Object.assign(this, { name: 'Refused', code: problem.code ?? null, status });
  }
}

/** No server answered in time. */
export class Unreachable extends Error {
  constructor() { super('no server of the site answers'); this.name = 'Unreachable'; }
}

/** What another server may take, or this one later: it has not heard of a token or a namespace yet, or is busy. */
const passing = ['unauthorised', 'unknown_namespace', 'revoked', 'too_slow', 'not_granted'];
const isFinal = error => error instanceof Refused && error.code && error.status < 500 && error.status !== 429 && !passing.includes(error.code);

/** Whether an error concerns one write only, so that other writes may still be accepted. */
const isOfWrite = error => error instanceof Refused && error.status <= 500 && ![401, 408, 429].includes(error.status) && error.code !== 'revoked';

/** No server accepts a longer body, and over a slow link the attempt would look like an outage. */
const bodyBytesMax = 4 * 960 * 1024;

/** How often one request is sent to a server that responds 429, before the next server is tried. */
const throttledAttemptsMax = 10;

/** One page of a query's result: `records`, and `total` and `facets` if requested. Iterating it also reads the later pages. */
class Page {
  #fetchPage;

  constructor(result, fetchPage) {
    Object.assign(this, result, { records: result.records.map(readMatch) });
    this.#fetchPage = fetchPage;
  }

  /** The next page, or null after the last. */
  async next() { return this.page ? this.#fetchPage(this.page) : null; }

  async *[Symbol.asyncIterator]() {
    for (let page = this; page; page = await page.next()) yield* page.records;
  }
}

export class Site {
  #first;
  #told = [];
  #last = null;
  #looked = 0;
  #looking = null;
  #retry = null;
  #place = null;
  #token;
  #patience;
  #outbox;
  /** Who waits for an answer to a write, by its name. */
  #waiters = new Map();
  #sending = false;
  #wanted = false;
  #lists = new Set();
  #feed = null;
  /** For each server that responded 429, a promise that resolves when its Retry-After has passed. */
  #pauses = new Map();

  /**
   * @param token     what an app was given; on the server's own host none is needed
   * @param servers   where to begin, as http://10.1.2.3:7373; the server that the page is from
   * @param patience  milliseconds after which a server that does not answer is left for the next
   * @param name      of the outbox: pages with another token need another; that of a published channel is its own
   */
  constructor({ token = null, servers = [location.origin], patience = 2000, name = location.pathname.split('/').slice(0, 3).join('/') } = {}) {
    this.#first = servers;
    this.#token = token;
    this.#patience = patience;
    this.#outbox = new Outbox(`holdfast ${name}`);
    /** Hears of a write that waited and that was refused: ({ method, path, body }, Refused). It stays in `refused()`. */
    this.onrefused = (write, error) => console.error('refused', write, error);
    /** Hears why writes wait, once for each reason. */
    this.ontrouble = error => console.warn('waiting:', error.message);
    this.#look();
    this.#send();
  }

  /** The servers that are known, the one that answered last first. */
  get servers() { return [...new Set([this.#last, ...this.#first, ...this.#told].filter(Boolean))]; }

  // Reading

  /** A key's value with its state, or null. `bytes` is exact; `value` is the same Uint8Array unless the bytes are UTF-8. */
  async get(namespace, key) {
    const answer = await this.#ask('GET', path(namespace, key), { mayBeMissing: true });
    if (answer.status === 404) return null;
    return {
      value: decode(answer.bytes, answer.headers.get('Content-Type')), bytes: answer.bytes, etag: answer.headers.get('ETag'),
      siblings: Number(answer.headers.get('Mesh-Siblings')),
    };
  }

  /** All records under a prefix, in the order of their keys. */
  async list(namespace, { prefix = '', servers = this.servers } = {}) {
    const records = [];
    for (let after = null; ;) {
      const query = search({ prefix, limit: 1000, after });
      const answer = await this.#ask('GET', collection(namespace) + query, { servers });
      const page = JSON.parse(answer.text);
      records.push(...page.records.map(read));
      if (!page.next) return records;
      // All pages are of one server: another may lack what comes next.
      [after, servers] = [page.next, [answer.server]];
    }
  }

  /** Calls back with all records under a prefix: at once, and after each change. All lists of a page share one connection. */
  live(namespace, callback, { prefix = '' } = {}) {
    const list = { namespace, prefix, callback, records: null };
    this.#lists.add(list);
    this.#follow();
    return { stop: () => { this.#lists.delete(list); if (!this.#lists.size) this.#feed?.abort(); } };
  }

  /** Begins anew with the lists that there are now. */
  async #follow() {
    this.#feed?.abort();
    const feed = this.#feed = new AbortController();
    // Lists that begin together are followed together.
    await sleep(0);
    for (let cursor = null; !feed.signal.aborted; await sleep(200)) {
      try {
        cursor = await this.#hear(feed.signal, cursor, next => { cursor = next; });
      } catch (error) {
        // The next server lacks something that this page was told: it begins anew.
        if (error.code === 'cursor_gone') cursor = null;
        else if (!feed.signal.aborted) this.#complain(error);
      }
    }
  }

  /**
   * Follows one server until it ends. What it tells counts with the checkpoint that comes after it: then another server
   * can go on from there, and what is lost with this one is not shown for ever.
   */
  async #hear(signal, cursor, passed) {
    const lists = [...this.#lists];
    const namespaces = [...new Set(lists.map(list => list.namespace))].join(',');
    await this.#look();
    const query = new URLSearchParams({ namespace: namespaces, since: cursor ?? 'now', ...(this.#place && { site: this.#place }) });
    const answer = await this.#ask('GET', `/v1/changes?${query}`, { accept: 'application/x-ndjson', signal });
    const changed = new Set();
    let news = [];
    for await (const line of lines(answer.body, 20000)) {
      if (!line.checkpoint) { news.push(read(line)); continue; }
      if (cursor === null) {
        // Changes are told from here on, so whatever is read now leaves none out.
        for (const list of lists) {
          const records = await this.list(list.namespace, { prefix: list.prefix, servers: [answer.server] });
          list.records = new Map(records.map(record => [name(record), record]));
          changed.add(list);
        }
        cursor = undefined;
      } else {
        // A list may have shown what came after the checkpoint before it, and this one has that too.
        cursor = line.checkpoint;
        passed(cursor);
      }
      for (const record of news) {
        for (const list of lists) {
          if (record.scope.split('@')[0] !== list.namespace || !record.key.startsWith(list.prefix)) continue;
          apply(list.records, record);
          changed.add(list);
        }
      }
      news = [];
      for (const list of changed) call(list.callback, [...list.records.values()].sort(byKey));
      changed.clear();
    }
    return cursor ?? null;
  }

  // Queries

  /** Runs a JSON query: { selector, text, sort, fields, limit, page, facets, total, site, join }. Returns a Page. */
  query(namespace, query = {}) {
    return this.#page((page = query.page) => ['POST', `/v1/query/${segment(namespace, 'bad_namespace')}`, stringify({ ...query, page })]);
  }

  /** Runs URL filters, such as { cents: ['gte.100', 'lt.500'], order: 'cents.desc' }. Returns a Page. */
  find(namespace, filters = {}) {
    // Without any query parameter, the URL would be that of a plain list.
    const total = filters.total ?? false;
    return this.#page((page = filters.page) => ['GET', collection(namespace) + search({ ...filters, total, page })]);
  }

  /** Runs a SELECT and returns { columns, rows }. A result that exceeds the limit is refused unless `partial` is set. */
  async sql(sql, params = [], { seconds, partial = false, partition } = {}) {
    const body = stringify({ sql, params, seconds });
    return table(await this.#ask('POST', '/v1/sql', { type: 'application/json', body, delay: (seconds ?? 0) * 1000, partition }), partial);
  }

  /** Runs a named statement with values for its parameters. The result is that of `sql`. */
  async statement(name, values = {}, { partial = false, partition } = {}) {
    return table(await this.#ask('GET', `/v1/statements/${segment(name, 'bad_path')}${search(values)}`, { partition }), partial);
  }

  /** @param request  makes [method, path, body] from a page token, which only the server that issued it must understand */
  async #page(request, token, servers = this.servers) {
    const [method, where, body] = request(token);
    const answer = await this.#ask(method, where, { type: 'application/json', body, servers });
    return new Page(parseExactly(answer.text), next => this.#page(request, next, [answer.server]));
  }

  // Writing

  async put(namespace, key, value, options) { return this.#write('PUT', path(namespace, key), value, options); }
  async delete(namespace, key, options) { return this.#write('DELETE', path(namespace, key), undefined, options); }
  /** Adds to a counter. With { floor: 0 } it is refused where it would take more than is left. */
  async increment(namespace, key, by, { floor, ...options } = {}) {
    return this.#write('POST', `${path(namespace, key)}/increment`, { by, floor }, options);
  }
  async patch(namespace, key, fields, options) {
    return this.#write('PATCH', path(namespace, key), fields, { type: 'application/merge-patch+json', ...options });
  }
  /** Several writes of the site, all or none: [{ op, namespace, key, value }, …]. */
  batch(writes, options) { return this.#write('POST', '/v1/batch', { writes }, options); }

  /** How many writes wait for a server. */
  async waiting() { return (await this.#outbox.all()).length; }

  /** Writes that were refused after the page was told that they are kept: [{ method, path, body, code, detail }, …]. */
  refused() { return this.#outbox.refused(); }
  /** Sends one of them once more, say after a schema or a token was mended. */
  async again(write) { await this.#outbox.again(write); this.#send(); }
  /** Drops one of them for ever. */
  forget(write) { return this.#outbox.forget(write); }

  /**
   * @param value  sent unchanged if it is a Blob, an ArrayBuffer or a typed array, and as JSON otherwise
   * @param match  the ETag that the value was read with: the write is refused if the key has another
   * @param ack    'local', 'site:K' or 'central'; the result's `ack` is the level that was reached
   * @param wait   how long the server waits for that level, such as '2s'
   */
  async #write(method, where, value, { type = null, match = null, ack = null, wait = null } = {}) {
    const isBinary = value instanceof Blob || value instanceof ArrayBuffer || ArrayBuffer.isView(value);
    const body = isBinary ? new Blob([value]) : value === undefined ? null : stringify(value);
    type ??= isBinary ? value.type || 'application/octet-stream' : 'application/json';
    // A request that cannot be sent must fail here, because in the queue it would look like an outage.
    new Headers({ 'Content-Type': type, 'If-Match': match });
    if (new Blob([body]).size > bodyBytesMax) throw new Refused({ code: 'too_large', detail: 'the request is too large' }, 413);
    const delay = ack || wait ? milliseconds(wait ?? '500ms') : 0;
    const write = { name: random(), method, path: where + search({ ack, wait }), type, match, body, delay };
    await this.#outbox.add(write);
    const answered = new Promise((done, failed) => this.#waiters.set(write.name, { write, done, failed }));
    this.#send();
    // Whoever waits longer than a customer does is told that it is kept.
    const kept = sleep(this.#patience * 2 + delay).then(() => {
      this.#waiters.delete(write.name);
      return { kept: true };
    });
    return Promise.race([answered, kept]);
  }

  /** Sends what waits, one after the other in the order in which it was written. */
  async #send() {
    this.#wanted = true;
    if (this.#sending) return;
    this.#sending = true;
    while (this.#wanted) {
      this.#wanted = false;
      if (!await this.#drain()) {
        clearTimeout(this.#retry);
        this.#retry = setTimeout(() => this.#send(), 500);
      }
      // Another page of this browser has sent these: the server answers once more as it did.
      for (const { write } of [...this.#waiters.values()]) {
        if (!(await this.#outbox.all()).some(one => one.name === write.name)) await this.#try(write);
      }
    }
    this.#sending = false;
  }

  /**
   * Goes through the queue once, and returns whether every write was settled. A write that is refused for now stays
   * queued, and only later writes to the same records wait behind it.
   */
  async #drain() {
    const [heldRecords, heldNamespaces] = [new Set(), new Set()];
    let isSettled = true;
    for (const write of await this.#outbox.all()) {
      const { namespaces, records } = targets(write);
      if (!heldNamespaces.has(namespaces) && !records.some(record => heldRecords.has(record))) {
        // Another page may have sent it since the queue was read, and later writes after it.
        if (!await this.#outbox.has(write)) continue;
        const error = await this.#try(write);
        if (!error) continue;
        if (!isOfWrite(error)) return false;
        if (passing.includes(error.code)) heldNamespaces.add(namespaces);
      }
      for (const record of records) heldRecords.add(record);
      isSettled = false;
    }
    return isSettled;
  }

  /** Sends a write. Returns the error if it stays queued, and null once it is accepted or finally refused. */
  async #try(write) {
    const waiter = () => {
      const one = this.#waiters.get(write.name);
      this.#waiters.delete(write.name);
      return one;
    };
    try {
      const answer = await this.#ask(write.method, write.path, write);
      if (write.isAgain) await this.#outbox.forget(write);
      waiter()?.done(answer.text ? JSON.parse(answer.text) : {});
      await this.#outbox.remove(write);
      return null;
    } catch (error) {
      if (!isFinal(error) && !(error.code === 'not_granted' && error.isUnanimous)) {
        this.#complain(error);
        return error;
      }
      const one = waiter();
      if (one) {
        // Another page may have sent it too, and kept it.
        await this.#outbox.forget(write);
        await this.#outbox.remove(write);
        one.failed(error);
        return null;
      }
      // Somebody was told that it is kept, so it is not for us to drop it.
      await this.#outbox.refuse(write, error);
      call(this.onrefused, write, error);
      return null;
    }
  }

  #complained = null;
  #complain(error) {
    const why = error.code ?? error.name;
    if (this.#complained !== why) call(this.ontrouble, error);
    this.#complained = why;
  }

  // Servers

  /** Asks one server after the other until one answers. Only a server that responds 429 is asked again. */
  async #ask(method, where, { accept = 'application/json', type, body = null, name = null, match = null, partition = null, delay = 0, mayBeMissing = false, signal = null, servers = this.servers } = {}) {
    const headers = { Accept: accept };
    if (this.#token) headers.Authorization = `Bearer ${this.#token}`;
    if (body !== null) headers['Content-Type'] = type;
    if (name) headers['Idempotency-Key'] = name;
    if (match) headers['If-Match'] = match;
    if (partition) headers['Mesh-Partition'] = partition;
    const isStream = accept !== 'application/json';
    let failure = new Unreachable();
    const codes = [];
    const queue = servers.map(server => [server, 1]);
    while (queue.length) {
      const [server, attempt] = queue.shift();
      await this.#pauses.get(server);
      signal?.throwIfAborted();
      const ends = new AbortController();
      const end = () => ends.abort();
      const timer = setTimeout(end, this.#patience + delay);
      signal?.addEventListener('abort', end);
      let isOpen = false;
      try {
        const answer = await fetch(server + where, { method, headers, body, signal: ends.signal, cache: 'no-store' });
        const isThere = answer.ok || (answer.status === 404 && mayBeMissing);
        isOpen = isThere && isStream;
        // A server that stops in the middle is one that does not answer.
        const bytes = isOpen ? null : new Uint8Array(await answer.arrayBuffer());
        const text = bytes && new TextDecoder().decode(bytes);
        if (isThere) {
          [this.#last, this.#complained] = [server, null];
          // The other servers can be learnt only while one still responds.
          const looking = this.#look();
          if (!this.#place && !isOpen) await looking;
          return { server, status: answer.status, headers: answer.headers, text, bytes, body: answer.body };
        }
        if (answer.status === 429) {
          const seconds = Math.min(Number(answer.headers.get('Retry-After')) || 1, 60);
          this.#pauses.set(server, sleep(seconds * 1000));
          if (attempt < throttledAttemptsMax) { queue.unshift([server, attempt + 1]); continue; }
        }
        let problem = {};
        try { problem = JSON.parse(text); } catch { /* Not of ours. */ }
        if (problem?.code === 'locked') continue;
        const refusal = new Refused(problem, answer.status);
        if (isFinal(refusal)) throw refusal;
        codes.push(refusal.code);
        // A sick server must not hide what a healthy one said about the request.
        if (!isOfWrite(failure)) failure = refusal;
      } catch (error) {
        if (signal?.aborted || isFinal(error)) throw error;
      } finally {
        clearTimeout(timer);
        // An open stream ends with its signal.
        if (!isOpen) signal?.removeEventListener('abort', end);
      }
    }
    const looking = this.#look();
    if (!this.#place && codes.length) await looking;
    failure.isUnanimous = codes.length >= this.servers.length && codes.every(code => code === failure.code);
    throw failure;
  }

  /** Asks now and then which servers there are; only those that were told last are asked. */
  #look() {
    if (Math.abs(Date.now() - this.#looked) >= 30000) [this.#looked, this.#looking] = [Date.now(), this.#fetchServers()];
    return this.#looking;
  }

  async #fetchServers() {
    for (const server of this.servers) {
      try {
        const answer = await fetch(`${server}/v1/servers`, { cache: 'no-store', signal: AbortSignal.timeout(this.#patience) });
        const site = await answer.json();
        this.#told = site.servers.flatMap(one => one.urls);
        this.#place = site.site;
        return;
      } catch { /* The next one may know. */ }
    }
    this.#looked = 0;
  }
}

/** A store of the browser, in a database of its own; all pages of one origin and name share it. */
class Shelf {
  #name;
  #store;
  #options;
  #database = null;

  constructor(name, store, options) { [this.#name, this.#store, this.#options] = [name, store, options]; }

  #open() {
    this.#database ??= new Promise((done, failed) => {
      const request = indexedDB.open(this.#name, 1);
      request.onupgradeneeded = () => request.result.createObjectStore(this.#store, this.#options);
      request.onsuccess = () => {
        // A browser closes it when it likes, and another page may want it in another form.
        request.result.onclose = () => { this.#database = null; };
        request.result.onversionchange = () => { request.result.close(); this.#database = null; };
        done(request.result);
      };
      request.onerror = () => failed(request.error);
      setTimeout(() => failed(new Error('the browser does not open its database')), 3000);
    });
    return this.#database;
  }

  async run(mode, body) {
    try {
      const database = await this.#open();
      return await new Promise((done, failed) => {
        const change = database.transaction(this.#store, mode, { durability: 'strict' });
        const request = body(change.objectStore(this.#store));
        change.oncomplete = () => done(request.result);
        change.onabort = () => failed(change.error);
      });
    } catch (error) {
      this.#database = null;
      throw error;
    }
  }
}

/** Writes that no server has taken, in the browser's database; in memory where that is not to be had. */
class Outbox {
  #writes;
  #memory = [];
  /** What was refused, by name: those that are kept for the page to decide, and those that only this page knows. */
  #refused;
  #known = new Map();

  constructor(name) {
    this.#writes = new Shelf(name, 'writes', { keyPath: 'number', autoIncrement: true });
    this.#refused = new Shelf(`${name} refused`, 'refused', { keyPath: 'name' });
  }

  async add(write) {
    // A full disk, or a private window: the page keeps it as long as it is open.
    try { await this.#writes.run('readwrite', store => store.add(write)); } catch { this.#memory.push(write); }
  }
  async all() {
    let kept = [];
    try { kept = await this.#writes.run('readonly', store => store.getAll()); } catch { /* What is in memory is there. */ }
    return [...kept, ...this.#memory].filter(write => !this.#known.has(write.name));
  }
  async has(write) {
    if (!write.number) return this.#memory.includes(write);
    return this.#writes.run('readonly', store => store.count(write.number)).catch(() => true);
  }
  async remove(write) {
    this.#memory = this.#memory.filter(one => one !== write);
    // What stays is sent again under its name, and counts once.
    if (write.number) await this.#writes.run('readwrite', store => store.delete(write.number)).catch(() => sleep(500));
  }

  async refused() {
    let kept = [];
    try { kept = await this.#refused.run('readonly', store => store.getAll()); } catch { /* What this page knows is there. */ }
    return [...kept, ...this.#known.values()];
  }
  async refuse({ number, ...write }, { code, message }) {
    const one = { ...write, code, detail: message };
    try {
      await this.#refused.run('readwrite', store => store.put(one));
      await this.remove({ ...write, number });
    } catch {
      // It stays among the others, and this page passes over it.
      this.#known.set(write.name, one);
    }
    this.#memory = this.#memory.filter(other => other.name !== write.name);
  }
  /** It stays refused until a server has taken it. */
  async again({ code, detail, ...write }) {
    this.#known.delete(write.name);
    await this.add({ ...write, isAgain: true });
  }
  async forget({ name }) {
    const known = this.#known.delete(name);
    if (known) for (const write of await this.all()) if (write.name === name) await this.remove(write);
    await this.#refused.run('readwrite', store => store.delete(name)).catch(() => {});
  }
}

// What a server says, as a page uses it.

/** Escapes one part of a path. A browser resolves '.' and '..' before sending, which would address another record. */
function segment(text, code) {
  if (['', '.', '..'].includes(text)) throw new Refused({ code, detail: `'${text}' cannot be part of a key or a namespace` }, 400);
  return encodeURIComponent(text);
}

const collection = namespace => `/v1/records/${segment(namespace, 'bad_namespace')}`;
const path = (namespace, key) => `${collection(namespace)}/${key.split('/').map(part => segment(part, 'bad_key')).join('/')}`;

/** A query string; an array repeats its parameter. A space is written as %20, because older servers take '+' literally. */
function search(parameters) {
  const given = Object.entries(parameters).flatMap(([name, values]) => [values ?? []].flat().map(value => [name, value]));
  return given.length ? `?${given.map(pair => pair.map(encodeURIComponent).join('=')).join('&')}` : '';
}

/** Reads '500ms' or '2s'. The server refuses any other form. */
const milliseconds = wait => (parseInt(wait, 10) || 0) * (/ms$/.test(wait) ? 1 : 1000);

/** The namespaces of a queued write, and the records whose order matters. Increments commute. */
function targets(write) {
  const [, , kind, namespace, ...key] = write.path.split('?')[0].split('/');
  const single = { namespace, key: decodeURIComponent(key.join('/')), op: write.method === 'POST' ? 'increment' : 'put' };
  const writes = kind === 'batch' ? [JSON.parse(write.body).writes].flat().filter(Boolean) : [single];
  return {
    namespaces: [...new Set(writes.map(one => one.namespace))].sort().join(),
    records: writes.filter(one => one.op !== 'increment').map(one => `${one.namespace}/${one.key}`),
  };
}

/** A name that nobody else gives; pages of a plain http address have no crypto.randomUUID. */
const random = () => [...crypto.getRandomValues(new Uint8Array(16))].map(byte => byte.toString(16).padStart(2, '0')).join('');

/** Runs what the page gave, whose faults are its own. */
function call(callback, ...what) {
  try { callback(...what); } catch (error) { setTimeout(() => { throw error; }); }
}

/** A value as it was written: JSON where its type says so, and it is. */
function parse(text, type) {
  if (!/^application\/([^;]*\+)?json\s*(;|$)/i.test(type ?? '')) return text;
  try { return JSON.parse(text); } catch { return text; }
}

function decode(bytes, type) {
  try { return parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes), type); } catch { return bytes; }
}

function read(record) {
  const isText = record.text !== undefined;
  const value = isText ? parse(record.text, record.content_type) : record.base64;
  const get = () => isText ? new TextEncoder().encode(record.text) : Uint8Array.from(atob(record.base64 ?? ''), byte => byte.charCodeAt(0));
  return Object.defineProperty({ ...record, value }, 'bytes', { get });
}

/** A record of a query's result, which has its JSON in `value`, and anything else in `text` or `base64`. */
function readMatch(record) {
  const value = 'value' in record ? record.value : record.text ?? record.base64;
  return { ...record, value, ...(record.joined && { joined: record.joined.map(readMatch) }) };
}

function table(answer, isPartialAllowed) {
  const result = parseExactly(answer.text);
  if (!result.cut || isPartialAllowed) return result;
  throw new Refused({ code: 'limit', detail: `the result was cut after ${result.rows.length} rows; read it in parts with WHERE and LIMIT` }, 413);
}

/** Parses JSON. An integer that a number would round becomes a BigInt, if the browser gives revivers the source text. */
function parseExactly(text) {
  const exact = (_, value, { source = '' } = {}) => /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value;
  return JSON.parse(text, /\d{16}/.test(text) ? exact : undefined);
}

/** Writes JSON. A BigInt keeps all its digits, or throws in a browser without JSON.rawJSON. */
const stringify = value => JSON.stringify(value, (_, one) => typeof one === 'bigint' && JSON.rawJSON ? JSON.rawJSON(String(one)) : one);

/** What tells a record from others: entries of a log may share a key. */
const name = record => record.twin ? `${record.key}\n${record.author}\n${record.sequence}` : record.key;
const byKey = (one, other) => one.key < other.key ? -1 : one.key > other.key ? 1 : 0;

function apply(records, record) {
  if (!record.deleted) return records.set(name(record), record);
  for (const [id, known] of records) if (known.key === record.key) records.delete(id);
}

/** Lines of JSON as they come; ends where nothing comes for so long: a server says now and then that it is there. */
async function* lines(body, patience) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let rest = '';;) {
      let timer;
      const late = new Promise((_, failed) => { timer = setTimeout(() => failed(new Unreachable()), patience); });
      const { value, done } = await Promise.race([reader.read(), late]).finally(() => clearTimeout(timer));
      if (done) return;
      const parts = (rest + value).split('\n');
      rest = parts.pop();
      for (const part of parts) if (part) yield JSON.parse(part);
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}
