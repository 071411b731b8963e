// SPDX-License-Identifier: Apache-2.0
// How a value looks in a table.
import { now } from "./api.js";
import { EXPIRES, SITE, WRITTEN, membersOf, typeOf } from "./columns.js";
import { h } from "./dom.js";
import { bytes, count, duration, time } from "./format.js";
import { isFile } from "./merge.js";
import { bodyOf, cellText, isObject } from "./values.js";
import { badge, muted } from "./widgets.js";

const CHARACTERS_SHOWN = 200;
const SHEET = "M6 3h8l4 4v14H6zM14 3v4h4";

/** @param {string} text */
const shorten = (text) => (text.length > CHARACTERS_SHOWN ? `${text.slice(0, CHARACTERS_SHOWN)}…` : text);

/** @param {unknown} value @param {boolean} [isNested] @returns {string} */
function summary(value, isNested) {
  if (typeof value === "boolean") return value ? "Yes" : "No";
  if (Array.isArray(value)) {
    const isFlat = value.length > 0 && !isNested && value.every((one) => typeof one !== "object");
    return isFlat ? value.map((one) => summary(one)).join(", ") : count(value.length, "item");
  }
  if (!isObject(value)) return cellText(value);
  const members = Object.entries(value);
  if (isNested || members.length === 0) return count(members.length, "field");
  return members.map(([name, one]) => `${name}: ${summary(one, true)}`).join(", ");
}

/** @param {unknown} value as `parseExact` returns it @returns {Child} */
export function cell(value) {
  if (value === undefined || value === null) return muted("–");
  const text = shorten(summary(value));
  return h("span.cell", { title: text, dir: "auto" }, text);
}

/**
 * A record's value in one cell.
 * @param {Version} record
 */
export function wholeValue(record) {
  const { value } = record;
  if (record.deleted) return muted(record.removal === "expired" ? "Expired" : "Deleted");
  if (isFile(record) && isObject(value)) {
    const sheet = h(
      "svg.icon.idle",
      { viewBox: "0 0 24 24", role: "img", "aria-label": "File" },
      h("path", { d: SHEET }),
    );
    return h("span.file-cell", null, sheet, bytes(Number(value.size)), muted(String(value.type)));
  }
  if (record.base64 !== undefined) return muted(`Binary data, ${bytes(bodyOf(record).length)}`);
  return cell(record.text ?? value);
}

/** @param {Version} record */
export const marks = (record) => [
  !!record.siblings && badge("warn", "Conflict"),
  record.twin && badge("warn", "Key used twice"),
];

/** @param {string} expires */
function expiry(expires) {
  const seconds = (Date.parse(expires) - now()) / 1000;
  return h(
    "span",
    { title: time(Date.parse(expires)) },
    badge("busy", seconds > 0 ? `in ${duration(seconds)}` : "now"),
  );
}

/** @param {Version} record @param {import("./columns.js").Column} column @param {boolean} isCounter @returns {Child} */
export function cellOf(record, column, isCounter) {
  if (column === SITE) return cell(record.site);
  if (column === WRITTEN) return muted(record.written_ms ? time(record.written_ms) : "–");
  if (column === EXPIRES) return record.expires ? expiry(record.expires) : muted("Never");
  const [members, name] = [membersOf(record), column.member];
  if (isCounter) return h("strong", null, cell(members ? members.value : record.value));
  if (name === undefined) return members ? cell(undefined) : wholeValue(record);
  const value = members && Object.hasOwn(members, name) ? members[name] : undefined;
  const ms = ["utc", "ms"].includes(typeOf(name, value)) && new Date(/** @type {string | number} */ (value)).getTime();
  return ms ? h("span", { title: String(value) }, time(ms)) : cell(value);
}
