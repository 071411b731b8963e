// SPDX-License-Identifier: Apache-2.0
import { operationsOf } from './rows.js';
import { isServerSpecific } from './verdicts.js';

/** During one pass through the queue, decides which writes must wait behind a deferred one. */
export class Ordering {
  #records = new Set();
  #namespaces = new Set();

  /** @param {Api.StoredWrite} write */
  mustWait(write) {
    const { namespaces, records } = targetsOf(write);
    return this.#namespaces.has(namespaces) || records.some(record => this.#records.has(record));
  }

  /** @param {Api.StoredWrite} write @param {unknown} [reason] */
  defer(write, reason) {
    const { namespaces, records } = targetsOf(write);
    if (isServerSpecific(reason)) this.#namespaces.add(namespaces);
    for (const record of records) this.#records.add(record);
  }
}

/**
 * Increments commute, so they are not among the records.
 * @param {Api.StoredWrite} write
 */
function targetsOf(write) {
  const writes = operationsOf(write);
  return {
    namespaces: [...new Set(writes.map(one => one.namespace))].sort().join(),
    records: writes.filter(one => one.op !== 'increment').map(one => `${one.namespace}/${one.key}`),
  };
}
