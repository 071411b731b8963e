// SPDX-License-Identifier: Apache-2.0
// The states of a stored write, and how it appears to the application.
/* global Blob, btoa, URLSearchParams */

/**
 * Earlier releases stored no ID.
 * @param {Api.StoredWrite} write
 */
export const writeID = write => write.id ?? write.name;

/**
 * Earlier releases did not record their attempts, so their rows count as sent.
 * @param {Api.StoredWrite} write
 */
export const mayBeApplied = write => write.sender !== null || Boolean(write.isShared);

/**
 * Like `mayBeApplied`, but also for a refused write.
 * @param {Api.StoredWrite & {isOutcomeUnknown?: boolean}} write
 */
export const isSent = write => write.isOutcomeUnknown ?? mayBeApplied(write);

/**
 * Returns how many milliseconds the call that made the write may still wait. If the row disappears
 * in that time, the call sends the write to learn its outcome, so it cannot be cancelled yet.
 * @param {Api.StoredWrite} write
 */
export const timeAwaited = write => Math.max((write.awaitedUntil ?? 0) - Date.now(), 0);

/**
 * Returns the row that must be on disk before a client sends the write.
 * @param {Api.StoredWrite} write
 * @param {string} sender
 * @param {Api.Owner} owner
 * @returns {Api.StoredWrite}
 */
export function claimedRow(write, sender, owner) {
  if (write.sender === sender) return write;
  const isShared = mayBeApplied(write) || (write.author !== sender && timeAwaited(write) > 0);
  return { ...write, sender, owner, isShared };
}

/**
 * Returns the row for a write of which this sender's attempts have had no effect.
 * @param {Api.StoredWrite} write
 * @param {string} sender
 * @param {Api.Owner} [owner]
 * @returns {Api.StoredWrite}
 */
export const releasedRow = (write, sender, owner) =>
  write.sender === sender && !write.isShared ? { ...write, sender: null, owner } : write;

/** @type {Record<string, string>} */
const operationsByMethod = { PUT: 'put', PATCH: 'patch', DELETE: 'delete', POST: 'increment' };

/**
 * Returns the writes of a request as in a batch, but a single write without its value.
 * @param {Api.StoredWrite} write
 * @returns {any[]}
 */
export function operationsOf({ method, path, body }) {
  const [, , resource, namespace, ...key] = path.split('?')[0].split('/').map(decodeURIComponent);
  if (resource === 'batch') return [JSON.parse(String(body)).writes].flat().filter(Boolean);
  const op = operationsByMethod[method];
  return [{ op, namespace, key: (op === 'increment' ? key.slice(0, -1) : key).join('/') }];
}

/**
 * @template {Api.StoredWrite & {isOutcomeUnknown?: boolean}} Row
 * @param {Row} write
 * @returns {Promise<Row & Api.PendingWrite>}
 */
export async function describeRow(write) {
  const writes = operationsOf(write);
  if (!write.path.startsWith('/v1/batch')) {
    const query = new URLSearchParams(write.path.split('?')[1]);
    const options = Object.entries({
      if_match: write.match, if_absent: write.ifAbsent,
      ttl: query.get('ttl'), series: query.get('series'),
    }).filter(([, value]) => value);
    Object.assign(writes[0], await contentOfRow(write), Object.fromEntries(options));
  }
  return { ...write, id: writeID(write), writes, sent: isSent(write) };
}

/** @param {Api.StoredWrite} write */
async function contentOfRow({ method, type, body }) {
  if (!body) return {};
  if (body instanceof Blob) {
    const bytes = new Uint8Array(await body.arrayBuffer());
    const base64 = btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join(''));
    return { base64, content_type: type };
  }
  if (method === 'PUT' && type !== 'application/json') return { text: body, content_type: type };
  return method === 'POST' ? JSON.parse(body) : { value: JSON.parse(body) };
}
