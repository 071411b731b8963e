// SPDX-License-Identifier: Apache-2.0
/* global Headers, ReadableStream, Response */
import { Refused, Unreachable } from './errors.js';
import { nullIfMissing } from './reads.js';
import { metadataOf } from './results.js';
import { childController } from './tasks.js';

/** A download fails after this many connections in a row have brought no byte. */
const resumptionsMax = 3;
/** Reading ahead reveals the progress of a download that the application does not read yet. */
const readAheadBytes = 4 * 1024 * 1024;

/**
 * The body of a reply. If the connection fails, any server with the same version sends the rest.
 * @param {Failover} failover
 * @param {Call} call
 * @param {Reply} reply
 * @returns {ReadableStream<Uint8Array>}
 */
function resumableBody(failover, call, reply) {
  const etag = reply.headers.get('ETag');
  const range = reply.headers.get('Content-Range') ?? '';
  const [, first = 0, last = ''] = /(\d+)-(\d+)/.exec(range) ?? [];
  const cancelled = childController();
  let offset = Number(first);

  async function read() {
    for (let resumptions = 0; ; resumptions++) {
      try {
        return await reply.read();
      } catch (error) {
        reply.close();
        cancelled.signal.throwIfAborted();
        if (!etag || resumptions === resumptionsMax) throw new Unreachable(error);
      }
      const headers = { 'Range': `bytes=${offset}-${last}`, 'If-Range': etag };
      reply = await failover.read({ ...call, headers, cache: 'no-store' });
      cancelled.signal.throwIfAborted();
      if (reply.status !== 206 || reply.headers.get('ETag') !== etag) {
        const detail = 'the download was interrupted, and the server now has another version';
        throw new Refused({ code: 'precondition_failed', detail }, 412);
      }
    }
  }

  return new ReadableStream({
    async pull(stream) {
      let chunk;
      try { chunk = await read(); } finally { if (!chunk) reply.close(); }
      if (!chunk) return stream.close();
      offset += chunk.length;
      stream.enqueue(chunk);
    },
    cancel() {
      cancelled.abort();
      reply.close();
    },
  }, { highWaterMark: readAheadBytes, size: chunk => chunk.length });
}

/**
 * @param {Failover} failover
 * @param {string} path
 * @param {Api.DownloadOptions} options
 * @returns {Promise<Api.Download | null>}
 */
export async function downloadFile(failover, path, { start = 0, end, signal }) {
  if (!Number.isInteger(start) || (end !== undefined && !(Number.isInteger(end) && end > start))) {
    throw new RangeError(`'start' and 'end' must be ascending integers, not ${start} and ${end}`);
  }
  const range = start || end ? `bytes=${start}-${end ? end - 1 : ''}` : null;
  const call = { path, headers: { Accept: '*/*', Range: range }, isStream: true, signal };
  const reply = await failover.read(call).catch(nullIfMissing);
  if (!reply) return null;
  const { headers } = reply;
  const type = headers.get('Content-Type') ?? '';
  const body = resumableBody(failover, call, reply);
  return {
    size: Number(headers.get('Content-Range')?.split('/')[1] ?? headers.get('Content-Length')),
    type,
    ...metadataOf(reply),
    body,
    blob: () => new Response(body, { headers: { 'Content-Type': type } }).blob(),
  };
}

/** @param {Failover} failover @param {string} path @param {Api.FetchOptions} options */
export async function fetchPath(failover, path, { headers, signal }) {
  // Anything else could extend the server's host name, and send the token elsewhere.
  if (!String(path).startsWith('/')) throw new TypeError(`'${path}' does not start with '/'`);
  const fields = { accept: '*/*', ...Object.fromEntries(new Headers(headers)) };
  /** @type {Call} */
  const call = { path, headers: fields, isStream: true, cache: 'default', signal };
  try {
    const reply = await failover.read(call);
    const isEmpty = [204, 304].includes(reply.status);
    if (isEmpty) reply.close();
    const response = new Response(isEmpty ? null : resumableBody(failover, call, reply), reply);
    // CORS hides the server's own header, without which a stored value could run as a page.
    if (!path.startsWith('/content/')) {
      response.headers.append('Content-Security-Policy', 'sandbox');
    }
    return response;
  } catch (error) {
    if (!(error instanceof Refused)) throw error;
    const type = { 'Content-Type': 'application/problem+json' };
    return new Response(JSON.stringify(error.problem), { status: error.status, headers: type });
  }
}
