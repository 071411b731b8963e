// SPDX-License-Identifier: Apache-2.0

/**
 * Keeps rows in memory while a table fails, as IndexedDB does on a full disk. A page can then
 * still send its writes for as long as it stays open.
 * @implements {RowTable}
 */
export class MemoryFallback {
  /** Whether the last listing failed, and so had only the keys that were known before. */
  isFailing = false;
  #table;
  #warn;
  /** @type {Map<Api.TableKey, any>} */
  #rows = new Map();
  /** @type {Set<Api.TableKey>} */
  #storedKeys = new Set();
  #lastKey = 0;

  /** @param {IndexedQueue['waiting']} table @param {(message: string) => void} warn */
  constructor(table, warn) {
    this.#table = table;
    this.#warn = (/** @type {Error} */ error) =>
      warn(`IndexedDB failed, so queued writes last only while this page is open: ${error}`);
  }

  /** @param {Api.TableKey} key */
  isVolatile(key) { return typeof key === 'number' && key % 1 > 0; }

  async keys() {
    const stored = await this.#table.keys().catch(this.#warn);
    this.isFailing = !stored;
    if (stored) this.#storedKeys = new Set(stored);
    const keys = [...new Set([...this.#storedKeys, ...this.#rows.keys()])]
      .sort((one, other) => one < other ? -1 : 1);
    const last = keys[keys.length - 1];
    if (typeof last === 'number') this.#lastKey = Math.max(this.#lastKey, last);
    return keys;
  }

  /** @param {Api.TableKey} key */
  async get(key) {
    if (this.isVolatile(key)) return this.#rows.get(key);
    const stored = await this.#table.get(key);
    if (!stored) this.#rows.delete(key);
    return stored && this.#overlaid(key, stored);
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

  /** @param {Api.TableKey} key @param {Api.RowChange} change */
  async update(key, change) {
    if (!this.isVolatile(key)) {
      try {
        const stored = await this.#table.update(key, row => change(this.#overlaid(key, row)));
        this.#rows.delete(key);
        return stored;
      } catch (error) {
        // Only sending the writes frees their space, so that must not wait for space.
        if (error?.name !== 'QuotaExceededError') throw error;
        this.#warn(error);
      }
    }
    const row = await this.get(key);
    const changed = row && change(row);
    if (changed) this.#rows.set(key, changed);
    else await this.delete(key);
    return changed;
  }

  /** @param {Api.TableKey} key */
  async delete(key) {
    if (!this.isVolatile(key)) await this.#table.delete(key);
    this.#rows.delete(key);
    this.#storedKeys.delete(key);
  }

  /**
   * Another page may have sent a write whose change this page could keep only in memory.
   * @param {Api.TableKey} key
   * @param {Api.StoredWrite} stored
   */
  #overlaid(key, stored) {
    return this.#rows.has(key) ? { ...this.#rows.get(key), isShared: true } : stored;
  }
}
