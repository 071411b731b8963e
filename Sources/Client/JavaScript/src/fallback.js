// SPDX-License-Identifier: Apache-2.0

/**
 * Keeps rows in memory while a table fails, as IndexedDB does on a full disk. A page can then
 * still send its writes for as long as it stays open.
 * @implements {Api.Table}
 */
export class MemoryFallback {
  #table;
  #warn;
  /** @type {Map<Api.TableKey, object>} */
  #rows = new Map();
  #lastKey = 0;

  /** @param {Api.Table} table @param {(message: string) => void} warn */
  constructor(table, warn) {
    this.#table = table;
    this.#warn = (/** @type {Error} */ error) =>
      warn(`IndexedDB failed, so queued writes last only while this page is open: ${error}`);
  }

  /** @param {Api.TableKey} key */
  isVolatile(key) { return this.#rows.has(key); }

  async keys() {
    const stored = await this.#table.keys().catch(this.#warn) ?? [];
    const last = stored[stored.length - 1];
    if (typeof last === 'number') this.#lastKey = Math.max(this.#lastKey, last);
    return [...stored, ...this.#rows.keys()].sort((one, other) => one < other ? -1 : 1);
  }

  /** @param {Api.TableKey} key */
  async get(key) {
    return typeof key === 'number' && key % 1 ? this.#rows.get(key) : this.#table.get(key);
  }

  /** @param {object} row */
  async add(row) {
    try {
      return await this.#table.add(row);
    } catch (error) {
      this.#warn(error);
      // A fractional key sorts between the stored rows before and after it.
      this.#lastKey += 2 ** -24;
      this.#rows.set(this.#lastKey, row);
      return this.#lastKey;
    }
  }

  /** @param {Api.TableKey} key @param {object} row */
  async replace(key, row) {
    if (this.#rows.has(key)) this.#rows.set(key, row);
    else await this.#table.replace(key, row).catch(this.#warn);
  }

  /** @param {Api.TableKey} key */
  async delete(key) {
    if (!this.#rows.delete(key)) await this.#table.delete(key);
  }
}
