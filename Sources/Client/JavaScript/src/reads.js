// SPDX-License-Identifier: Apache-2.0
import { Refused } from './errors.js';
import { keyPath, namespacePath, queryString } from './paths.js';
import { decodeMatch, decodeRecord, decodeValue, parseExactly, stringify } from './values.js';
import { hasCode } from './verdicts.js';

/**
 * An unknown namespace is an error, and not a missing key.
 * @param {unknown} error
 */
export function nullIfMissing(error) {
  if (hasCode(error, 'not_found')) return null;
  throw error;
}

/** @param {string} path @param {unknown} json @param {Call['headers']} [headers] */
export const postJSON = (path, json, headers) => ({
  method: 'POST', path, body: stringify(json),
  headers: { 'Content-Type': 'application/json', ...headers },
});

/** @param {Failover} failover @param {{namespace: string, key: string, site?: string}} address */
export async function readRecord(failover, { namespace, key, site }) {
  const path = keyPath('records', namespace, key) + queryString({ site });
  const reply = await failover.read({ path }).catch(nullIfMissing);
  return reply && {
    value: decodeValue(reply.bytes, reply.headers.get('Content-Type')),
    bytes: reply.bytes,
    etag: reply.headers.get('ETag') ?? '',
    siblings: Number(reply.headers.get('Mesh-Siblings')),
    expires: reply.headers.get('Mesh-Expires') ?? undefined,
  };
}

/**
 * Yields the pages of a list, from one server for as long as it responds.
 * @param {Failover} failover
 * @param {string} namespace
 * @param {Api.ListOptions & Routing} options
 * @returns {AsyncGenerator<{server: string, records: Api.ListedRecord[]}>}
 */
export async function* listPages(failover, namespace, { prefix, values, site, ...routing }) {
  // Older servers do not know the parameter `values`, so its default is not sent.
  const parameters = { prefix, site, limit: 1000, values: values === true ? null : values };
  let after;
  do {
    /** @type {string} */
    const path = namespacePath('records', namespace) + queryString({ ...parameters, after });
    const { server, text } = await failover.read({ path, ...routing });
    /** @type {{records: unknown[], next?: string}} */
    const page = JSON.parse(text);
    yield { server, records: page.records.map(decodeRecord) };
    [after, routing.preferred] = [page.next, server];
  } while (after);
}

/** @param {string} namespace @param {Api.Query} query @returns {PagedQuery} */
export const jsonQuery = (namespace, query) => ({
  isRanked: Boolean(query.text && !query.sort),
  call: (page = query.page) => postJSON(namespacePath('query', namespace), { ...query, page }),
});

/** @param {string} namespace @param {Record<string, any>} filters @returns {PagedQuery} */
export const urlQuery = (namespace, filters) => ({
  isRanked: Boolean(filters.text && !filters.order),
  call(page = filters.page) {
    // Without any query parameter, the URL would be that of a plain list.
    const total = filters.total ?? false;
    return { path: namespacePath('records', namespace) + queryString({ ...filters, total, page }) };
  },
});

/** @implements {Api.Page} */
export class Page {
  /** @type {string | undefined} */
  page;
  #read;

  /** @param {Failover} failover @param {PagedQuery} query @param {Reply} reply */
  constructor(failover, query, { server, text }) {
    const result = parseExactly(text);
    Object.assign(this, result);
    /** @type {Api.Match[]} */
    this.records = result.records.map(decodeMatch);
    // The token of a ranked result counts rows, and another server may rank them differently.
    const routing = query.isRanked ? { servers: [server] } : { preferred: server };
    this.#read = async () =>
      new Page(failover, query, await failover.read({ ...query.call(this.page), ...routing }));
  }

  /** @returns {Promise<Page | null>} */
  async next() { return this.page ? this.#read() : null; }

  async *[Symbol.asyncIterator]() {
    yield* this.records;
    for (let page = await this.next(); page; page = await page.next()) yield* page.records;
  }
}

/** @param {Reply} reply @param {boolean} [allowsPartial] @returns {Api.Rows} */
export function decodeRows(reply, allowsPartial) {
  const result = parseExactly(reply.text);
  if (!result.cut || allowsPartial) return result;
  const detail =
    `the result was cut after ${result.rows.length} rows; read it in parts with WHERE and LIMIT`;
  throw new Refused({ code: 'limit', detail }, 413);
}
