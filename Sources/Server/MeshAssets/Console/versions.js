// SPDX-License-Identifier: Apache-2.0
// Shows a value, what an edit changes in it, and the choice between its versions.
import { h } from "./dom.js";
import { bytes, count } from "./format.js";
import { compare, differs, fieldsOf, isFile } from "./merge.js";
import { InputError } from "./typed.js";
import { bodyOf, indent, isJson } from "./values.js";
import { badge, muted } from "./widgets.js";

/** @typedef {import("./merge.js").Value} Value */
/** @typedef {import("./merge.js").Row} Row */

const WORDS = new Map([
  ["true", "Yes"],
  ["false", "No"],
  ["null", "No value"],
]);

/**
 * Text keeps quotation marks, so that “450” and 450 look different.
 * @param {Value} value
 */
function wording(value) {
  const { text, content_type } = value;
  if (text === undefined) return `Binary data, ${bytes(bodyOf(value).length)}, as Base64:\n${value.base64 ?? ""}`;
  if (!isJson(content_type)) return text;
  try {
    const parsed = JSON.parse(text);
    if (isFile(value)) return `File, ${bytes(parsed.size)}, ${parsed.type}`;
    return typeof parsed === "string" ? `“${parsed}”` : (WORDS.get(text) ?? indent(text));
  } catch {
    return text; // An older or embedded writer can store anything under a JSON type.
  }
}

/**
 * In a cell of several lines, it marks those that another cell lacks.
 * @param {Row} row @param {number} index
 */
function cellOf({ name, cells }, index) {
  const cell = cells[index];
  if (!cell) return h("span.unknown-value", null, name === undefined ? "Deleted" : "Not set");
  const lines = wording(cell).split("\n");
  const all = cells.flatMap((one) => (one ? [new Set(wording(one).split("\n"))] : []));
  const marked = (/** @type {string} */ line) =>
    h(all.every((set) => set.has(line)) ? "span" : "mark", null, line || " ");
  return [
    lines.length === 1 ? h("span.shown", null, lines[0]) : h("span.shown.lines", null, lines.map(marked)),
    cells.some((one) => one && one.content_type !== cell.content_type) && muted(` (${cell.content_type})`),
  ];
}

/** @param {Row[]} rows @param {(row: Row) => Child} draw */
const list = (rows, draw = (row) => cellOf(row, 0)) =>
  h(
    "dl.members",
    null,
    rows.map((row) => h("div", null, h("dt", null, row.name ?? "Value"), h("dd", null, draw(row)))),
  );

/** @param {Value} value */
export const showValue = (value) => list(fieldsOf(value)?.size ? compare([value]) : [{ cells: [value] }]);

/** @param {Value | undefined} before @param {Value | undefined} after */
export function showChanges(before, after) {
  if (!after) return h("p", null, "The record will be deleted.");
  if (!before) return showValue(after);
  const rows = compare([before, after]).filter(differs);
  if (rows.length === 0) return h("p", null, "The value that apps read stays the same.");
  return list(rows, (row) => [
    h("span.muted", null, cellOf(row, 0)),
    h("span", { role: "img", "aria-label": "becomes" }, " → "),
    h("strong", null, row.cells[1] ? cellOf(row, 1) : "Removed"),
  ]);
}

/**
 * A group of radio buttons for each row that differs. `choicesOf` reads them from the submitted form.
 * @template {Row} R
 * @param {R[]} rows
 * @param {(row: R, index: number) => Child} source says where a cell comes from
 * @param {(row: R) => number | undefined} [preselect] absent if the caller may not choose
 */
export function chooser(rows, source, preselect) {
  const same = rows.filter((row) => !differs(row));
  /** @param {R} row @param {number} position */
  const group = (row, position) =>
    h(
      "fieldset.candidates",
      null,
      h(
        "legend",
        null,
        row.name ?? "Whole value",
        preselect && preselect(row) === undefined && badge("warn", "Choose one"),
      ),
      row.cells.map((_, index) =>
        h(
          "label",
          null,
          preselect &&
            h("input", {
              type: "radio",
              name: `row-${position}`,
              value: String(index),
              checked: preselect(row) === index,
            }),
          h("span", null, cellOf(row, index), h("span.note", null, source(row, index))),
        ),
      ),
    );
  return [
    rows.map((row, position) => differs(row) && group(row, position)),
    same.length > 0 &&
      h(
        "details",
        { open: same.length <= 5 },
        h("summary", null, `${count(same.length, "field")} with no difference`),
        list(same),
      ),
  ];
}

/** @param {Row[]} rows @param {{[name: string]: string}} form */
export const choicesOf = (rows, form) =>
  rows.map((row, position) => {
    const choice = differs(row) ? form[`row-${position}`] : "0";
    if (!choice) throw new InputError(`Choose which ${row.name === undefined ? "version" : `“${row.name}”`} to keep.`);
    return Number(choice);
  });
