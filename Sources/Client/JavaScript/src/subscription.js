// SPDX-License-Identifier: Apache-2.0
/* global performance */
import { pollInterval } from './feed.js';
import { SharedConnection } from './live.js';
import { childController, FailureReporter, notify, Semaphore, sleep } from './tasks.js';

/** A browser has six connections to a server. The streams, probes and writes need the others. */
const concurrentReadsMax = 2;
const rereadInterval = 100;
/** A stream that ends sooner has failed, and the pause before the next one grows to the maximum. */
const stableTime = 5000;
const streamPauseMax = 30_000;

/** Keeps views current: each from its stream while a server sends one, and otherwise by polling. */
export class Subscriptions {
  #failover;
  #connection;
  #reads = new Semaphore(concurrentReadsMax);

  /** @param {Failover} failover */
  constructor(failover) {
    this.#failover = failover;
    this.#connection = new SharedConnection(failover);
  }

  /** @param {View} view @param {(error: Error) => void} onerror */
  add(view, onerror = this.#failover.settings.trouble) {
    this.#failover.settings.closed.throwIfAborted();
    const life = childController(this.#failover.settings.closed);
    this.#run(view, new FailureReporter(onerror), life.signal);
    return { stop: () => life.abort() };
  }

  /** @param {View} view @param {FailureReporter} reporter @param {AbortSignal} signal */
  async #run(view, reporter, signal) {
    const { directory } = this.#failover;
    let failures = 0;
    let pausedUntil = 0;
    let isReadable = true;
    const mayStream = () =>
      isReadable && directory.hasStreams && view.stream && performance.now() >= pausedUntil;
    await directory.refresh();
    while (!signal.aborted) {
      if (mayStream()) {
        const start = performance.now();
        await this.#stream(view, signal);
        failures = performance.now() - start < stableTime ? failures + 1 : 0;
        pausedUntil = performance.now() + Math.min(250 * (2 ** failures - 1), streamPauseMax);
      }
      try {
        await this.#read(view, { signal });
        isReadable = true;
        notify(() => view.publish(reporter.recovered()));
      } catch (error) {
        isReadable = false;
        if (!signal.aborted) reporter.failed(error);
      }
      if (!mayStream()) await sleep(pollInterval, signal);
    }
  }

  /** @param {View} view @param {Routing & {signal: AbortSignal}} routing */
  async #read(view, routing) {
    await this.#reads.run(() => view.read(routing));
    routing.signal.throwIfAborted();
  }

  /**
   * Feeds a view from its stream until that ends.
   * @param {View} view
   * @param {AbortSignal} stop
   */
  async #stream(view, stop) {
    const life = childController(stop);
    const { signal } = life;
    let reading = Promise.resolve();
    let isDue = false;
    const reread = async (/** @type {string} */ preferred) => {
      isDue = false;
      await this.#read(view, { preferred, signal });
      notify(() => view.publish());
      await sleep(rereadInterval, signal);
    };
    const receive = (/** @type {StreamEvent} */ event) => {
      const isApplied = view.apply(event);
      if (!view.stream) return life.abort();
      if (isApplied || isDue) return;
      isDue = true;
      // The poll after the stream's end reports the failure.
      reading = reading.then(() => reread(event.server)).catch(() => life.abort());
    };
    this.#connection.add({ request: () => view.stream, receive, life });
    await new Promise(resolve => signal.addEventListener('abort', resolve));
    await reading;
  }
}
