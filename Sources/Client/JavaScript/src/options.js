// SPDX-License-Identifier: Apache-2.0
import { checkETag, resemblesCondition } from './conditions.js';

const commonOptions =
  ['ack', 'wait', 'ifMatch', 'ifAbsent', 'idempotencyKey', 'retry', 'origin', 'timeout', 'site'];
// The server refuses those that do not apply to an operation.
const fileOptions = [...commonOptions, 'contentType', 'ttl', 'series'];
const recordOptions = [...fileOptions, 'queue'];

/** Release 0.2.0 accepted any option in these calls, so an unknown one only causes a warning. */
const lenientOptions = {
  Site: ['token', 'servers', 'patience', 'timeout', 'name', 'queue', 'queueLimit', 'strict'],
  get: ['site'],
  list: ['prefix', 'after', 'values', 'site', 'servers'],
  live: ['prefix', 'onerror'],
  sql: ['seconds', 'partial', 'partition'],
  statement: ['partial', 'partition'],
  put: recordOptions,
  patch: recordOptions,
  delete: [...commonOptions, 'queue'],
  increment: [...recordOptions, 'floor', 'holder', 'rights'],
  batch: [...recordOptions, 'skipUnchanged'],
};

const knownOptions = {
  ...lenientOptions,
  records: ['prefix', 'after', 'values', 'site'],
  liveQuery: ['onerror'],
  changes: ['since', 'prefix', 'values', 'site', 'signal'],
  putFile: fileOptions,
  deleteFile: commonOptions,
  getFile: ['start', 'end', 'site', 'signal'],
  fetch: ['headers', 'signal'],
  delegate: ['name', 'allow', 'ttl', 'maxBytes', 'rate', 'previous'],
  lease: ['majority', 'signal'],
  consume: ['prefix', 'majority', 'signal', 'onerror'],
};

const formerNames = new Map([['match', 'ifMatch'], ['type', 'contentType']]);

/** @param {string} name */
const foldName = name => (formerNames.get(name) ?? name).replace(/[-_]/g, '').toLowerCase();

/**
 * Finds a name in any case, so that `if_match` and `ifMatch` both work everywhere.
 * @param {string} name
 * @param {string[]} known
 */
const spellingOf = (name, known) => known.find(one => foldName(one) === foldName(name));

/** @param {object} members */
const requiresAbsence = members =>
  Object.entries(members).some(([name, value]) => value && foldName(name) === 'ifabsent');

/**
 * Returns a function that checks the options of a call, and returns those that the call takes
 * under their current names.
 * @param {boolean} isStrict
 * @param {(message: string) => void} warn
 * @returns {<T extends object>(call: keyof typeof knownOptions, options?: T) => T}
 */
export const optionChecker = (isStrict, warn) => (call, options) => {
  const known = knownOptions[call];
  const isWrite = known.includes('ifMatch');
  if (isWrite && typeof options === 'string') {
    throw new TypeError(`the options of ${call} must be an object, such as { ifMatch: etag }`);
  }
  /** @type {any} */
  const checked = {};
  for (const [given, value] of Object.entries(options ?? {})) {
    const name = spellingOf(given, known);
    if (name === 'ifMatch' && !requiresAbsence(options ?? {})) {
      checkETag(given, value, given === 'match' ? warn : null);
    }
    const isNumeric = ['patience', 'timeout', 'queueLimit', 'start', 'end'].includes(name ?? '');
    if (name && (!isNumeric || Number(value ?? 0) >= 0)) {
      checked[name] ||= value;
      continue;
    }
    const message = name ? `'${name}' must be a number from 0, not ${value}`
      : `${call} has no option '${given}'; it takes ${known.join(', ')}`;
    const isUnsafe = isWrite && resemblesCondition(given, ['increment', 'batch'].includes(call));
    if (isStrict || isUnsafe || !(call in lenientOptions)) throw new TypeError(message);
    warn(message);
  }
  return checked;
};

/**
 * Gives one write of a batch the API's names. The server refuses unknown members, but JSON omits
 * those that are undefined.
 * @param {Api.BatchWrite} write
 * @param {(message: string) => void} warn
 */
export function checkBatchWrite(write, warn) {
  if (!write || typeof write !== 'object' || 'toJSON' in write) return write;
  /** @type {Record<string, unknown>} */
  const checked = {};
  for (const [given, value] of Object.entries(write)) {
    const name = spellingOf(given, ['if_match', 'if_absent', 'content_type', 'floor']);
    if (!name && resemblesCondition(given, true)) {
      throw new TypeError(`a write has no member '${given}'; use ifMatch, ifAbsent or floor`);
    }
    if (name === 'if_match' && !requiresAbsence(write)) {
      checkETag(given, value, given === name ? warn : null);
    }
    // Servers up to 0.3.0 take the quotes for a part of the ETag.
    const isETag = name === 'if_match' && typeof value === 'string';
    checked[name ?? given] ||= isETag ? value.replace(/^"(\w+)"$/, '$1') : value;
  }
  return checked;
}
