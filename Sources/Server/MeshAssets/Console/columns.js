// SPDX-License-Identifier: Apache-2.0
// The columns of a table and their types, inferred from records.
import { isFile } from "./merge.js";
import { isObject, numberText } from "./values.js";

/**
 * `date` is text that begins with YYYY-MM-DD, `utc` such text that ends in Z, and `ms` a Unix time in milliseconds.
 * @typedef {"text" | "number" | "boolean" | "date" | "utc" | "ms"} FieldType
 *
 * @typedef {object} Column
 * @property {string} path the field as a query names it
 * @property {string} label
 * @property {FieldType} type
 * @property {string} [member] the name in a JSON object, unless the column is built in
 * @property {boolean} [repeatsKey] whether every record that has the member has its key there
 * @property {boolean} canSort
 * @property {boolean} canFilter
 */

/** @param {string} path @param {string} label @param {FieldType} type @returns {Column} */
const plain = (path, label, type) => ({ path, label, type, canSort: true, canFilter: true });

export const KEY = plain("_key", "Key", "text");
export const SITE = plain("_site", "Site", "text");
export const WRITTEN = plain("_written_ms", "Written", "ms");
export const EXPIRES = { ...plain("_expires", "Expires", "utc"), canSort: false, canFilter: false };
export const VALUE = "_value";

/** The names that a query cannot address: built-in, empty and unprintable ones. */
const UNADDRESSABLE = /^(_key|_site|_value|_written_ms|_writer|)$|[\x00-\x1f]/;

/**
 * Quotes a field name or an operand for a URL filter.
 * @param {string} text
 */
export const quote = (text) => `"${text.replace(/["\\]/g, "\\$&")}"`;

/**
 * The members that get columns; undefined if the value is shown as a whole.
 * @param {Version} record
 */
export const membersOf = (record) => (isObject(record.value) && !isFile(record) ? record.value : undefined);

/** @param {string} name @param {unknown} value @returns {FieldType} */
export function typeOf(name, value) {
  if (numberText(value)) return /(_ms|_at|Ms|At)$/.test(name) && /^\d{13}$/.test(String(value)) ? "ms" : "number";
  if (typeof value === "boolean") return "boolean";
  if (typeof value !== "string" || !/^\d{4}-\d\d-\d\d($|[T ]\d\d:\d\d)/.test(value)) return "text";
  return /T[\d:.]{8,}(Z|\+00:00)$/.test(value) ? "utc" : "date";
}

/**
 * The most frequent type. A filter on an array tests its elements.
 * @param {string} name @param {unknown[]} values
 */
function commonType(name, values) {
  /** @type {Map<FieldType, number>} */
  const votes = new Map();
  for (const value of values.flat().filter((one) => (one ?? "") !== "")) {
    const type = typeOf(name, value);
    votes.set(type, (votes.get(type) ?? 0) + 1);
  }
  return [...votes].sort((a, b) => b[1] - a[1])[0]?.[0] ?? "text";
}

/** @param {Version[]} records @param {string} member */
const repeatsKey = (records, member) =>
  records.every((record) => {
    const members = membersOf(record) ?? {};
    return !Object.hasOwn(members, member) || (numberText(members[member]) ?? members[member]) === record.key;
  });

/** @param {Version[]} records @returns {Column[]} */
function memberColumns(records) {
  /** @type {Map<string, unknown[]>} */
  const members = new Map();
  for (const [name, value] of records.flatMap((record) => Object.entries(membersOf(record) ?? {}))) {
    if (!members.has(name)) members.set(name, []);
    members.get(name)?.push(value);
  }
  return [...members].map(([member, values]) => {
    const hasScalar = (/** @type {unknown[]} */ all) =>
      !UNADDRESSABLE.test(member) && (all.some((one) => typeof one !== "object") || all.every((one) => one === null));
    const column = plain(quote(member), member, commonType(member, values));
    const [canSort, canFilter] = [hasScalar(values), hasScalar(values.flat())];
    return { ...column, member, canSort, canFilter, repeatsKey: repeatsKey(records, member) };
  });
}

/** @param {Version[]} records @returns {Column[]} */
function valueColumns(records) {
  const whole = records.filter((record) => !membersOf(record));
  if (whole.length === 0) return [];
  const values = whole.map((record) => record.value);
  const hasScalar = values.some((value) => value !== undefined && typeof value !== "object");
  const column = plain(VALUE, whole.every(isFile) ? "File" : "Value", commonType("", values));
  return [{ ...column, canSort: hasScalar, canFilter: hasScalar }];
}

/** @param {Version[]} records @param {{isCounter: boolean, hasSites: boolean}} table @returns {Column[]} */
export const columnsOf = (records, { isCounter, hasSites }) => [
  KEY,
  ...(hasSites ? [SITE] : []),
  ...(isCounter ? [plain(VALUE, "Count", "number")] : [...valueColumns(records), ...memberColumns(records)]),
  ...(records.some((record) => record.expires) ? [EXPIRES] : []),
  WRITTEN,
];

/** @param {Column[]} columns @param {string} path with or without quotes */
export const columnAt = (columns, path) => columns.find((one) => one.path === path || one.path === quote(path));

/**
 * What a filter can test: the columns, and the fields of the index, which may be nested or declare a type.
 * @param {Column[]} columns @param {string[]} indexed such as `size.width:number`
 */
export function filterFields(columns, indexed) {
  const fields = columns.filter((column) => column.canFilter).map((column) => ({ ...column }));
  for (const definition of indexed) {
    const [, path, declared] = definition.match(/^(.*?)(?::(number|boolean|text))?$/s) ?? [];
    if (!columnAt(fields, path)) fields.push(plain(path, path, "text"));
    const field = /** @type {Column} */ (columnAt(fields, path));
    if (declared === "boolean" || (declared === "number" && field.type !== "ms")) field.type = declared;
  }
  return fields;
}

const MEMBERS_SHOWN = 8;

/** @param {Column[]} columns @param {string[] | undefined} chosen paths; none for the default */
export function shownColumns(columns, chosen) {
  if (chosen) return columns.filter((column) => column === KEY || column === SITE || chosen.includes(column.path));
  const distinct = columns.filter((column) => !column.repeatsKey);
  const hidden = new Set(distinct.filter((column) => column.member !== undefined).slice(MEMBERS_SHOWN));
  return distinct.filter((column) => !hidden.has(column));
}
