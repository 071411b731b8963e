// SPDX-License-Identifier: Apache-2.0
import { describeRow, writeID } from './rows.js';
import { Semaphore } from './tasks.js';

/** @param {Entry} entry */
export const isOwn = entry => entry.isOwn === true;

/** @param {Entry} entry */
export const mayBeOwn = entry => entry.isOwn !== false;

/** Tells this identity's rows of a table from those of others. */
export class OwnedTable {
  #identity;
  #updates = new Semaphore(1);
  /**
   * The rows as they were last read, so that a listing reads only the new ones.
   * @type {Map<Api.TableKey, Api.StoredWrite>}
   */
  #rows = new Map();

  /** @param {RowTable} table @param {Identity} identity */
  constructor(table, identity) {
    this.table = table;
    this.#identity = identity;
  }

  /** @returns {Promise<Entry[]>} */
  async entries() {
    const keys = new Set(await this.table.keys());
    for (const key of this.#rows.keys()) if (!keys.has(key)) this.#rows.delete(key);
    const entries = [];
    for (const key of keys) {
      // An unreadable row is listed as our own, so that the next read reports it.
      const row = this.#rows.get(key) ?? await this.get(key).catch(() => null);
      if (row === undefined) continue;
      entries.push({ key, row, isOwn: !row || await this.#identity.owns(row) });
    }
    return entries;
  }

  /**
   * Returns the current rows, as the application sees them.
   * @param {Entry[]} entries
   * @returns {Promise<any[]>}
   */
  async read(entries) {
    const writes = [];
    for (const { key } of entries) {
      const row = await this.get(key);
      if (row) writes.push(await describeRow(row));
    }
    return writes;
  }

  /** @param {Api.TableKey} key @returns {Promise<Api.StoredWrite | undefined>} */
  async get(key) {
    const row = await this.table.get(key);
    if (row) this.#rows.set(key, row);
    return row;
  }

  /** @param {Api.TableKey} key @param {Api.RowChange} change */
  update(key, change) {
    return this.#updates.run(async () => {
      const row = await (this.table.update?.(key, change) ?? this.#updateInSteps(key, change));
      if (row) this.#rows.set(key, row);
      return row;
    });
  }

  /**
   * Changes a write if it is another identity's, and returns whether it is.
   * @param {Api.StoredWrite} write
   * @param {Api.RowChange} change
   */
  async changeForeign(write, change) {
    const found = (await this.entries())
      .filter(entry => !mayBeOwn(entry) && entry.row && writeID(entry.row) === writeID(write));
    for (const { key } of found) await this.update(key, change);
    return found.length > 0;
  }

  /**
   * An application's own table may lack `update`.
   * @param {Api.TableKey} key
   * @param {Api.RowChange} change
   * @returns {Promise<Api.StoredWrite | null | undefined>}
   */
  async #updateInSteps(key, change) {
    const row = await this.table.get(key);
    const changed = row && change(row);
    if (changed === row) return row ?? undefined;
    await (changed ? this.table.replace?.(key, changed) : this.table.delete(key));
    return changed;
  }
}
