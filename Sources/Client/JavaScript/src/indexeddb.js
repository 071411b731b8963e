// SPDX-License-Identifier: Apache-2.0
/* global clearTimeout, indexedDB, setTimeout */

const openTimeout = 3000;

/**
 * An object store in a database of its own, which all pages of an origin share.
 * @implements {Api.Table}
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

  /** @param {Api.TableKey} key @param {object} row */
  async replace(key, row) {
    await this.#transact('readwrite', store => {
      const request = store.openCursor(key);
      request.onsuccess = () => request.result?.update(row);
      return request;
    });
  }

  /** @param {Api.TableKey} key */
  delete(key) { return this.#transact('readwrite', store => store.delete(key)); }

  /** @returns {Promise<IDBDatabase>} */
  #open() {
    return new Promise((resolve, reject) => {
      const request = indexedDB.open(this.#name, 1);
      const timer = setTimeout(() => reject(new Error('IndexedDB does not open')), openTimeout);
      request.onupgradeneeded = () => request.result.createObjectStore(this.#store, this.#keying);
      request.onerror = () => reject(request.error);
      request.onsuccess = () => {
        clearTimeout(timer);
        request.result.onclose = request.result.onversionchange = () => {
          request.result.close();
          this.#database = null;
        };
        resolve(request.result);
      };
    });
  }

  /**
   * @param {IDBTransactionMode} mode
   * @param {(store: IDBObjectStore) => IDBRequest} operation
   * @returns {Promise<any>}
   */
  async #transact(mode, operation) {
    try {
      const database = await (this.#database ??= this.#open());
      return await new Promise((resolve, reject) => {
        const transaction = database.transaction(this.#store, mode, { durability: 'strict' });
        const request = operation(transaction.objectStore(this.#store));
        transaction.oncomplete = () => resolve(request.result);
        transaction.onabort = () => reject(transaction.error);
      });
    } catch (error) {
      this.#database = null;
      throw error;
    }
  }
}

/**
 * Released clients use the same databases, so their names, versions and keys cannot change.
 * @param {string} name
 * @returns {Api.QueueStorage}
 */
export const indexedQueue = name => ({
  waiting:
    new IndexedTable(`holdfast ${name}`, 'writes', { keyPath: 'number', autoIncrement: true }),
  refused: new IndexedTable(`holdfast ${name} refused`, 'refused', { keyPath: 'name' }),
});

export const indexedServers = () =>
  new IndexedTable('holdfast-servers', 'servers', { keyPath: 'seeds' });
