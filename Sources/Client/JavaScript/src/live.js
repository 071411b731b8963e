// SPDX-License-Identifier: Apache-2.0
import { feedCall, readEvents } from './feed.js';
import { Subscription } from './subscription.js';
import { backoff, childController, Semaphore, sleep } from './tasks.js';
import { isTransient } from './verdicts.js';

/** A browser has six connections to a server. The feed, probes and writes need the others. */
const concurrentLoadsMax = 2;

/** Serves any number of live results from one connection to the change feed. */
export class SharedFeed {
  #failover;
  #site;
  #loads = new Semaphore(concurrentLoadsMax);
  /** @type {Set<Subscription>} */
  #subscriptions = new Set();
  /** @type {{server: string, namespaces: Set<string>} | null} */
  #connection = null;
  /** @type {AbortController | null} */
  #following = null;

  /**
   * @param {Failover} failover
   * @param {string} [site] '*' for all that a server holds; by default, the servers' own
   */
  constructor(failover, site) {
    this.#failover = failover;
    this.#site = site;
    childController(failover.settings.closed).signal.addEventListener('abort', () => {
      this.#disconnect();
      this.#subscriptions.clear();
    });
  }

  /** @param {View} view @param {(error: Error) => void} onerror */
  subscribe(view, onerror = this.#failover.settings.trouble) {
    this.#failover.settings.closed.throwIfAborted();
    const subscription = new Subscription(view, this.#loads, onerror);
    this.#subscriptions.add(subscription);
    this.#include(subscription);
    return {
      stop: () => {
        subscription.detach();
        this.#subscriptions.delete(subscription);
        if (!this.#active.length) this.#disconnect();
      },
    };
  }

  get #active() { return [...this.#subscriptions].filter(one => !one.isSuspended); }

  /** @param {Subscription} subscription */
  #include(subscription) {
    const connection = this.#connection;
    if (connection && subscription.namespaces.every(name => connection.namespaces.has(name))) {
      return subscription.attach(connection.server);
    }
    this.#disconnect();
    this.#following = childController();
    this.#follow(this.#following.signal);
  }

  #disconnect() {
    this.#following?.abort();
    this.#detachAll();
  }

  #detachAll() {
    this.#connection = null;
    for (const subscription of this.#subscriptions) subscription.detach();
  }

  /** @param {AbortSignal} signal */
  async #follow(signal) {
    // Subscriptions that start together then need only one request.
    await sleep(0);
    for (let failures = 0; !signal.aborted && this.#active.length;) {
      const error = await this.#dispatch(signal).catch(failure => failure);
      if (signal.aborted) return;
      if (this.#connection) failures = 0;
      this.#detachAll();
      if (!isTransient(error)) await this.#suspendRefused();
      if (error && failures > 0) for (const one of this.#active) one.reporter.failed(error);
      await sleep(backoff(failures++), signal);
    }
  }

  /**
   * Passes the events of one connection to the subscriptions.
   * @param {AbortSignal} signal
   */
  async #dispatch(signal) {
    const namespaces = new Set(this.#active.flatMap(one => one.namespaces));
    const reply = await this.#open(namespaces, signal);
    for await (const event of readEvents(reply)) {
      if (signal.aborted) return;
      if (!this.#connection) {
        this.#connection = { server: reply.server, namespaces };
        for (const subscription of this.#active) subscription.attach(reply.server);
      }
      for (const subscription of this.#subscriptions) subscription.receive(event);
      if ('checkpoint' in event) this.#failover.directory.refresh();
    }
  }

  /** @param {Iterable<string>} namespaces @param {AbortSignal} [signal] */
  async #open(namespaces, signal) {
    const { directory } = this.#failover;
    // Without a site, a central server would report the records of all sites.
    const name = this.#site ?? directory.site ?? (await directory.discover()).site;
    const site = name === '*' ? null : name;
    const call = feedCall(namespaces, { since: 'now', site, follow: Boolean(signal) });
    return this.#failover.round({ ...call, signal });
  }

  /**
   * Returns why this subscription alone gets no feed, or null.
   * @param {Subscription} one
   */
  #check(one) {
    return this.#open(one.namespaces).then(reply => reply.close()).then(() => null, error => error);
  }

  /** One refused namespace fails the whole request, so each subscription is checked alone. */
  async #suspendRefused() {
    for (const subscription of this.#active) {
      const error = await this.#check(subscription);
      if (!isTransient(error) && !subscription.isSuspended) this.#suspend(subscription, error);
    }
  }

  /** @param {Subscription} subscription @param {Error | null} error */
  async #suspend(subscription, error) {
    subscription.isSuspended = true;
    for (let failures = 1; error && this.#subscriptions.has(subscription); failures++) {
      subscription.reporter.failed(error);
      await sleep(backoff(failures));
      error = await this.#check(subscription);
    }
    subscription.isSuspended = false;
    if (this.#subscriptions.has(subscription)) this.#include(subscription);
  }
}
