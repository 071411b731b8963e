// SPDX-License-Identifier: Apache-2.0
// Requests to the HTTP API of the server that served this page.
/* global fetch, AbortController, TextDecoderStream, setTimeout, clearTimeout */

const TIMEOUT_SECONDS = 12;
const BODY_TIMEOUT_SECONDS = 120;

/** Published pages may share this origin, with its cookies and storage, so the token lives only here. */
let token = "";
let clockOffset = 0;
/** @type {(reason: string) => void} */
let onRejected = () => {};

/** @param {string} secret empty for none @param {typeof onRejected} rejected called when the server responds 401 */
export function authorize(secret, rejected = () => {}) {
  token = secret;
  onRejected = rejected;
}

/**
 * By path: why the latest response lacks the sites of some partitions.
 * @type {Map<string, string>}
 */
export const partial = new Map();

/** The server's time. A phone's own clock may be wrong. */
export const now = () => Date.now() + clockOffset;

export class ApiError extends Error {
  /** @param {number} status 0 if there was no response @param {string} code @param {string} message */
  constructor(status, code, message, retrySeconds = 0) {
    super(message);
    this.status = status;
    this.code = code;
    this.retrySeconds = retrySeconds;
  }

  /** @param {unknown} error */
  static from(error) {
    return error instanceof ApiError ? error : new ApiError(-1, "console", String(error));
  }
}

const unreachable = () => new ApiError(0, "unreachable", "the server did not respond");

/** @typedef {{[name: string]: string | string[] | number | undefined}} Query */

/**
 * Joins encoded path segments and a query. Empty parameters are left out, and an array repeats its parameter.
 * @param {string[]} segments
 * @param {Query} query
 */
export function url(segments, query = {}) {
  const pairs = Object.entries(query)
    .flatMap(([name, values]) => [values].flat().map((value) => [name, value]))
    .filter(([, value]) => value !== undefined && value !== "");
  const search = pairs.map((pair) => pair.map((part) => encodeURIComponent(String(part))).join("=")).join("&");
  return `/${segments.map(encodeURIComponent).join("/")}${search && "?"}${search}`;
}

/**
 * @typedef {object} Options
 * @property {Query} [query]
 * @property {BodyInit} [body]
 * @property {{[name: string]: string}} [headers]
 * @property {AbortSignal} [signal] ends a stream, whose body has no time limit
 * @property {boolean} [keepalive] lets the request outlive the page
 * @property {number} [timeout] seconds until the response must begin
 */

/** @param {string} method @param {string[]} path the segments after /v1 @param {Options} options */
export async function request(method, path, { query, body, headers, signal, keepalive, timeout = TIMEOUT_SECONDS } = {}) {
  if (path.some((segment) => /^\.\.?$/.test(segment))) {
    throw new ApiError(400, "bad_key", "a browser cannot address the keys . and ..; use meshctl");
  }
  const [sentWith, control] = [token, new AbortController()];
  const timer = setTimeout(() => control.abort(), timeout * 1000);
  signal?.addEventListener("abort", () => control.abort(), { once: true });
  const response = await fetch(url(["v1", ...path], query), {
    method,
    body,
    headers: {
      ...headers,
      ...(token && { Authorization: `Bearer ${token}` }),
      ...(method !== "GET" && { "Mesh-Audit": "1" }),
    },
    signal: control.signal,
    keepalive,
    // Other pages of this origin can set the session cookie and read the HTTP cache.
    credentials: "omit",
    cache: "no-store",
  }).catch(() => null);
  clearTimeout(timer);
  if (!response) throw unreachable();
  if (!signal) setTimeout(() => control.abort(), BODY_TIMEOUT_SECONDS * 1000);
  const offset = Date.parse(response.headers.get("Date") ?? "") - Date.now();
  clockOffset = Math.abs(offset) > 5000 ? offset : 0;
  if (response.headers.has("Mesh-Partial")) partial.set(path.join("/"), response.headers.get("Mesh-Warning") ?? "");
  else partial.delete(path.join("/"));
  if (response.ok) return response;
  const problem = await response.json().catch(() => ({}));
  const message = problem.detail ?? `the server responded ${response.status}`;
  if (response.status === 401 && sentWith === token) onRejected(message);
  throw new ApiError(
    response.status,
    problem.code ?? "http",
    message,
    Number(response.headers.get("Retry-After")) || 0,
  );
}

/**
 * The whole body of a response.
 * @param {Response} response
 */
export const text = (response) => response.text().catch(() => Promise.reject(unreachable()));

/** @param {string[]} path @param {Query} [query] @param {Options["headers"]} [headers] @returns {Promise<any>} */
export const get = async (path, query, headers) =>
  JSON.parse(await text(await request("GET", path, { query, headers })));

/** @param {string[]} path @param {Query} [query] @returns {Promise<any>} */
export const post = async (path, query) =>
  JSON.parse((await text(await request("POST", path, { query, timeout: 120 }))) || "{}");

/**
 * Yields the non-empty lines of a response as they arrive.
 * @param {Response} response
 */
export async function* lines(response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { done, value } = await reader.read().catch(() => Promise.reject(unreachable()));
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop() ?? "";
    yield* parts.filter(Boolean);
  }
}
