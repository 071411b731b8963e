// SPDX-License-Identifier: Apache-2.0
/* global AbortController, clearTimeout, setTimeout */

/**
 * Ends early, without an error, if the signal aborts.
 * @param {number} milliseconds
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
export function sleep(milliseconds, signal) {
  return new Promise(resolve => {
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', end);
      resolve();
    };
    // A longer timer would fire at once.
    const timer = setTimeout(end, Math.min(milliseconds, 2 ** 31 - 1));
    signal?.addEventListener('abort', end);
    if (signal?.aborted) end();
  });
}

/**
 * The delay after consecutive failures, with jitter.
 * @param {number} failures
 */
export const backoff = failures => Math.min(100 * 2 ** failures, 2000) * (1 - Math.random() / 2);

/**
 * Node warns of a leak if a signal has over ten listeners, so the children of one share theirs.
 * @type {WeakMap<AbortSignal, Set<AbortController>>}
 */
const childrenBySignal = new WeakMap();

/**
 * A controller that aborts with any of its parents. Abort it to release it.
 * @param {(AbortSignal | undefined)[]} parents
 */
export function childController(...parents) {
  const child = new AbortController();
  for (const parent of parents) {
    if (parent?.aborted) child.abort(parent.reason);
    if (!parent || child.signal.aborted) continue;
    const children = childrenBySignal.get(parent) ?? new Set();
    if (!childrenBySignal.has(parent)) {
      parent.addEventListener('abort', () => children.forEach(one => one.abort(parent.reason)));
    }
    childrenBySignal.set(parent, children.add(child));
    child.signal.addEventListener('abort', () => children.delete(child));
  }
  return child;
}

/**
 * Runs an application's callback. Its exception surfaces as uncaught, and not in the caller.
 * @param {() => void} callback
 */
export function notify(callback) {
  try { callback(); } catch (error) { setTimeout(() => { throw error; }); }
}

/** Limits how many tasks run at once. */
export class Semaphore {
  #free;
  /** @type {((value?: unknown) => void)[]} */
  #waiters = [];

  /** @param {number} count */
  constructor(count) { this.#free = count; }

  /** @template T @param {() => Promise<T>} task */
  async run(task) {
    if (--this.#free < 0) await new Promise(resolve => this.#waiters.push(resolve));
    try {
      return await task();
    } finally {
      this.#free++;
      this.#waiters.shift()?.();
    }
  }
}

/** Reports a failure once, however often it recurs. */
export class FailureReporter {
  #report;
  #reported = new Set();

  /** @param {(error: Error) => void} report */
  constructor(report) { this.#report = report; }

  /** @param {Error & {code?: unknown}} error */
  failed(error) {
    const reason = error.code ?? error.name;
    if (!this.#reported.has(reason)) notify(() => this.#report(error));
    this.#reported.add(reason);
  }

  /** Returns whether there was a failure. */
  recovered() {
    const hadFailed = this.#reported.size > 0;
    this.#reported.clear();
    return hadFailed;
  }
}
