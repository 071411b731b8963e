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
   * Writes whose refusal could not be stored durably. They stay in `waiting` for the next page.
   * @type {Map<Api.TableKey, string>}
   */
  #skipped = new Map();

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
      if (count >= this.#limit) throw new QueueFull(this.#limit);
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
  remove(key) { return this.#waiting.delete(key); }

  /** @param {Api.TableKey} key @param {Api.RefusedWrite} write */
  async refuse(key, write) {
    await this.forget(write);
    const refusedKey = await this.#refused.add(without(write, ['number']));
    if (this.#refused.isVolatile?.(refusedKey)) this.#skipped.set(key, write.name);
    else await this.remove(key);
  }

  /** @returns {Promise<Api.RefusedWrite[]>} */
  async refused() { return (await this.#refusals()).map(({ write }) => write); }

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
    for (const { key, write } of await this.#refusals()) {
      if ([name, replaces].includes(write.name)) await this.#refused.delete(key);
    }
  }

  async #refusals() {
    const refusals = [];
    for (const key of await this.#refused.keys()) {
      const write = await this.#refused.get(key);
      if (write) refusals.push({ key, write });
    }
    return refusals;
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
