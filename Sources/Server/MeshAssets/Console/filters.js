// SPDX-License-Identifier: Apache-2.0
// The conditions that each type of field offers, and the URL filters that they become.
import { quote } from "./columns.js";
import { InputError, dayText, midnight, parseDay, parseNumber } from "./typed.js";

/**
 * @typedef {import("./columns.js").FieldType} FieldType
 * @typedef {{where: string, is: string, value: string, as?: string}} Filter
 *
 * @typedef {object} Condition
 * @property {string} label
 * @property {"text" | "date"} [input] the type of its input, if it takes a value
 * @property {(value: string, today: Date) => string[]} tests throws an InputError for an unsuitable value
 *
 * @typedef {{[name: string]: Condition}} Conditions
 */

const EQUALITY = { eq: "is", neq: "is not" };
const RANGES = { lt: "is less than", lte: "is at most", gt: "is more than", gte: "is at least" };

/** @param {{[operator: string]: string}} labels @param {(value: string) => string} operand @returns {Conditions} */
const comparisons = (labels, operand) =>
  Object.fromEntries(
    Object.entries(labels).map(([operator, label]) => [
      operator,
      { label, input: "text", tests: (/** @type {string} */ value) => [`${operator}.${operand(value)}`] },
    ]),
  );

/** @param {string} label @param {string} test @returns {Condition} */
const fixed = (label, test) => ({ label, tests: () => [test] });

/** @param {string} label @param {string} operator with any leading wildcard @returns {Condition} */
const pattern = (label, operator) => ({
  label,
  input: "text",
  tests(value) {
    if (!value) throw new InputError("Enter the text to look for.");
    return [`${operator}${value.replace(/[*%_\\]/g, "\\$&")}*`];
  },
});

const PRESENCE = { missing: fixed("is not set", "is.null"), present: fixed("is set", "not.is.null") };

/** Blank text sorts before every date, and words after it. */
const IS_DATE = "like.____-__-__*";

/** @param {(midnight: Date) => string} operand @param {string[]} guards added to open ranges @returns {Conditions} */
function calendar(operand, ...guards) {
  const from = (/** @type {Date} */ day, offset = 0) => `gte.${operand(midnight(day, offset))}`;
  const until = (/** @type {Date} */ day, offset = 0) => `lt.${operand(midnight(day, offset + 1))}`;
  return {
    on: { label: "is on", input: "date", tests: (value) => [from(parseDay(value)), until(parseDay(value))] },
    from: { label: "is on or after", input: "date", tests: (value) => [from(parseDay(value)), ...guards] },
    until: { label: "is on or before", input: "date", tests: (value) => [until(parseDay(value)), ...guards] },
    today: { label: "is today", tests: (_, today) => [from(today), until(today)] },
    yesterday: { label: "is yesterday", tests: (_, today) => [from(today, -1), until(today, -1)] },
    week: { label: "is in the last 7 days", tests: (_, today) => [from(today, -6), until(today)] },
    ...PRESENCE,
  };
}

/**
 * By type. `any` serves addresses that name no type, and leaves the operand to the server.
 * @type {Record<FieldType | "any", Conditions>}
 */
export const CONDITIONS = {
  text: {
    has: pattern("contains", "ilike.*"),
    lacks: pattern("does not contain", "not.ilike.*"),
    starts: pattern("starts with", "ilike."),
    // Without quotes, the operand also finds a number or a boolean that is stored among text.
    ...comparisons(EQUALITY, (value) => (/^(-?(0|[1-9]\d*)(\.\d+)?|true|false)$/.test(value) ? value : quote(value))),
    ...comparisons(RANGES, parseNumber),
    ...PRESENCE,
  },
  number: { ...comparisons({ ...EQUALITY, ...RANGES }, parseNumber), ...PRESENCE },
  boolean: { yes: fixed("is Yes", "is.true"), no: fixed("is No", "is.false"), ...PRESENCE },
  date: calendar((day) => quote(dayText(day)), IS_DATE),
  utc: calendar((day) => quote(day.toISOString().slice(0, 19)), IS_DATE),
  ms: calendar((day) => String(day.getTime())),
  any: comparisons({ ...EQUALITY, ...RANGES, ilike: "matches" }, String),
};

/** @param {Pick<Filter, "as" | "is">} filter @returns {Condition | undefined} */
export function conditionOf({ as = "any", is }) {
  const conditions = new Map(Object.entries(CONDITIONS)).get(as) ?? {};
  return Object.hasOwn(conditions, is) ? conditions[is] : undefined;
}

/**
 * Returns the tests by field.
 * @param {Filter[]} filters @param {Date} today
 * @throws {InputError}
 */
export function urlFilters(filters, today) {
  /** @type {Map<string, string[]>} */
  const tests = new Map();
  for (const filter of filters) {
    const condition = conditionOf(filter);
    if (!condition) throw new InputError(`This address has the unknown condition “${filter.is}”.`);
    // A field may have the name of a parameter, such as `total`.
    const path = /^[a-z]\w*$/.test(filter.where) ? quote(filter.where) : filter.where;
    tests.set(path, [...(tests.get(path) ?? []), ...condition.tests(filter.value, today)]);
  }
  return Object.fromEntries(tests);
}
