// SPDX-License-Identifier: Apache-2.0
import { QueueFull, Refused } from './errors.js';
import { isOwn, mayBeOwn, OwnedTable } from './owned.js';
import { claimedRow, isSent, mayBeApplied, releasedRow, timeAwaited, writeID } from './rows.js';
import { Semaphore } from './tasks.js';
import { fencedCodes } from './verdicts.js';

/** The stored writes of a queue: those that wait, and those that were refused. */
export class Outbox {
  #waiting;
  #refused;
  #identity;
  #isOfOrigin;
  #limit;
  #additions = new Semaphore(1);
  #lastRemoval = Promise.resolve();
  /**
   * The names of writes whose outcome could not be stored. They wait for the next page.
   * @type {Map<Api.TableKey, string>}
   */
  #skipped = new Map();

  /** @param {QueueTables} storage @param {Identity} identity @param {number} limit */
  constructor({ waiting, refused, isOfOrigin }, identity, limit) {
    this.#waiting = new OwnedTable(waiting, identity);
    this.#refused = new OwnedTable(refused, identity);
    this.#identity = identity;
    this.#isOfOrigin = isOfOrigin;
    this.#limit = limit;
  }

  /** Whether the last listing may have missed writes. */
  get isFailing() { return Boolean(this.#waiting.table.isFailing); }

  /**
   * Stores writes in the order of the calls.
   * @param {Api.StoredWrite} write
   */
  add(write) {
    return this.#additions.run(async () => {
      if (await this.#isFull(!write.isAgain)) throw new QueueFull(`${this.#limit} writes`);
      return this.#waiting.table.add({ ...write, owner: await this.#ownerOfUnsent() });
    });
  }

  /** Lists the waiting writes of all identities. */
  async entries() {
    return (await this.#waiting.entries()).filter(({ key }) => !this.#skipped.has(key));
  }

  /** The count includes writes that may yet prove to be of this identity. */
  async count() { return (await this.#entriesAfterAdditions()).filter(mayBeOwn).length; }

  async pending() {
    const entries = await this.#entriesAfterAdditions();
    // An application that redraws on a result must not see that write as pending.
    await Promise.allSettled([this.#lastRemoval]);
    return this.#waiting.read(entries.filter(isOwn));
  }

  async refused() { return this.#refused.read((await this.#refused.entries()).filter(isOwn)); }

  async stranded() {
    const lists = [this.#refused, this.#waiting].map(async table =>
      table.read((await table.entries()).filter(entry => !mayBeOwn(entry))));
    return (await Promise.all(lists)).flat();
  }

  /** @param {Api.TableKey} key */
  get(key) { return this.#waiting.get(key); }

  /**
   * Records that a write is about to be sent. Returns nothing if it is gone or has a new owner.
   * @param {Api.TableKey} key
   * @param {Api.StoredWrite} write
   * @param {string} sender
   */
  async claim(key, write, sender) {
    if (write.sender === sender) return write;
    const owner = this.#identity.sender;
    const claimed = await this.#waiting.update(key, row =>
      row.owner?.fingerprint === write.owner?.fingerprint ? claimedRow(row, sender, owner) : row);
    return claimed?.sender === sender ? claimed : undefined;
  }

  /**
   * Records that the sender's attempts have had no effect.
   * @param {Api.TableKey} key
   * @param {string} sender
   */
  async release(key, sender) {
    const owner = await this.#ownerOfUnsent();
    await this.#waiting.update(key, row => releasedRow(row, sender, owner));
  }

  /** @param {Api.TableKey} key */
  async cancel(key) {
    const left =
      await this.#waiting.update(key, row => mayBeApplied(row) || timeAwaited(row) ? row : null);
    return left === null;
  }

  /** @param {Api.TableKey} key */
  async remove(key) {
    try {
      this.#lastRemoval = this.#waiting.table.delete(key);
      await this.#lastRemoval;
    } catch (error) {
      // A row that cannot be deleted must not hold up the later ones.
      if (!this.#skipped.has(key)) this.#skipped.set(key, '');
      throw error;
    }
  }

  /** @param {Api.TableKey} key @param {Api.RefusedWrite} write */
  async refuse(key, write) {
    await this.forgetRefusal(write);
    const { table } = this.#refused;
    const owner = write.isOutcomeUnknown ? this.#identity.sender : await this.#ownerOfUnsent();
    const refusedKey = await table.add({ ...without(write, rowState), id: writeID(write), owner });
    if (table.isVolatile?.(refusedKey)) this.#skipped.set(key, write.name);
    else await this.remove(key);
  }

  /**
   * A refused write also remains refused until a server accepts it.
   * @param {Api.StoredWrite & Partial<Api.RefusedWrite>} write
   */
  async requeue(write) {
    const owner = await this.#identity.author();
    // Idempotency keys belong to an identity, so no server would recognise the other's attempt.
    let couldCountTwice = false;
    await this.#tableOf(write).changeForeign(write, row => {
      couldCountTwice ||= isSent(row);
      return couldCountTwice ? row : { ...row, owner };
    });
    if (couldCountTwice) {
      const detail = 'another user has sent this write, so it could count twice; '
        + 'let that user sign in, or discard it';
      throw new Refused({ code: 'other_identity', detail }, 409);
    }
    if (write.code === undefined) return;
    const request = without(write, [...rowState, 'code', 'detail', 'problem', 'isOutcomeUnknown']);
    // A refusal that an earlier release stored may hide an applied attempt, so it keeps its key.
    const isKeySpent = write.isOutcomeUnknown === false && fencedCodes.includes(write.code);
    const name = isKeySpent ? successorOf(write.name) : write.name;
    await this.add({ ...request, name, replaces: write.name, isAgain: true });
  }

  /** @param {Api.StoredWrite} write */
  async discard(write) {
    const wasForeign = await this.#tableOf(write).changeForeign(write, () => null);
    if (!wasForeign) await this.forgetRefusal(write);
  }

  /** @param {Api.StoredWrite} write */
  async forgetRefusal({ name, replaces }) {
    for (const [key, skippedName] of this.#skipped) {
      if (![name, replaces].includes(skippedName)) continue;
      await this.remove(key);
      this.#skipped.delete(key);
    }
    for (const { key, row } of (await this.#refused.entries()).filter(isOwn)) {
      if (row && [name, replaces].includes(row.name)) await this.#refused.table.delete(key);
    }
  }

  /** @param {Api.StoredWrite} write */
  #tableOf(write) { return 'code' in write ? this.#refused : this.#waiting; }

  /** In a queue that the application has named, an unsent write goes out with any token. */
  async #ownerOfUnsent() { return this.#isOfOrigin ? this.#identity.author() : undefined; }

  async #entriesAfterAdditions() {
    await this.#additions.run(async () => null);
    return this.entries();
  }

  /** @param {boolean} countsRefused */
  async #isFull(countsRefused) {
    // Telling the owners apart can take a request, so it is left until it matters.
    const keys = await Promise.all([this.#waiting.table.keys(), this.#refused.table.keys()]);
    if (keys.flat().length < this.#limit) return false;
    const refused = countsRefused ? await this.#refused.entries() : [];
    return [...await this.entries(), ...refused].filter(isOwn).length >= this.#limit;
  }
}

/** These members describe one row, and do not pass to another row of the same write. */
const rowState = ['number', 'id', 'sender', 'author', 'awaitedUntil', 'writes', 'sent'];

/**
 * The key is derived, so that a write counts once if two pages queue it again.
 * @param {string} key
 */
const successorOf = key => key.replace(/(?:~again(\d+))?$/, (_, n = 0) => `~again${Number(n) + 1}`);

/** @param {object} row @param {string[]} names @returns {any} */
const without = (row, names) =>
  Object.fromEntries(Object.entries(row).filter(([name]) => !names.includes(name)));
