// SPDX-License-Identifier: Apache-2.0
// Draws one page of records, its count and its paging buttons.
/* global getSelection */
import { cellOf, marks } from "./cells.js";
import { KEY, WRITTEN } from "./columns.js";
import { recordLink } from "./data.js";
import { h } from "./dom.js";
import { count, number } from "./format.js";
import { PAGE_SIZE, fitsTotal } from "./listing.js";
import { isFiltered } from "./table-address.js";
import { button } from "./widgets.js";

/**
 * @typedef {import("./columns.js").Column} Column
 * @typedef {import("./listing.js").Listing} Listing
 * @typedef {import("./table.js").Controls} Controls
 */

/** @param {Column} column */
const alignment = (column) => (column.type === "number" ? ".numeric" : "");

/** @param {Column} column @param {Controls} controls */
function header(column, { state, select }) {
  const isSorted = (state.sort ?? KEY.path) === column.path;
  const sort = () => select({ sort: column.path, isDescending: isSorted ? !state.isDescending : column === WRITTEN });
  return h(
    `th${alignment(column)}`,
    { scope: "col", "aria-sort": isSorted && (state.isDescending ? "descending" : "ascending") },
    column.canSort ? button(column.label, sort, "sort") : column.label,
  );
}

/**
 * A click anywhere in a row follows its link, unless it selected text.
 * @param {MouseEvent & {target: Element, currentTarget: Element}} event
 */
function openRow({ target, currentTarget }) {
  if (!target.closest("a") && !getSelection()?.toString()) currentTarget.querySelector("a")?.click();
}

/**
 * @param {{name: string, isCounter: boolean}} namespace @param {Version[]} records @param {Column[]} columns
 * @param {Controls} controls
 */
export function grid({ name, isCounter }, records, columns, controls) {
  /** @param {Version} record @param {Column} column */
  const draw = (record, column) =>
    column === KEY
      ? h("th", { scope: "row" }, recordLink(name, record), marks(record))
      : h(`td${alignment(column)}`, null, cellOf(record, column, isCounter));
  const headers = columns.map((column) => header(column, controls));
  const rows = records.map((record) => h("tr", { onclick: openRow }, ...columns.map((one) => draw(record, one))));
  return h(
    "div.scroll",
    { tabindex: 0, role: "group", "aria-label": "Table" },
    h("table.records", null, h("thead", null, h("tr", null, headers)), h("tbody", null, rows)),
  );
}

/**
 * Says which records are shown, or how far the search has come.
 * @param {Listing} listing @param {Controls["state"]} state @param {() => void} restart
 */
export function tally(listing, state, restart) {
  const { result, total, task } = listing;
  const stop = button("Stop", () => listing.stop(), "inline");
  if (!result || result.scan?.resume) {
    const read = count(result?.scan?.read ?? 0, "record");
    if (task) return [result ? `Still searching: ${read} checked…` : "Loading…", stop];
    return [`Stopped after ${read}, so this is incomplete.`, button("Search again", restart, "inline")];
  }
  const [before, shown] = [(state.page - 1) * PAGE_SIZE, result.records.length];
  if (shown === 0) return [];
  const isPart = state.page > 1 || result.page || state.at;
  const isAdrift = (state.page === 1 && state.at) || (total?.isExact && !fitsTotal(result, state.page, total.value));
  const range = isAdrift ? number(shown) : `${number(before + 1)}–${number(before + shown)}`;
  const known = total?.isExact ? total.value : Math.max(total?.value ?? 0, before + shown);
  const all = count(known, isFiltered(state) ? "matching record" : "record");
  return [
    `${isPart ? `${range} of ` : ""}${total?.isExact ? "" : "at least "}${all}${state.after ? ` after ${state.after}` : ""}`,
    !total?.isExact && (task ? stop : button("Count all", () => listing.count(Infinity), "inline")),
  ];
}

/** @param {Listing} listing @param {Controls} controls @param {() => void} turned */
export function pager({ result, cursors }, { state, select, change }, turned) {
  const isFirst = state.page === 1 && !state.at && !state.after;
  if (isFirst && !result?.page) return undefined;
  /** @param {string} label @param {boolean} disabled @param {() => void} turn */
  const step = (label, disabled, turn) => h("button.plain", { disabled, onclick: () => (turn(), turned()) }, label);
  return h(
    "footer.actions.pager",
    null,
    step("First page", isFirst, () => select({})),
    step("Previous page", state.page === 1, () => change({ page: state.page - 1, at: cursors.get(state.page - 1) })),
    step("Next page", !result?.page, () => change({ page: state.page + 1, at: result?.page })),
  );
}
