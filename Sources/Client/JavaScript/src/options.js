// SPDX-License-Identifier: Apache-2.0

const commonOptions =
  ['ack', 'wait', 'match', 'ifAbsent', 'idempotencyKey', 'retry', 'timeout', 'site'];
// The server refuses those that do not apply to an operation.
const fileOptions = [...commonOptions, 'type', 'ttl', 'series'];
const recordOptions = [...fileOptions, 'queue'];

/** Release 0.2.0 accepted any option in these calls, so an unknown one only causes a warning. */
const lenientOptions = {
  Site: ['token', 'servers', 'patience', 'timeout', 'name', 'queue', 'queueLimit', 'strict'],
  get: ['site'],
  list: ['prefix', 'values', 'site', 'servers'],
  live: ['prefix', 'onerror'],
  sql: ['seconds', 'partial', 'partition'],
  statement: ['partial', 'partition'],
  put: recordOptions,
  patch: recordOptions,
  delete: [...commonOptions, 'queue'],
  increment: [...recordOptions, 'floor'],
  batch: [...recordOptions, 'skipUnchanged'],
};

const knownOptions = {
  ...lenientOptions,
  scan: ['prefix', 'values', 'site'],
  liveQuery: ['onerror'],
  changes: ['since', 'prefix', 'values', 'site', 'signal'],
  putFile: fileOptions,
  deleteFile: commonOptions,
  getFile: ['start', 'end', 'site', 'signal'],
  fetch: ['headers', 'signal'],
};

/**
 * Returns a function that checks the options of a call, and returns those that the call takes.
 * @param {boolean} isStrict
 * @param {(message: string) => void} warn
 * @returns {<T extends object>(call: keyof typeof knownOptions, options?: T) => T}
 */
export const optionChecker = (isStrict, warn) => (call, options) => {
  const known = knownOptions[call];
  const checked = Object.assign({}, options);
  for (const [name, value] of Object.entries(checked)) {
    let message;
    if (!known.includes(name)) {
      message = `${call} has no option '${name}'; it takes ${known.join(', ')}`;
    } else if (['patience', 'timeout', 'queueLimit', 'start', 'end'].includes(name)) {
      if (!(Number(value ?? 0) >= 0)) message = `'${name}' must be a number from 0, not ${value}`;
    }
    if (!message) continue;
    if (isStrict || !(call in lenientOptions)) throw new TypeError(message);
    warn(message);
    Reflect.deleteProperty(checked, name);
  }
  return checked;
};
