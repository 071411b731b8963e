// SPDX-License-Identifier: Apache-2.0
// The two kinds of live result. See `View` in internal.d.ts.
import { Refused } from './errors.js';
import { feedCall, readEvents } from './feed.js';
import { namespacePath } from './paths.js';
import { joinPages, jsonQuery, listPages, Page, runQuery } from './reads.js';
import { notify } from './tasks.js';
import { decodeRecord, parseExactly, stringify } from './values.js';
import { hasCode, isTransient } from './verdicts.js';

/**
 * Entries of a log can share a key.
 * @param {Api.ListedRecord} record
 */
const entryOf = record => `${record.author}/${record.sequence}`;

/**
 * The records under a prefix. It is listed once, and then updated from the feed of that prefix.
 * @implements {View}
 */
export class ListView {
  #failover;
  #range;
  #callback;
  /** @type {Map<string, Map<string, Api.ListedRecord>>} */
  #records = new Map();
  /** @type {string | undefined} */
  #cursor;
  #hasChanged = false;

  /**
   * @param {Failover} failover
   * @param {{namespace: string, prefix: string}} range
   * @param {(records: Api.ListedRecord[]) => void} callback
   */
  constructor(failover, range, callback) {
    this.#failover = failover;
    this.#range = range;
    this.#callback = callback;
  }

  get stream() { return this.#cursor ? { path: this.#feed(true).path } : null; }

  /** @param {Routing} routing */
  async read(routing) {
    if (this.#cursor) {
      try {
        const reply = await this.#failover.round({ ...this.#feed(false), ...routing });
        for await (const event of readEvents(reply)) this.#receive(event);
        if (this.#cursor) return;
      } catch (error) {
        // A new list replaces a lost cursor, and gives the reason for any other refusal.
        if (isTransient(error) && !hasCode(error, 'too_many_feeds')) throw error;
      }
    }
    const { namespace, prefix } = this.#range;
    // A list would call such a name unknown, as though it could still be created.
    if (!/^[a-z0-9_][a-z0-9_-]{0,62}$/.test(namespace)) {
      const detail = `'${namespace}' is not a valid namespace name`;
      throw new Refused({ code: 'bad_namespace', detail }, 400);
    }
    this.#cursor = undefined;
    const records = await joinPages(listPages(this.#failover, namespace, { prefix, ...routing }));
    this.#records.clear();
    for (const record of records) this.#receive(record);
    this.#cursor = records.cursor;
    this.#hasChanged = true;
  }

  /** @param {StreamEvent} event */
  apply({ event, data }) {
    if (event === 'change') this.#receive(decodeRecord(JSON.parse(data)));
    if (event === 'checkpoint') {
      this.#receive(JSON.parse(data));
      notify(() => this.publish());
    }
    return true;
  }

  publish(isForced = false) {
    if (!this.#hasChanged && !isForced) return;
    this.#hasChanged = false;
    const sorted = [...this.#records].sort(([one], [other]) => one < other ? -1 : 1);
    this.#callback(sorted.flatMap(([, entries]) => [...entries.values()]));
  }

  /** @param {boolean} follow */
  #feed(follow) {
    const { namespace, prefix } = this.#range;
    // Without a site, a central server would report the records of all sites.
    const { site } = this.#failover.directory;
    return feedCall([namespace], { prefix: prefix || null, site, since: this.#cursor, follow });
  }

  /** @param {Api.FeedEvent} event */
  #receive(event) {
    if ('checkpoint' in event) {
      if (this.#cursor) this.#cursor = event.checkpoint;
      return;
    }
    const entries = event.twin && this.#records.get(event.key) || new Map();
    if (event.deleted) this.#records.delete(event.key);
    else this.#records.set(event.key, entries.set(entryOf(event), event));
    // The event corrects one of the key's entries, and only a new list shows which.
    if (event.twin && entries.size > (event.siblings ?? 0) + 1) this.#cursor = undefined;
    this.#hasChanged = true;
  }
}

/** @param {{site?: string, key: string}} row */
const rowID = ({ site, key }) => `${site} ${key}`;

/**
 * The first page of a query. The server evaluates it once for all clients, and sends edits.
 * @implements {View}
 */
export class QueryView {
  #failover;
  #query;
  #request;
  #callback;
  /** @type {{server: string, result: any}} */
  #response = { server: '', result: null };
  /**
   * The server's name for the result, unless that came from a poll.
   * @type {string | undefined}
   */
  #tag;
  /** @type {{place?: number, record: any}[]} */
  #edits = [];
  /** Events lack the `stale` and `missing` of other sites, and cannot tell twins apart. */
  #needsReads;
  #published = '';

  /**
   * @param {Failover} failover
   * @param {{namespace: string, query: Api.Query}} request
   * @param {(page: Api.Page) => void} callback
   */
  constructor(failover, { namespace, query }, callback) {
    this.#failover = failover;
    this.#query = jsonQuery(namespace, query);
    this.#request = streamOfQuery(namespace, query);
    this.#needsReads = Boolean(query.site);
    this.#callback = callback;
  }

  get stream() { return this.#request && { ...this.#request, last_event_id: this.#tag }; }

  /** @param {Routing} routing */
  async read(routing) {
    this.#tag = undefined;
    this.#response = await runQuery(call => this.#failover.round(call), this.#query, routing);
  }

  /** @param {StreamEvent} event */
  apply({ event, id, data, server }) {
    const members = parseExactly(data);
    if (event === 'open') this.#edits = [];
    if (['enter', 'change', 'leave'].includes(event)) this.#edits.push(members);
    if (members.warning || members.record?.twin) this.#needsReads = true;
    if (event !== 'answer' && event !== 'told') return true;
    const edits = this.#edits.splice(0);
    if (this.#needsReads) return false;
    const result = event === 'answer' ? members : editedResult(this.#response.result, edits);
    this.#response = { server, result };
    this.#tag = id;
    notify(() => this.publish());
    return true;
  }

  publish(isForced = false) {
    /** @type {Api.Page} */
    const page = new Page(this.#failover, this.#query, this.#response);
    const { records, total, facets, stale, missing } = page;
    const content = stringify([records, total, facets, stale?.total, missing, Boolean(page.page)]);
    if (content === this.#published && !isForced) return;
    this.#published = content;
    this.#callback(page);
  }
}

/**
 * Returns null for a scan, which no server follows, and for a request that cannot be sent. Reading
 * the latter reports the mistake, whereas its stream would fail the whole connection.
 * @param {string} namespace
 * @param {Api.Query} query
 */
function streamOfQuery(namespace, query) {
  try {
    const path = namespacePath('query', namespace);
    return query.scan ? null : { path, query: parseExactly(stringify(query)) };
  } catch {
    return null;
  }
}

/** @param {{records: any[]}} result @param {{place?: number, record: any}[]} edits */
function editedResult(result, edits) {
  const edited = new Set(edits.map(edit => rowID(edit.record)));
  const records = result.records.filter(row => !edited.has(rowID(row)));
  // The server sends the places in ascending order.
  for (const { place, record } of edits) if (place !== undefined) records.splice(place, 0, record);
  return { ...result, records };
}
