// SPDX-License-Identifier: Apache-2.0
/* global clearTimeout, setTimeout */
import { OutcomeUnknown } from './errors.js';
import { Ordering } from './ordering.js';
import { childController, FailureReporter, notify, sleep } from './tasks.js';
import { concernsRequestOnly, hasCode, isFinal } from './verdicts.js';
import { Delivery, randomKey } from './writes.js';

const drainInterval = 500;

/** Sends the writes of an outbox in order. Other pages or processes may be doing the same. */
export class WriteQueue {
  #failover;
  #outbox;
  #onrefused;
  #reporter;
  /**
   * The writes that this client has added or tried, by their ID.
   * @type {Map<string, Pending>}
   */
  #pending = new Map();
  /**
   * The writes that need an unreachable server. Their attempts are slow, so passes skip them.
   * @type {Map<Api.TableKey, Pending>}
   */
  #undecided = new Map();
  #isRetrying = false;
  #isDraining = false;
  #isDue = false;
  #timer = 0;

  /**
   * @param {Failover} failover
   * @param {import('./outbox.js').Outbox} outbox
   * @param {Api.Site['onrefused']} onrefused
   */
  constructor(failover, outbox, onrefused) {
    this.#failover = failover;
    this.#outbox = outbox;
    this.#onrefused = onrefused;
    this.#reporter = new FailureReporter(failover.settings.trouble);
  }

  /**
   * Stores a write, and awaits its outcome for up to `timeout` milliseconds.
   * @param {Api.StoredWrite} write
   * @param {number} timeout
   * @returns {Promise<Api.WriteResult>}
   */
  async submit(write, timeout) {
    const { closed } = this.#failover.settings;
    closed.throwIfAborted();
    const id = randomKey();
    /** @type {Pending} */
    const pending = { write: { ...write, id }, delivery: new Delivery(this.#failover, write) };
    /** @type {Promise<Outcome>} */
    const settled = new Promise(resolve => { pending.settle = resolve; });
    this.#pending.set(id, pending);
    try {
      pending.key = await this.#outbox.add(pending.write);
    } catch (error) {
      this.#pending.delete(id);
      throw error;
    }
    this.drain();
    const wait = childController(closed);
    const outcome = await Promise.race([settled, sleep(timeout, wait.signal)]);
    wait.abort();
    pending.settle = undefined;
    await outcome?.removed;
    if (outcome?.error) throw outcome.error;
    return outcome?.result ?? { kept: true };
  }

  /** Sends what is waiting, and keeps trying until nothing is. */
  async drain() {
    this.#isDue = true;
    if (this.#isDraining) return;
    this.#isDraining = true;
    const { closed } = this.#failover.settings;
    while (this.#isDue && !closed.aborted) {
      this.#isDue = false;
      clearTimeout(this.#timer);
      this.#retryUndecided();
      const isEmpty = await this.#pass().catch(error => this.#report(error));
      if (isEmpty) this.#reporter.recovered();
      else if (!closed.aborted) this.#timer = setTimeout(() => this.drain(), drainInterval);
    }
    this.#isDraining = false;
  }

  /** Goes through the outbox once, and returns whether every write was settled. */
  async #pass() {
    const ordering = new Ordering();
    const known = [...this.#pending];
    const deferred = new Set(this.#undecided.keys());
    for (const key of await this.#outbox.keys()) {
      const write = await this.#outbox.get(key).catch(error => this.#report(error) ?? null);
      // An unreadable write must not hold up the others for ever.
      if (write === null) deferred.add(key);
      if (!write) continue;
      let reason;
      if (!deferred.has(key) && !ordering.mustWait(write)) {
        const pending = await this.#adopt(key, write);
        reason = await this.#send(key, pending);
        if (!reason) continue;
        if (hasCode(reason, 'outcome_unknown')) this.#undecided.set(key, pending);
        if (!concernsRequestOnly(reason)) return false;
      }
      ordering.defer(write, reason);
      deferred.add(key);
    }
    for (const [id, pending] of known) {
      const { key } = pending;
      if (key === undefined || deferred.has(key) || !this.#pending.has(id)) continue;
      if (await this.#outbox.get(key)) continue;
      // Another page has settled this write. A server repeats its response for our caller.
      pending.delivery.isShared = true;
      if (pending.settle) await this.#send(key, pending);
      this.#pending.delete(id);
    }
    return deferred.size === 0;
  }

  async #retryUndecided() {
    if (this.#isRetrying) return;
    this.#isRetrying = true;
    for (const [key, pending] of this.#undecided) {
      const reason = await this.#outbox.get(key).then(write => write && this.#send(key, pending))
        .catch(error => this.#report(error));
      if (!hasCode(reason, 'outcome_unknown')) this.#undecided.delete(key);
    }
    this.#isRetrying = false;
  }

  /** @param {Api.TableKey} key @param {Api.StoredWrite} write */
  async #adopt(key, write) {
    let pending = this.#pending.get(write.id ?? write.name);
    if (!pending) {
      // The page that added the write must learn that its own attempts are not the only ones.
      if (!write.isShared) await this.#outbox.markShared(key, write);
      const delivery = new Delivery(this.#failover, { ...write, isShared: true });
      pending = { key, write, delivery };
      this.#pending.set(write.id ?? write.name, pending);
    }
    pending.delivery.isShared ||= Boolean(write.isShared);
    return pending;
  }

  /**
   * Returns the reason if the write stays queued.
   * @param {Api.TableKey} key
   * @param {Pending} pending
   * @returns {Promise<Error | undefined>}
   */
  async #send(key, pending) {
    const { write, delivery } = pending;
    /** @type {Outcome} */
    const outcome = await delivery.send(0).then(result => ({ result }), error => ({ error }));
    const reason = /** @type {any} */ (
      outcome.error instanceof OutcomeUnknown ? outcome.error.cause : outcome.error);
    // A till takes a kept sale as sold, so it would sell a dead server's stock without limit.
    const givesUp = pending.settle && delivery.isUnapplied && hasCode(reason, 'outcome_unknown');
    const error = givesUp ? reason : outcome.error;
    const isOutcomeUnknown = error instanceof OutcomeUnknown;
    const isForbidden = hasCode(reason, 'not_granted') && reason.isUnanimous;
    if (error && !givesUp && !isForbidden && !isFinal(reason)) {
      this.#report(reason);
      return reason;
    }
    if (error && !delivery.isShared && ((await this.#outbox.get(key))?.isShared ?? true)) {
      // Another page has sent the write meanwhile, and this refusal does not cover its attempt.
      delivery.isShared = true;
      return this.#send(key, pending);
    }
    if (error && !pending.settle) {
      // The caller was told that the write is kept, so only the application may drop it.
      const refused = { ...write, code: reason.code, detail: reason.message, isOutcomeUnknown };
      await this.#outbox.refuse(key, refused);
      notify(() => this.#onrefused(refused, error));
    } else {
      const removed = this.#outbox.remove(key);
      // A refused write that stayed in the outbox would be sent again, so the caller waits.
      pending.settle?.({ ...outcome, error, removed: error && removed });
      await removed;
      if (write.isAgain || (error && delivery.isShared)) await this.#outbox.forget(write);
    }
    this.#pending.delete(write.id ?? write.name);
  }

  /** @param {Error} error @returns {undefined} */
  #report(error) {
    if (!this.#failover.settings.closed.aborted) this.#reporter.failed(error);
    return undefined;
  }
}
