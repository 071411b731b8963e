// SPDX-License-Identifier: Apache-2.0
import { backoff, childController, FailureReporter, notify, sleep } from './tasks.js';

const reloadInterval = 100;

/** Keeps one view current with the feed of one server, and retries its failures. */
export class Subscription {
  /** Whether the servers refuse a feed of this view's namespaces. */
  isSuspended = false;
  #view;
  #loads;
  /** @type {Attachment | null} */
  #attachment = null;

  /**
   * @param {View} view
   * @param {import('./tasks.js').Semaphore} loads
   * @param {(error: Error) => void} onerror
   */
  constructor(view, loads, onerror) {
    this.#view = view;
    this.#loads = loads;
    this.namespaces = view.namespaces;
    this.reporter = new FailureReporter(onerror);
  }

  /**
   * The server's feed must already be open, so that no change is missed.
   * @param {string} server
   */
  attach(server) {
    this.detach();
    this.#attachment = { server, life: childController(), isStale: true, isLoading: false };
    this.#load(this.#attachment);
  }

  detach() {
    this.#attachment?.life.abort();
    this.#attachment = null;
  }

  /** @param {Api.FeedEvent} event */
  receive(event) {
    if (!this.#attachment) return;
    if ('checkpoint' in event) {
      notify(() => this.#view.publish());
      this.#load(this.#attachment);
    } else if (this.namespaces.includes(event.scope.split('@')[0]) && !this.#view.apply(event)) {
      this.#attachment.isStale = true;
    }
  }

  /** @param {Attachment} attachment */
  async #load(attachment) {
    if (attachment.isLoading) return;
    attachment.isLoading = true;
    const { server, life: { signal } } = attachment;
    for (let failures = 0; attachment.isStale && !signal.aborted;) {
      let matchesFeed = false;
      try {
        matchesFeed = await this.#loads.run(() => {
          signal.throwIfAborted();
          attachment.isStale = false;
          return this.#view.load({ preferred: server, signal });
        });
        if (!signal.aborted) notify(() => this.#view.publish(this.reporter.recovered()));
      } catch (error) {
        if (!signal.aborted && error.name !== 'AbortError') this.reporter.failed(error);
      }
      // Another server's result may lack changes that this feed has already reported.
      attachment.isStale ||= !matchesFeed;
      failures = matchesFeed ? 0 : failures + 1;
      await sleep(matchesFeed ? reloadInterval : backoff(failures), signal);
    }
    attachment.isLoading = false;
  }
}
