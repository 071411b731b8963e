// SPDX-License-Identifier: Apache-2.0
// Stored values, handled without rounding a number or changing a byte.
/* global atob, btoa, crypto, TextEncoder */

const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{[]\s*[}\]]|[{}[\],:]|[^\s{}[\],:"]+/g;
const INDENT_MAX = 20;

export const randomId = () => [...crypto.getRandomValues(new Uint32Array(4))].map((part) => part.toString(36)).join("");

/** Prefixes a string that stands for a number. It is random, so that no stored string has it. */
const MARK = randomId();

/**
 * Like JSON.parse, but a number that a double would change stays text until `stringifyExact`.
 * @param {string} json
 */
export const parseExact = (json) =>
  JSON.parse(
    json.replace(JSON_TOKEN, (token) =>
      /^-?\d/.test(token) && String(Number(token)) !== token ? `"${MARK}${token}"` : token,
    ),
  );

/** @param {unknown} value */
export const stringifyExact = (value) => JSON.stringify(value).replace(new RegExp(`"${MARK}([^"]*)"`, "g"), "$1");

/**
 * A cell of a table that `parseExact` read.
 * @param {unknown} value
 */
export const cellText = (value) => (typeof value === "string" ? value.replace(MARK, "") : stringifyExact(value));

/**
 * The digits of a number that `parseExact` read; undefined for any other value.
 * @param {unknown} value
 */
export const numberText = (value) =>
  typeof value === "number" || (typeof value === "string" && value.startsWith(MARK)) ? cellText(value) : undefined;

/** @param {unknown} value @returns {value is {[field: string]: unknown}} */
export const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);

/**
 * Indents JSON without interpreting it.
 * @param {string} json returned unchanged if it is not valid
 */
export function indent(json) {
  try {
    JSON.parse(json);
  } catch {
    return json;
  }
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.max(0, Math.min(depth, INDENT_MAX)))}`;
  return (json.match(JSON_TOKEN) ?? [])
    .map((token) => {
      if (token === "{" || token === "[") return (depth++, token + newline());
      if (token === "}" || token === "]") return (depth--, newline() + token);
      return token === "," ? token + newline() : token === ":" ? ": " : token;
    })
    .join("");
}

/** @param {string | undefined} type */
export const isJson = (type) => /^application\/([\w.-]+\+)?json\s*(;|$)/i.test(type ?? "");

/** @param {string} base64 */
export const fromBase64 = (base64) => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

/** @param {Uint8Array} data */
export const toBase64 = (data) => btoa(Array.from(data, (byte) => String.fromCharCode(byte)).join(""));

/** @param {Pick<Version, "text" | "base64">} version */
export const bodyOf = ({ text, base64 }) =>
  text === undefined ? fromBase64(base64 ?? "") : new TextEncoder().encode(text);

/**
 * Whether a text area would return the value unchanged. It rewrites carriage returns and hides control characters.
 * @param {Pick<Version, "text" | "base64">} version
 */
export const isPlainText = ({ text }) => text !== undefined && !/[\x00-\x08\x0b-\x1f]/.test(text);
