// SPDX-License-Identifier: Apache-2.0
/* global console, process */
import { readFile, writeFile } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { fileQueue, OutcomeUnknown, Refused, Site, Unreachable } from 'holdfast-client';

let site;
const print = message => console.log(JSON.stringify(message));
const written = result => result.kept ? { queued: true } : result;
const queryOf = ({ field, below, limit }) =>
  ({ selector: { [field]: { $lt: below } }, sort: [field], limit });

function describe(error) {
  const detail = String(error);
  if (error instanceof OutcomeUnknown) {
    return { error: 'unknown', idempotency_key: error.idempotencyKey, detail };
  }
  if (error instanceof Refused) return { error: 'refused', code: error.code, detail };
  return { error: error instanceof Unreachable ? 'unreachable' : 'other', detail };
}

async function keysOf(records) {
  const keys = [];
  for await (const { key } of records) keys.push(key);
  return keys;
}

async function follow({ id, namespace, since }) {
  for await (const { checkpoint, key, deleted = false } of site.changes(namespace, { since })) {
    print(checkpoint ? { id, checkpoint } : { id, key, deleted });
  }
}

const operations = {
  open({ servers, token, patience_ms: patience, timeout_ms: timeout, queue }) {
    site = new Site({ servers, token, patience, timeout, queue: queue && fileQueue(queue) });
  },
  get: ({ namespace, key }) => site.get(namespace, key),
  put: ({ namespace, key, value, ...rest }) => site.put(namespace, key, value, rest).then(written),
  delete: ({ namespace, key, ...rest }) => site.delete(namespace, key, rest).then(written),
  increment: ({ namespace, key, by, ...rest }) =>
    site.increment(namespace, key, by, rest).then(written),
  batch: ({ writes, ...rest }) => site.batch(writes, rest).then(written),
  list: ({ namespace, prefix }) => keysOf(site.scan(namespace, { prefix })),
  query: request => site.query(request.namespace, queryOf(request)).then(keysOf),
  put_file: async ({ namespace, key, path, ...rest }) =>
    site.putFile(namespace, key, await readFile(path), rest),
  get_file: async ({ namespace, key, path }) =>
    writeFile(path, (await site.getFile(namespace, key)).body),
  feed(request) { follow(request).catch(error => print({ id: request.id, ...describe(error) })); },
  live({ id, namespace, ...query }) {
    const show = page => print({ id, keys: page.records.map(record => record.key) });
    const onerror = error => print({ id, ...describe(error) });
    site.liveQuery(namespace, queryOf(query), show, { onerror });
  },
  flush: () => site.flush(),
};

for await (const line of createInterface({ input: process.stdin })) {
  const { op, idempotency_key: idempotencyKey, ...request } = JSON.parse(line);
  try {
    print({ ok: await operations[op]({ ...request, idempotencyKey }) ?? null });
  } catch (error) {
    print(describe(error));
  }
}
site?.close();
