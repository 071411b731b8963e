// SPDX-License-Identifier: Apache-2.0
/* global Headers, performance */
import { Refused, Unavailable } from './errors.js';
import { backoff, childController, sleep } from './tasks.js';
import { isTransient } from './verdicts.js';

/**
 * A token that cannot be a header would later look like an outage.
 * @template {string | null | undefined} Token
 * @param {Token} token
 */
function checkedToken(token) {
  new Headers({ Authorization: `Bearer ${token}` });
  return token;
}

/** Holds the token of a client, and renews it if the application has given a function. */
export class TokenSource {
  /** @type {string | null | undefined} */
  current;
  #provide;
  #timeout;
  /** @type {Promise<void> | null} */
  #renewal = null;
  /** @type {Error | null} */
  #failure = null;
  /** The calls of the function since a server last accepted a token. */
  #calls = 0;
  #pausedUntil = 0;

  /** @param {Api.SiteOptions['token']} token @param {number} timeout */
  constructor(token, timeout) {
    if (typeof token === 'function') this.#provide = token;
    else this.current = checkedToken(token);
    this.#timeout = timeout;
  }

  /** Whether there is a token, and it never changes. */
  get isFixed() { return !this.#provide && Boolean(this.current); }

  async get() {
    if (!this.current) await this.renew(this.current);
    return this.current;
  }

  accepted() {
    this.#calls = 0;
    this.#pausedUntil = 0;
  }

  /**
   * Returns whether there is another token to try. Concurrent requests share one call.
   * @param {string | null | undefined} refused
   */
  async renew(refused) {
    if (!this.#provide || refused !== this.current) return refused !== this.current;
    if (performance.now() >= this.#pausedUntil) {
      this.#renewal ??= this.#call(this.#provide).finally(() => { this.#renewal = null; });
    }
    const wait = childController();
    await Promise.race([this.#renewal, sleep(this.#timeout, wait.signal)]);
    wait.abort();
    if (refused !== this.current) return true;
    if (this.#renewal) throw new Unavailable('the token function has not returned yet');
    if (this.#failure) throw this.#failure;
    return false;
  }

  /** @param {() => string | Promise<string>} provide */
  async #call(provide) {
    try {
      const token = await provide();
      if (!token || typeof token !== 'string') throw new TypeError('it did not return a string');
      this.current = checkedToken(token);
      this.#failure = null;
    } catch (cause) {
      // Any other refusal would be taken for that of the request, and drop a queued write.
      const detail = `the token function failed: ${cause?.message ?? cause}`;
      this.#failure = isTransient(cause)
        ? new Unavailable(detail, { cause }) : new Refused({ code: 'unauthorised', detail }, 401);
    }
    // The first token may be a stored one that has expired, so its successor need not wait.
    if (++this.#calls > 1) this.#pausedUntil = performance.now() + backoff(this.#calls);
  }
}
