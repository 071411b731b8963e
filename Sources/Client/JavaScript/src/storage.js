// SPDX-License-Identifier: Apache-2.0
// Chooses the tables that hold a queue.
/* global location */
import { MemoryFallback } from './fallback.js';
import { indexedOriginQueue, indexedQueue, indexedQueueNames } from './indexeddb.js';

/**
 * @param {Api.SiteOptions} options
 * @param {(message: string) => void} warn
 * @returns {QueueTables | null}
 */
export function queueStorage({ queue = Boolean(globalThis.location), name, queueLimit }, warn) {
  if (queue === true && globalThis.location) {
    return name === undefined ? originQueue(warn) : withFallback(indexedQueue(name), warn);
  }
  if (name !== undefined) warn("'name' has no effect without a queue in IndexedDB");
  if (!queue && queueLimit !== undefined) warn("'queueLimit' has no effect without a queue");
  if (!queue) return null;
  if (queue !== true && queue.waiting) return queue;
  throw new TypeError("'queue' must be false, fileQueue(folder) in Node, or true in a browser");
}

/** @param {IndexedQueue} queue @param {(message: string) => void} warn */
const withFallback = ({ waiting, refused }, warn) =>
  ({ waiting: new MemoryFallback(waiting, warn), refused: new MemoryFallback(refused, warn) });

/**
 * Releases up to 0.3.0 named the default queue after the start of the page's path. Their rows are
 * sent from where they are, since a crash or an open page of such a release could upset a move.
 * @param {(message: string) => void} warn
 */
function originQueue(warn) {
  const path = location.pathname.split('/').slice(0, 3).join('/');
  // One published application must not receive the results and refusals of another.
  const scope = path.startsWith('/content/') ? path : '';
  /** @param {'waiting' | 'refused'} kind */
  const chain = kind => new ChainedTable(
    new MemoryFallback(indexedOriginQueue(scope)[kind], warn),
    async () => (await formerTables(path, kind)).map(table => new MemoryFallback(table, warn)));
  return { waiting: chain('waiting'), refused: chain('refused'), isOfOrigin: true };
}

/**
 * Each published channel is an application, and all other paths are the routes of one. The rows
 * have no time, so the table of this page's path counts as the latest.
 * @param {string} path
 * @param {'waiting' | 'refused'} kind
 */
async function formerTables(path, kind) {
  const isRoute = (/** @type {string} */ name) => /^\/(?!content\/)\S*$/.test(name);
  const names = await indexedQueueNames() ?? ['/', path];
  const tables = [];
  for (const name of names.filter(one => one !== path && isRoute(one) && isRoute(path)).sort()) {
    const table = indexedQueue(name)[kind];
    // Each table slows every pass, so only those stay that may have rows.
    if (await table.keys().then(keys => keys.length > 0, () => true)) tables.push(table);
  }
  return names.includes(path) ? [...tables, indexedQueue(path)[kind]] : tables;
}

/**
 * Puts the rows of former tables before those of the current one, which takes all new rows.
 * @implements {RowTable}
 */
class ChainedTable {
  #findFormer;
  /** The current table comes first, so that its index never changes. */
  #tables;
  /** @type {Promise<unknown> | null} */
  #search = null;

  /** @param {MemoryFallback} current @param {() => Promise<MemoryFallback[]>} findFormer */
  constructor(current, findFormer) {
    this.#tables = [current];
    this.#findFormer = findFormer;
  }

  get isFailing() { return !this.#search || this.#tables.some(table => table.isFailing); }

  async keys() {
    this.#search ??= this.#findFormer()
      .then(former => this.#tables.push(...former), () => { this.#search = null; });
    await this.#search;
    const [current, ...former] = await Promise.all(this.#tables.map(async (table, index) =>
      (await table.keys()).map(key => JSON.stringify([index, key]))));
    return [...former, current].flat();
  }

  /** @param {object} row */
  async add(row) { return JSON.stringify([0, await this.#tables[0].add(row)]); }

  /** @param {Api.TableKey} key */
  get(key) { return this.#at(key, (table, inner) => table.get(inner)); }

  /** @param {Api.TableKey} key @param {Api.RowChange} change */
  update(key, change) { return this.#at(key, (table, inner) => table.update(inner, change)); }

  /** @param {Api.TableKey} key */
  delete(key) { return this.#at(key, (table, inner) => table.delete(inner)); }

  /** @param {Api.TableKey} key */
  isVolatile(key) { return this.#at(key, (table, inner) => table.isVolatile(inner)); }

  /**
   * @template T
   * @param {Api.TableKey} key
   * @param {(table: MemoryFallback, key: Api.TableKey) => T} operation
   */
  #at(key, operation) {
    const [index, inner] = JSON.parse(String(key));
    return operation(this.#tables[index], inner);
  }
}
