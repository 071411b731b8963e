// SPDX-License-Identifier: Apache-2.0
/* global Blob, crypto, Headers, performance */
import { OutcomeUnknown, Refused } from './errors.js';
import { queryString } from './paths.js';
import { resultOf } from './results.js';
import { backoff, sleep } from './tasks.js';
import { asBlob, stringify } from './values.js';
import { Attempts, isTransient } from './verdicts.js';

const requestBytesMax = 4 * 960 * 1024;
const fileBytesMax = 64 * 1024 * 1024;

/** Pages without TLS have no crypto.randomUUID. */
export const randomID = () => [...crypto.getRandomValues(new Uint8Array(16))]
  .map(byte => byte.toString(16).padStart(2, '0')).join('');

/**
 * Reads '500ms' or '2s'. The server refuses any other form.
 * @param {string} wait
 */
const waitMilliseconds = wait => (parseInt(wait, 10) || 0) * (/ms$/.test(wait) ? 1 : 1000);

/** @param {string} path */
const isFilePath = path => path.startsWith('/v1/files/');

/**
 * Fixes the bytes and the key of a write. A write that cannot be sent fails here, because later
 * it would look like an outage.
 * @param {WriteRequest} request
 * @param {Api.PutOptions & Api.BatchOptions} options
 * @returns {Api.StoredWrite}
 */
export function prepareWrite({ method, path, value }, options) {
  const { ack, wait, ttl, series, site, ifAbsent, idempotencyKey, ifMatch: match = null } = options;
  const blob = asBlob(value);
  const body = blob ?? stringify(value) ?? null;
  const limit = isFilePath(path) ? fileBytesMax : requestBytesMax;
  if ((blob ?? new Blob([body ?? ''])).size > limit) {
    const detail = `the request exceeds ${limit} bytes; putFile takes up to 64 MiB`;
    throw new Refused({ code: 'too_large', detail }, 413);
  }
  if (idempotencyKey?.trim() === '') throw new TypeError("'idempotencyKey' must not be empty");
  const write = {
    name: idempotencyKey ?? randomID(),
    method,
    path: path + queryString({ ack, wait, ttl, series, site }),
    type: options.contentType ??
      (blob ? blob.type || 'application/octet-stream' : 'application/json'),
    match,
    ifAbsent,
    origin: options.origin,
    skipUnchanged: options.skipUnchanged,
    body,
    delay: waitMilliseconds(wait ?? '500ms'),
    isShared: options.retry ?? Boolean(idempotencyKey),
  };
  for (const field of [write.type, write.name, match, write.origin]) {
    new Headers({ field: field ?? '' });
  }
  return write;
}

/** Sends one write as often as necessary, and remembers what became of its attempts. */
export class Delivery {
  #failover;
  #write;
  #headers;
  #attempts = new Attempts();

  /**
   * @param {Failover} failover
   * @param {Api.StoredWrite} write
   * @param {Call['headers']} [headers] those that a stored write cannot have
   */
  constructor(failover, write, headers) {
    this.#failover = failover;
    this.#headers = headers;
    this.#write = write;
    /** Whether another page or process may have sent the write. */
    this.isShared = Boolean(write.isShared);
  }

  /** Whether every attempt is known to have had no effect. */
  get isUnapplied() { return !this.isShared && !this.#attempts.hasUnanswered; }

  /**
   * Tries all servers, repeatedly for up to `timeout` milliseconds.
   * @param {number} timeout
   * @returns {Promise<Api.Written>}
   */
  async send(timeout) {
    const { directory, settings } = this.#failover;
    const call = { ...this.#call(), deadline: performance.now() + (timeout || Infinity) };
    settings.closed.throwIfAborted();
    for (let failures = 0; ; failures++) {
      if (this.isShared) {
        await directory.refresh();
        this.#attempts.assumeSentTo(directory.servers);
      }
      try {
        const reply = await this.#failover.round(call, this.#attempts);
        return { replayed: false, ...resultOf(reply, JSON.parse(reply.text || '{}')) };
      } catch (error) {
        // A success whose body cannot be read is as good as no response.
        if (error instanceof SyntaxError) this.isShared = true;
        const isInDoubt = this.#attempts.isInDoubt || error instanceof SyntaxError;
        const pause = backoff(failures);
        const hasTime = timeout > 0 && performance.now() + pause < call.deadline;
        if (!hasTime || settings.closed.aborted || !(isInDoubt || isTransient(error))) {
          const retry = () => this.send(timeout || settings.timeout);
          if (!isInDoubt) throw error;
          throw new OutcomeUnknown(error, this.#write.name, retry, !this.isUnapplied);
        }
        await sleep(pause);
      }
    }
  }

  #call() {
    const { name, method, path, type, match, ifAbsent, body, delay } = this.#write;
    const headers = {
      ...this.#headers,
      'Idempotency-Key': name,
      'Content-Type': body === null ? null : type,
      'If-Match': match,
      'If-None-Match': ifAbsent ? '*' : null,
      'Mesh-Origin': this.#write.origin,
      Prefer: this.#write.skipUnchanged ? 'skip-unchanged' : null,
    };
    return { method, path, headers, body, delay };
  }
}
