// SPDX-License-Identifier: Apache-2.0
// Reads the pages and the count of one query. The server scans in slices, so results improve while they are shown.
/* global performance */
import { ApiError, request, text } from "./api.js";
import { parseExact } from "./values.js";

export const PAGE_SIZE = 50;
/** Counting reads every record, so it goes beyond this many slices only on request. */
const COUNT_SLICES = 8;
const CURSORS_MAX = 1000;
const PAGE_SIZE_MAX = 1000;
/** A slice occupies the server for up to a quarter of this time. */
const REST_MS_PER_SLICE = 1000;

/**
 * @typedef {{total: number, sites?: {site: string, state: string, seconds?: number}[]}} Stale
 *
 * @typedef {object} Slice
 * @property {Version[]} records
 * @property {string} [page] the cursor of the next page
 * @property {number} [total]
 * @property {{read: number, resume?: string}} [scan] with `resume` the result is provisional
 * @property {{message: string}[]} [warnings]
 * @property {Stale} [stale]
 * @property {unknown[]} [missing] the partitions that the result lacks
 */

/** @param {string} namespace @param {import("./api.js").Query} query @returns {Promise<Slice>} */
const readSlice = async (namespace, query) =>
  parseExact(
    await text(await request("GET", ["records", namespace], { query: { scan: "true", limit: PAGE_SIZE, ...query } })),
  );

/**
 * Some of the first records. It returns none only if there are none, however many deleted keys come first.
 * @param {string} namespace @param {import("./api.js").Query} scope @param {() => boolean} isWanted
 */
export async function readSample(namespace, scope, isWanted) {
  let slice = await readSlice(namespace, scope);
  while (slice.records.length === 0 && slice.scan?.resume && isWanted()) {
    slice = await readSlice(namespace, { ...scope, scan: slice.scan.resume });
  }
  return slice.records;
}

/**
 * Yields every page of a query, without the provisional slices.
 * @param {string} namespace @param {import("./api.js").Query} query @param {() => boolean} isWanted
 */
export async function* readPages(namespace, query, isWanted) {
  /** @type {import("./api.js").Query} */
  let position = {};
  while (isWanted()) {
    const slice = await readSlice(namespace, { ...query, limit: PAGE_SIZE_MAX, ...position });
    if (slice.scan?.resume) {
      position.scan = slice.scan.resume;
      continue;
    }
    yield slice;
    if (!slice.page) return;
    position = { page: slice.page };
  }
}

/**
 * Whether a page's position agrees with a count. Writes between the two requests can make them differ.
 * @param {Slice} slice @param {number} number of the page @param {number} total
 */
export function fitsTotal({ records, page }, number, total) {
  const last = (number - 1) * PAGE_SIZE + records.length;
  return page ? last < total : last === total;
}

export class Listing {
  /** @type {Slice | undefined} */
  result;
  /** @type {{value: number, isExact: boolean} | undefined} */
  total;
  /** @type {ApiError | undefined} */
  countError;
  /**
   * By page number. The server's cursors lead only forwards.
   * @type {Map<number, string>}
   */
  cursors = new Map();
  /**
   * The work in progress. Replacing it ends that work.
   * @type {{kind: "read" | "count"} | undefined}
   */
  task;
  /** The provisional slices since the last read began, and when the latest arrived. */
  #effort = { slices: 0, at: 0 };

  /** @param {string} namespace @param {import("./api.js").Query} query @param {() => void} update */
  constructor(namespace, query, update) {
    this.namespace = namespace;
    this.query = query;
    this.update = update;
  }

  /** Whether an automatic refresh must wait. It rests after a long scan, because a server runs one at a time. */
  get isBusy() {
    return !!this.task || performance.now() < this.#effort.at + this.#effort.slices * REST_MS_PER_SLICE;
  }

  stop() {
    this.task = undefined;
    this.update();
  }

  /**
   * Reads a page. Without its cursor, it reads the pages before it first.
   * @param {number} number @param {string | undefined} cursor
   */
  read(number, cursor) {
    this.#effort.slices = 0;
    return this.#perform("read", async (scan) => {
      for (let at = cursor ? number : 1; at <= number; at++) {
        if (cursor) this.cursors.set(at, cursor);
        else this.cursors.delete(at);
        this.cursors.delete(at - CURSORS_MAX);
        const slice = await scan({ page: cursor }, Infinity, (partial) => {
          // A refresh keeps the complete result until it has a new one.
          if (at === number && (!this.result || this.result.scan?.resume)) this.result = partial;
        });
        if (!slice) return;
        if (!cursor && !slice.page) this.total = { value: slice.records.length, isExact: true };
        else if (this.total?.isExact && !fitsTotal(slice, at, this.total.value)) this.total = undefined;
        cursor = slice.page;
        if (at === number) this.result = slice;
        else if (!cursor) return void (this.result = { ...slice, records: [] });
      }
    });
  }

  async count(slices = COUNT_SLICES) {
    this.countError = undefined;
    await this.#perform("count", (scan) =>
      scan({ total: "true", values: "false", limit: 1, order: undefined }, slices, (slice) => {
        this.total = { value: slice.total ?? 0, isExact: !slice.scan?.resume };
      }),
    ).catch((error) => (this.countError = ApiError.from(error)));
  }

  /**
   * Resolves to the final slice, or to undefined if the scan ended before it.
   * @callback Scan
   * @param {import("./api.js").Query} more
   * @param {number} slices the most to read
   * @param {(slice: Slice) => void} show
   * @returns {Promise<Slice | undefined>}
   */

  /**
   * Returns false if the work was stopped or replaced.
   * @param {"read" | "count"} kind @param {(scan: Scan) => Promise<unknown>} work
   */
  async #perform(kind, work) {
    const task = (this.task = { kind });
    this.update();
    try {
      await work(async (more, slices, show) => {
        for (let [scan, done] = ["true", 0]; done < slices; done++) {
          const slice = await readSlice(this.namespace, { ...this.query, ...more, scan }).catch((error) => {
            // The server has forgotten the scan. A 503 makes the view start again after a pause.
            throw error.status === 412 ? new ApiError(503, error.code, "the search was interrupted") : error;
          });
          if (this.task !== task) break;
          show(slice);
          this.update();
          if (!slice.scan?.resume) return slice;
          this.#effort = { slices: this.#effort.slices + 1, at: performance.now() };
          scan = slice.scan.resume;
        }
        return undefined;
      });
      return this.task === task;
    } finally {
      if (this.task === task) this.stop();
    }
  }
}
