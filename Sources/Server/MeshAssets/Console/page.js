// SPDX-License-Identifier: Apache-2.0
// The lifetime of one view: its address, and its requests, which pause while the tab is hidden.
/* global document, history, location, AbortController, URLSearchParams, setTimeout, clearTimeout */
import { ApiError, now, url } from "./api.js";

/**
 * The address of a view.
 * @param {string[]} path
 * @param {import("./api.js").Query} [query]
 */
export const link = (path, query) => `#${url(path, query)}`;

/** @param {string[]} path @param {import("./api.js").Query} [query] */
export function go(path, query) {
  location.hash = link(path, query);
}

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export class Page {
  #ended = new AbortController();
  /** @type {{error?: ApiError}[]} */
  #polls = [];
  /** When the server last responded; 0 before that. */
  heardAt = 0;

  /** @param {string} hash @param {() => void} update schedules a redraw */
  constructor(hash, update) {
    const [path, search] = hash.replace(/^#\/?/, "").split(/\?(.*)/s);
    this.path = path.split("/").filter(Boolean).map(decode);
    /** @type {{[name: string]: string | undefined}} */
    this.query = Object.fromEntries(new URLSearchParams(search));
    this.update = update;
  }

  end() {
    this.#ended.abort();
  }

  get hasEnded() {
    return this.#ended.signal.aborted;
  }

  get address() {
    return link(this.path, this.query);
  }

  /**
   * Opens another view in this one's place in the history, unless the user has already left.
   * @param {string} address
   */
  replace(address) {
    if (!this.hasEnded) location.replace(address);
  }

  get isUnreachable() {
    return this.#polls.some(({ error }) => error?.status === 0);
  }

  /**
   * Changes the address without starting the view again.
   * @param {Page["query"]} changes
   */
  setQuery(changes) {
    Object.assign(this.query, changes);
    history.replaceState(null, "", this.address);
    this.update();
  }

  /**
   * Replaces the query and adds a history entry, without starting the view again.
   * @param {Page["query"]} query
   */
  pushQuery(query) {
    this.query = query;
    history.pushState(null, "", this.address);
    this.update();
  }

  /**
   * Runs `task` whenever the tab becomes visible, and aborts its signal when the tab is hidden or the view ends.
   * @param {(signal: AbortSignal) => void} task
   */
  whileVisible(task) {
    let visit = new AbortController();
    const follow = () => {
      visit.abort();
      visit = new AbortController();
      if (!document.hidden) task(visit.signal);
    };
    document.addEventListener("visibilitychange", follow, { signal: this.#ended.signal });
    this.#ended.signal.addEventListener("abort", () => visit.abort());
    follow();
  }

  /**
   * Loads now and then every `seconds`. After a failure the last data stays, with `error` beside it.
   * @template T
   * @param {number} seconds 0 to load once, but to retry while the server is unavailable
   * @param {() => Promise<T>} load
   * @returns {Polled<T>}
   */
  poll(seconds, load) {
    let [timer, round] = [0, 0];
    let isDue = false;
    const run = async () => {
      clearTimeout(timer);
      isDue = document.hidden;
      if (isDue || this.hasEnded) return;
      const mine = ++round;
      const result = await load().then(
        (data) => ({ data, error: undefined }),
        (error) => ({ error: ApiError.from(error) }),
      );
      if (mine !== round) return;
      Object.assign(polled, result);
      const { error } = result;
      if (error?.status !== 0) this.heardAt = now();
      const isTransient = error && [0, 429, 503].includes(error.status);
      const pause = isTransient ? Math.max(3, error.retrySeconds) : seconds;
      if (pause) timer = setTimeout(run, pause * 1000);
      this.update();
    };
    /** @type {Polled<T>} */
    const polled = { refresh: run };
    this.#polls.push(polled);
    this.whileVisible(() => (seconds || isDue || !polled.data) && run());
    return polled;
  }
}
