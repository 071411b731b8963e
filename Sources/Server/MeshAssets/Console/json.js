// SPDX-License-Identifier: Apache-2.0
// Checks and edits JSON as text, so that an edit leaves every other byte alone.
// JSON.parse reports no positions of members, and not every browser reports the position of an error.
import { InputError } from "./typed.js";

/** The server accepts no deeper nesting. */
const DEPTH_MAX = 32;
const SPACE = /[ \t\r\n]*/y;
const STRING_BODY = /(?:[^"\\\x00-\x1f]+|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*/y;
const SCALAR = /(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)(?![\w.])/y;

/** @typedef {Map<string, string>} Members The JSON text of each value, by name. */
/** @typedef {{name: string, start: number, valueStart: number, end: number}} Span */

export class JsonError extends InputError {
  /** @param {string} json @param {number} offset @param {string} cause */
  constructor(json, offset, cause) {
    const lines = json.slice(0, offset).split("\n");
    super(`Line ${lines.length}, column ${[...lines[lines.length - 1]].length + 1}: ${cause}.`);
    this.offset = offset;
  }
}

/**
 * Throws a JsonError unless the text is JSON without repeated names.
 * @param {string} json
 * @returns {Span[] | undefined} the members, if it is an object
 */
export function scan(json) {
  let at = 0;
  /** @param {RegExp} pattern */
  function skip(pattern) {
    pattern.lastIndex = at;
    if (!pattern.test(json)) return false;
    at = pattern.lastIndex;
    return true;
  }
  /** @param {string} character */
  function take(character) {
    skip(SPACE);
    if (json[at] !== character) return false;
    at += 1;
    return true;
  }
  const expected = (/** @type {string} */ what) => new JsonError(json, at, `expected ${what}`);

  function finishString() {
    skip(STRING_BODY);
    if (json[at] === "\\") throw new JsonError(json, at, "write a backslash as \\\\");
    if (json[at] === "\t") throw new JsonError(json, at, "write a tab as \\t");
    if (json[at] !== '"') throw expected('a closing "');
    at += 1;
  }

  /** @param {number} depth */
  function finishObject(depth) {
    if (take("}")) return [];
    /** @type {Map<string, Span>} */
    const spans = new Map();
    do {
      if (!take('"')) throw expected("a field name in double quotes");
      const start = at - 1;
      finishString();
      const name = JSON.parse(json.slice(start, at));
      if (spans.has(name)) throw new JsonError(json, start, `the field “${name}” appears twice`);
      if (!take(":")) throw expected("a colon");
      skip(SPACE);
      const valueStart = at;
      value(depth);
      spans.set(name, { name, start, valueStart, end: at });
    } while (take(","));
    if (!take("}")) throw expected("a comma or }");
    return [...spans.values()];
  }

  /** @param {number} depth */
  function finishArray(depth) {
    if (take("]")) return;
    do value(depth);
    while (take(","));
    if (!take("]")) throw expected("a comma or ]");
  }

  /** @param {number} depth @returns {Span[] | undefined} */
  function value(depth) {
    if (depth > DEPTH_MAX) throw new JsonError(json, at, `values can be nested at most ${DEPTH_MAX} deep`);
    if (take("{")) return finishObject(depth + 1);
    if (take("[")) finishArray(depth + 1);
    else if (take('"')) finishString();
    else if (!skip(SCALAR)) throw expected('a value, such as 4.50, true or "text"');
  }

  const spans = value(0);
  skip(SPACE);
  if (at < json.length) throw expected("nothing after the value");
  return spans;
}

/** @param {string} json @returns {Members | undefined} undefined unless the text is a valid object */
export function members(json) {
  try {
    const spans = scan(json);
    return spans && new Map(spans.map(({ name, valueStart, end }) => [name, json.slice(valueStart, end)]));
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
  }
}

/**
 * Gives an object exactly the wanted members. It keeps their order and spacing, and appends new ones.
 * @param {string} json @param {Members} wanted
 */
export function withMembers(json, wanted) {
  const spans = scan(json) ?? [];
  const inside = json.indexOf("{") + 1;
  const [start, end] = [spans[0]?.start ?? inside, spans.at(-1)?.end ?? inside];
  const separator = `,${json.slice(inside, start)}`;
  const added = new Map(wanted);
  let body = "";
  spans.forEach((span, index) => {
    if (!added.delete(span.name)) return;
    body += json.slice(body ? spans[index - 1].end : span.start, span.valueStart) + wanted.get(span.name);
  });
  for (const [name, value] of added) body += `${body && separator}${JSON.stringify(name)}:${value}`;
  return json.slice(0, start) + body + json.slice(end);
}

/** @param {string} json must be valid */
export const compact = (json) => json.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g, "$1");
