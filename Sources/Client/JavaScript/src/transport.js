// SPDX-License-Identifier: Apache-2.0
/* global fetch, Headers, performance, TextDecoder */
import { Refused } from './errors.js';
import { childController, sleep } from './tasks.js';

const throttledAttemptsMax = 10;
/** An idle feed sends a heartbeat every 15 s. */
const streamWatch = { limit: 40_000, missesMax: 1 };
/** `fetch` hides the progress of an upload, which can also delay the probes. */
const uploadWatch = { limit: 30 * 60_000, missesMax: 3 };

/** Sends one request to one server, and gives up if that server stops responding. */
export class Transport {
  #directory;
  #settings;
  /**
   * When each throttling server accepts requests again.
   * @type {Map<string, number>}
   */
  #resumesAt = new Map();

  /** @param {Directory} directory @param {Settings} settings */
  constructor(directory, settings) {
    this.#directory = directory;
    this.#settings = settings;
  }

  /**
   * Throws `Refused`, or the connection's error.
   * @param {string} server
   * @param {Call} call
   */
  async send(server, call) {
    for (let attempt = 1; ; attempt++) {
      const pause = (this.#resumesAt.get(server) ?? 0) - performance.now();
      if (pause > 0) await sleep(pause, call.signal);
      const reply = await this.#exchange(server, call);
      if (reply.status < 400) {
        const warning = reply.headers.get('Mesh-Warning');
        if (warning) this.#settings.warn(warning);
        return reply;
      }
      if (reply.status !== 429) throw refusalOf(reply);
      const seconds = Math.min(Number(reply.headers.get('Retry-After')) || 1, 60);
      const resumesAt = performance.now() + seconds * 1000;
      this.#resumesAt.set(server, resumesAt);
      const isTooLate = resumesAt > (call.deadline ?? Infinity);
      if (isTooLate || attempt === throttledAttemptsMax) throw refusalOf(reply);
    }
  }

  /** @param {string} server @param {Call} call @returns {Promise<Reply>} */
  async #exchange(server, call) {
    const { token, patience, closed } = this.#settings;
    const headers = new Headers({ Accept: 'application/json' });
    if (token) headers.set('Authorization', `Bearer ${token}`);
    for (const [name, value] of Object.entries(call.headers ?? {})) {
      if (value) headers.set(name, value);
    }
    const connection = childController(closed, call.signal);
    const close = () => connection.abort();
    const receive = async () => {
      const { method, body, cache = 'no-store' } = call;
      const { signal } = connection;
      const response = await fetch(server + call.path, { method, headers, body, cache, signal });
      const reader = call.isStream && response.ok ? response.body?.getReader() : null;
      const bytes = new Uint8Array(reader ? [] : await response.arrayBuffer());
      if (!reader) close();
      const read = async () =>
        reader ? (await this.#watch(reader.read(), server, streamWatch)).value : undefined;
      const text = new TextDecoder().decode(bytes);
      const { status } = response;
      return { server, status, headers: response.headers, bytes, text, read, close };
    };
    try {
      const limit = patience + (call.delay ?? 0);
      return await this.#watch(receive(), server, call.isUpload ? uploadWatch : { limit });
    } catch (error) {
      close();
      throw error;
    }
  }

  /**
   * Awaits an operation for up to `limit` milliseconds. A paused server keeps its connections
   * open, so a long wait also ends after `missesMax` consecutive probes have failed.
   * @template T
   * @param {Promise<T>} operation
   * @param {string} server
   * @param {{limit: number, missesMax?: number}} rules
   */
  async #watch(operation, server, { limit, missesMax }) {
    const watch = childController();
    const probeUntilDead = async () => {
      for (let misses = 0; misses !== missesMax;) {
        await sleep(Math.max(this.#settings.patience, 1000), watch.signal);
        if (watch.signal.aborted) return;
        misses = await this.#directory.probe(server).then(() => 0, () => misses + 1);
      }
    };
    const alarms = [sleep(limit, watch.signal), ...(missesMax ? [probeUntilDead()] : [])];
    const alarm = Promise.race(alarms).then(() => { throw new Error(`${server} timed out`); });
    try {
      return await Promise.race([operation, alarm]);
    } catch (error) {
      if (error.name !== 'AbortError') this.#directory.failed(server);
      throw error;
    } finally {
      watch.abort();
    }
  }
}

/** @param {Reply} reply */
function refusalOf({ text, status }) {
  let problem;
  try { problem = JSON.parse(text) ?? {}; } catch { problem = {}; }
  // Servers up to 0.2.0 have no files, and only this text tells that from a missing file.
  if (String(problem.detail).startsWith('there is nothing at /v1/files/')) {
    problem = { code: 'not_implemented', detail: 'files need a server of release 0.3.0 or later' };
  }
  return new Refused(problem, status);
}
