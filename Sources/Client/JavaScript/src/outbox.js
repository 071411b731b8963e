// SPDX-License-Identifier: Apache-2.0
import { QueueFull } from './errors.js';
import { Semaphore } from './tasks.js';
import { fencedCodes } from './verdicts.js';

/** The stored writes of a queue: those that wait, and those that were refused. */
export class Outbox {
  #waiting;
  #refused;
  #limit;
  #additions = new Semaphore(1);
  /**
   * The names of writes whose outcome could not be stored. They wait for the next page.
   * @type {Map<Api.TableKey, string>}
   */
  #skipped = new Map();
  /**
   * The names of the refused writes, so that each row is read only once.
   * @type {Map<Api.TableKey, string | undefined>}
   */
  #refusedNames = new Map();

  /** @param {Api.QueueStorage} storage @param {number} limit */
  constructor({ waiting, refused }, limit) {
    this.#waiting = waiting;
    this.#refused = refused;
    this.#limit = limit;
  }

  /**
   * Stores writes in the order of the calls.
   * @param {Api.StoredWrite} write
   */
  add(write) {
    return this.#additions.run(async () => {
      const [waiting, refused] = await Promise.all([this.keys(), this.#refused.keys()]);
      const count = waiting.length + (write.isAgain ? 0 : refused.length);
      if (count >= this.#limit) throw new QueueFull(`${this.#limit} writes`);
      return this.#waiting.add(write);
    });
  }

  async keys() { return (await this.#waiting.keys()).filter(key => !this.#skipped.has(key)); }

  /** The count includes writes that are still being stored. */
  count() { return this.#additions.run(async () => (await this.keys()).length); }

  /** @param {Api.TableKey} key @returns {Promise<Api.StoredWrite | undefined>} */
  get(key) { return this.#waiting.get(key); }

  /** @param {Api.TableKey} key @param {Api.StoredWrite} write */
  markShared(key, write) { return this.#waiting.replace(key, { ...write, isShared: true }); }

  /** @param {Api.TableKey} key */
  async remove(key) {
    try {
      await this.#waiting.delete(key);
    } catch (error) {
      // A row that cannot be deleted must not hold up the later ones.
      if (!this.#skipped.has(key)) this.#skipped.set(key, '');
      throw error;
    }
  }

  /** @param {Api.TableKey} key @param {Api.RefusedWrite} write */
  async refuse(key, write) {
    await this.forget(write);
    const refusedKey = await this.#refused.add(without(write, ['number']));
    if (this.#refused.isVolatile?.(refusedKey)) this.#skipped.set(key, write.name);
    else await this.remove(key);
  }

  /** @returns {Promise<Api.RefusedWrite[]>} */
  async refused() {
    const writes = [];
    for (const key of await this.#refused.keys()) writes.push(await this.#refused.get(key));
    return writes.filter(Boolean);
  }

  /**
   * The write also remains refused until a server accepts it.
   * @param {Api.RefusedWrite} write
   */
  again(write) {
    const request = without(write, ['code', 'detail', 'isOutcomeUnknown', 'number', 'id']);
    // A refusal that an earlier release stored may hide an applied attempt, so it keeps its key.
    const isKeySpent = write.isOutcomeUnknown === false && fencedCodes.includes(write.code);
    const name = isKeySpent ? successorOf(write.name) : write.name;
    return this.add({ ...request, name, replaces: write.name, isAgain: true });
  }

  /** @param {Api.StoredWrite} write */
  async forget({ name, replaces }) {
    for (const [key, skippedName] of this.#skipped) {
      if (![name, replaces].includes(skippedName)) continue;
      await this.remove(key);
      this.#skipped.delete(key);
    }
    const names = new Map();
    for (const key of await this.#refused.keys()) {
      // `refused` reports an unreadable row, which must not stop the queue here.
      const stored =
        this.#refusedNames.get(key) ?? (await this.#refused.get(key).catch(() => null))?.name;
      if (stored && [name, replaces].includes(stored)) await this.#refused.delete(key);
      else names.set(key, stored);
    }
    this.#refusedNames = names;
  }
}

/**
 * The key is derived, so that a write counts once if two pages queue it again.
 * @param {string} key
 */
const successorOf = key => key.replace(/(?:~again(\d+))?$/, (_, n = 0) => `~again${Number(n) + 1}`);

/** @param {object} row @param {string[]} names @returns {any} */
const without = (row, names) =>
  Object.fromEntries(Object.entries(row).filter(([name]) => !names.includes(name)));
