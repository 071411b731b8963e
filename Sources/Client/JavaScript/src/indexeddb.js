// SPDX-License-Identifier: Apache-2.0
/* global clearTimeout, indexedDB, setTimeout */

const openTimeout = 3000;

/**
 * An object store in a database of its own, which all pages of an origin share.
 * @implements {RowTable}
 */
class IndexedTable {
  #name;
  #store;
  #keying;
  /** @type {Promise<IDBDatabase> | null} */
  #database = null;

  /** @param {string} name @param {string} store @param {IDBObjectStoreParameters} keying */
  constructor(name, store, keying) {
    this.#name = name;
    this.#store = store;
    this.#keying = keying;
  }

  keys() { return this.#transact('readonly', store => store.getAllKeys()); }

  /** @param {Api.TableKey} key */
  get(key) { return this.#transact('readonly', store => store.get(key)); }

  /** @param {object} row */
  add(row) { return this.#transact('readwrite', store => store.put(row)); }

  /** @param {Api.TableKey} key @param {Api.RowChange} change */
  async update(key, change) {
    /** @type {Api.StoredWrite | null | undefined} */
    let changed;
    await this.#transact('readwrite', store => {
      const request = store.get(key);
      request.onsuccess = () => {
        changed = request.result && change(request.result);
        if (changed === null) store.delete(key);
        else if (changed !== request.result) store.put(changed);
      };
      return request;
    });
    return changed;
  }

  /** @param {Api.TableKey} key */
  delete(key) { return this.#transact('readwrite', store => store.delete(key)); }

  /** @returns {Promise<IDBDatabase>} */
  #open() {
    return unlessHung(new Promise((resolve, reject) => {
      const request = indexedDB.open(this.#name, 1);
      request.onupgradeneeded = () => request.result.createObjectStore(this.#store, this.#keying);
      request.onerror = () => reject(request.error);
      request.onsuccess = () => {
        request.result.onclose = request.result.onversionchange = () => {
          request.result.close();
          this.#database = null;
        };
        resolve(request.result);
      };
    }));
  }

  /**
   * A browser can drop an idle connection, so a failed transaction is retried on a new one.
   * @param {IDBTransactionMode} mode
   * @param {(store: IDBObjectStore) => IDBRequest} operation
   * @returns {Promise<any>}
   */
  async #transact(mode, operation, mayRetry = true) {
    /** @type {IDBDatabase | undefined} */
    let database;
    try {
      database = await (this.#database ??= this.#open());
      const transaction = database.transaction(this.#store, mode, { durability: 'strict' });
      return await new Promise((resolve, reject) => {
        const request = operation(transaction.objectStore(this.#store));
        transaction.oncomplete = () => resolve(request.result);
        transaction.onabort = () => reject(transaction.error ?? new Error('IndexedDB aborted'));
      });
    } catch (error) {
      database?.close();
      this.#database = null;
      if (database && mayRetry) return this.#transact(mode, operation, false);
      throw error;
    }
  }
}

/** @template T @param {Promise<T>} operation @returns {Promise<T>} */
const unlessHung = operation => new Promise((resolve, reject) => {
  const timer = setTimeout(() => reject(new Error('IndexedDB does not open')), openTimeout);
  operation.then(resolve, reject).finally(() => clearTimeout(timer));
});

/**
 * The default queue holds the writes of all identities, whose idempotency keys may coincide.
 * @param {string} scope the path of a published channel, or empty
 */
export const indexedOriginQueue = scope => ({
  waiting:
    new IndexedTable(`holdfast-queue${scope}`, 'writes', { keyPath: 'number', autoIncrement: true }),
  refused: new IndexedTable(`holdfast-refused${scope}`, 'refused', { keyPath: 'id' }),
});

/**
 * Released clients use the same databases, so their names, versions and keys cannot change.
 * @param {string} name
 */
export const indexedQueue = name => ({
  waiting:
    new IndexedTable(`holdfast ${name}`, 'writes', { keyPath: 'number', autoIncrement: true }),
  refused: new IndexedTable(`holdfast ${name} refused`, 'refused', { keyPath: 'name' }),
});

/** Returns undefined in a browser that cannot list its databases. */
export async function indexedQueueNames() {
  const databases = indexedDB.databases && await unlessHung(indexedDB.databases());
  return databases?.flatMap(({ name }) => name?.match(/^holdfast (.*)/)?.[1] ?? []);
}

let hasRequestedPersistence = false;

/** Asks the browser not to evict the queue. Firefox asks the user, so this waits for an outage. */
export function requestPersistence() {
  if (hasRequestedPersistence) return;
  hasRequestedPersistence = true;
  // The queue works either way, and the application can call `persisted` to find out.
  globalThis.navigator?.storage?.persist?.().catch(() => false);
}

export const indexedIdentities = () =>
  new IndexedTable('holdfast-identities', 'identities', { keyPath: 'name' });

export const indexedServers = () =>
  new IndexedTable('holdfast-servers', 'servers', { keyPath: 'seeds' });
