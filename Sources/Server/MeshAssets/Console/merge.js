// SPDX-License-Identifier: Apache-2.0
// Compares and combines versions of a value. An undefined version or cell is one that is absent.
import { compact, members, withMembers } from "./json.js";
import { bodyOf, isJson, toBase64 } from "./values.js";

/** @typedef {Pick<Version, "content_type" | "text" | "base64">} Value */
/**
 * One field across versions, or without a name the whole values.
 * @typedef {{name?: string, cells: (Value | undefined)[]}} Row
 */

/** @param {Version | undefined} version */
export const live = (version) => (version?.deleted ? undefined : version);

/** @param {Value | undefined} value */
export const isFile = (value) => value?.content_type === "application/vnd.holdfast.file+json";

/** @param {string | undefined} text @returns {Value | undefined} */
export const jsonValue = (text) => (text === undefined ? undefined : { content_type: "application/json", text });

/** @param {Value | undefined} value */
export const fieldsOf = (value) =>
  value?.text && isJson(value.content_type) && !isFile(value) ? members(value.text) : undefined;

/** @param {Value} value */
const normalized = (value) =>
  toBase64(bodyOf(value.text && isJson(value.content_type) ? { text: compact(value.text) } : value));

/**
 * Spacing in JSON does not count as a difference.
 * @param {Value | undefined} a @param {Value | undefined} b
 */
export const isSame = (a, b) =>
  a && b ? a.content_type === b.content_type && normalized(a) === normalized(b) : a === b;

/** @param {Row} row */
export const differs = ({ cells }) => cells.some((cell) => !isSame(cell, cells[0]));

/**
 * Compares by field if all versions are objects of one media type, and otherwise as a whole.
 * @param {(Value | undefined)[]} values
 * @returns {Row[]}
 */
export function compare(values) {
  const objects = values.map(fieldsOf);
  const types = new Set(values.map((value) => value?.content_type));
  if (objects.includes(undefined) || types.size > 1) return [{ cells: values }];
  const names = new Set(objects.flatMap((object) => [...(object?.keys() ?? [])]));
  return [...names].map((name) => ({ name, cells: objects.map((object) => jsonValue(object?.get(name))) }));
}

/**
 * The three-way merge of a row with two cells: the index of the one that has changed, or undefined if both have.
 * @param {Value | undefined} ancestor
 * @returns {(row: Row) => number | undefined}
 */
export function changedSince(ancestor) {
  const fields = fieldsOf(ancestor);
  return ({ name, cells }) => {
    const before = name === undefined ? ancestor : jsonValue(fields?.get(name));
    if (isSame(cells[1], before)) return 0;
    return isSame(cells[0], before) ? 1 : undefined;
  };
}

/**
 * Applies the chosen cell of each row to `base`.
 * @param {Value | undefined} base @param {Row[]} rows @param {number[]} choices
 * @returns {Value | undefined}
 */
export function combine(base, rows, choices) {
  const fields = fieldsOf(base) ?? new Map();
  for (const [index, { name, cells }] of rows.entries()) {
    const cell = cells[choices[index]];
    if (name === undefined) return cell;
    if (cell) fields.set(name, cell.text);
    else fields.delete(name);
  }
  return { content_type: base?.content_type ?? "application/json", text: withMembers(base?.text ?? "{}", fields) };
}

/**
 * The RFC 7396 patch between two objects. It is undefined if a new value is null or an object, which a patch would
 * not store as it is.
 * @param {Value | undefined} before @param {Value} after
 */
export function mergePatch(before, after) {
  const patch = new Map();
  for (const { name, cells } of compare([before, after]).filter(differs)) {
    if (name === undefined || /^(null|\{)/.test(cells[1]?.text ?? "")) return undefined;
    patch.set(name, cells[1]?.text ?? "null");
  }
  return withMembers("{}", patch);
}

/**
 * The rows of a key's concurrent versions, with the version that each cell comes from.
 * @param {Version[]} versions
 * @returns {(Row & {sources: (Version | undefined)[]})[]}
 */
export function siblingRows(versions) {
  const [first, ...others] = versions;
  if (others.every(({ field }) => field === undefined)) {
    return compare(versions.map(live)).map((row) => ({ ...row, sources: versions }));
  }
  // In a `fields` namespace, the first version is the merged object, and each other one has lost in one field.
  const merged = fieldsOf(live(first)) ?? new Map();
  return [...new Set([...merged.keys(), ...others.map(({ field }) => field)])].map((name) => {
    const losers = others.filter(({ field }) => field === name);
    const texts = [merged.get(name), ...losers.map((one) => live(one)?.text || undefined)];
    return { name, cells: texts.map(jsonValue), sources: [undefined, ...losers] };
  });
}
