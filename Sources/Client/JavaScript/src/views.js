// SPDX-License-Identifier: Apache-2.0
// The two kinds of live result. See `View` in internal.d.ts.
import { jsonQuery, listPages, Page, runQuery } from './reads.js';
import { stringify } from './values.js';

/**
 * Entries of a log can share a key.
 * @param {Api.ListedRecord} record
 */
const entryOf = record => record.twin ? `${record.author}/${record.sequence}` : '';

/**
 * The records under a prefix. It is read once, and then updated from the feed.
 * @implements {View}
 */
export class ListView {
  #failover;
  #prefix;
  #callback;
  /** @type {Map<string, Map<string, Api.ListedRecord>>} */
  #records = new Map();
  /**
   * The keys that the feed has reported during a load.
   * @type {Set<string> | null}
   */
  #overtaken = null;
  #hasChanged = false;

  /**
   * @param {Failover} failover
   * @param {{namespace: string, prefix: string}} range
   * @param {(records: Api.ListedRecord[]) => void} callback
   */
  constructor(failover, { namespace, prefix }, callback) {
    this.namespaces = [namespace];
    this.#failover = failover;
    this.#prefix = prefix;
    this.#callback = callback;
  }

  /** @param {Routing} routing */
  async load(routing) {
    const overtaken = this.#overtaken = new Set();
    const options = { prefix: this.#prefix, ...routing };
    let isFromPreferred = true;
    this.#records.clear();
    for await (const page of listPages(this.#failover, this.namespaces[0], options)) {
      routing.signal?.throwIfAborted();
      isFromPreferred &&= page.server === routing.preferred;
      for (const record of page.records) {
        const isSecondEntry = record.twin && this.#records.has(record.key);
        if (!overtaken.has(record.key) || isSecondEntry) this.#insert(record);
      }
    }
    this.#overtaken = null;
    this.#hasChanged = true;
    return isFromPreferred;
  }

  /** @param {Api.ListedRecord} record */
  apply(record) {
    if (!record.key.startsWith(this.#prefix)) return true;
    this.#overtaken?.add(record.key);
    if (record.deleted) this.#records.delete(record.key);
    else this.#insert(record);
    this.#hasChanged = true;
    return true;
  }

  publish() {
    if (this.#overtaken || !this.#hasChanged) return;
    this.#hasChanged = false;
    const sorted = [...this.#records].sort(([one], [other]) => one < other ? -1 : 1);
    this.#callback(sorted.flatMap(([, entries]) => [...entries.values()]));
  }

  /** @param {Api.ListedRecord} record */
  #insert(record) {
    const entries = this.#records.get(record.key) ?? new Map();
    this.#records.set(record.key, entries.set(entryOf(record), record));
  }
}

/**
 * The first page of a query. The server evaluates it again after each change to its namespaces.
 * @implements {View}
 */
export class QueryView {
  #failover;
  #query;
  #callback;
  /** @type {Api.Page | null} */
  #unpublished = null;
  #published = '';

  /**
   * @param {Failover} failover
   * @param {{namespace: string, query: Api.Query}} request
   * @param {(page: Api.Page) => void} callback
   */
  constructor(failover, { namespace, query }, callback) {
    this.namespaces = query.join ? [namespace, query.join.namespace] : [namespace];
    this.#failover = failover;
    this.#query = jsonQuery(namespace, query);
    this.#callback = callback;
  }

  /** @param {Routing} routing */
  async load(routing) {
    const response = await runQuery(call => this.#failover.round(call), this.#query, routing);
    routing.signal?.throwIfAborted();
    this.#unpublished = new Page(this.#failover, this.#query, response);
    return response.server === routing.preferred;
  }

  apply() { return false; }

  publish(isForced = false) {
    const page = this.#unpublished;
    if (!page) return;
    this.#unpublished = null;
    const { records, total, facets, stale, missing } = page;
    const content = stringify([records, total, facets, stale?.total, missing, Boolean(page.page)]);
    if (content === this.#published && !isForced) return;
    this.#published = content;
    this.#callback(page);
  }
}
