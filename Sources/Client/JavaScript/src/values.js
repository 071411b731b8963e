// SPDX-License-Identifier: Apache-2.0
// Converts between an application's values and the API's JSON and bytes.
/* global atob, Blob, TextDecoder, TextEncoder */

/** @param {string} text @param {string | null} type */
function parseIfJSON(text, type) {
  if (!/^application\/([^;]*\+)?json\s*(;|$)/i.test(type ?? '')) return text;
  try { return JSON.parse(text); } catch { return text; }
}

/** @param {Uint8Array} bytes @param {string | null} type */
export function decodeValue(bytes, type) {
  const decoder = new TextDecoder('utf-8', { fatal: true });
  try { return parseIfJSON(decoder.decode(bytes), type); } catch { return bytes; }
}

/**
 * A record of a list or of the feed.
 * @param {any} record
 * @returns {Api.ListedRecord}
 */
export function decodeRecord(record) {
  const isText = record.text !== undefined;
  const value = isText ? parseIfJSON(record.text, record.content_type) : record.base64;
  const get = () => isText
    ? new TextEncoder().encode(record.text)
    : Uint8Array.from(atob(record.base64 ?? ''), byte => byte.charCodeAt(0));
  return Object.defineProperty({ ...record, value }, 'bytes', { get });
}

/**
 * A record of a query's result.
 * @param {any} record
 * @returns {Api.Match}
 */
export function decodeMatch(record) {
  const value = 'value' in record ? record.value : record.text ?? record.base64;
  return { ...record, value, ...(record.joined && { joined: record.joined.map(decodeMatch) }) };
}

/**
 * An integer that a number would round becomes a BigInt, if revivers receive the source text.
 * @param {string} text
 */
export function parseExactly(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_, value, { source = '' } = {}) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value);
}

/**
 * A BigInt keeps all its digits, or throws without JSON.rawJSON.
 * @param {unknown} value
 */
export const stringify = value => JSON.stringify(value, (_, member) =>
  typeof member === 'bigint' && JSON.rawJSON ? JSON.rawJSON(String(member)) : member);

/**
 * Returns null unless the value is binary.
 * @param {unknown} value
 */
export function asBlob(value) {
  if (value instanceof Blob) return value;
  return value instanceof ArrayBuffer || ArrayBuffer.isView(value) ? new Blob([value]) : null;
}
