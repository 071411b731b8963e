// SPDX-License-Identifier: Apache-2.0
// The download of a table as CSV. The server encodes only SQL results, which need an index and the grant _sql.
import { EXPIRES, KEY, SITE, WRITTEN, columnsOf, membersOf, shownColumns } from "./columns.js";
import { h } from "./dom.js";
import { saveFile } from "./download.js";
import { count } from "./format.js";
import { readPages } from "./listing.js";
import { Attempt } from "./record-form.js";
import { cellText, numberText } from "./values.js";

/** The file is built in memory, also on a phone. Cells count because every record may have other fields. */
const LIMITS = { records: 50_000, characters: 50_000_000, cells: 5_000_000 };
/** Without it, Excel does not read the file as UTF-8. */
const BYTE_ORDER_MARK = "\ufeff";

/**
 * Like the server's CSVWriter, this puts an apostrophe before text that a spreadsheet would evaluate.
 * @param {unknown} value
 */
function encode(value) {
  if (value === undefined || value === null) return "";
  const text = cellText(value);
  const isNumber = numberText(value) || /^-\d+(\.\d+)?$/.test(text);
  const safe = !isNumber && /^[\s\x00-\x1f\x85]*[-=+@＝＋－＠]/.test(text) ? `'${text}` : text;
  return /[\x00-\x1f",;]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/** @param {unknown[]} values */
const line = (values) => `${values.map(encode).join(",")}\r\n`;

/** @param {Version} record @param {import("./columns.js").Column} column @param {boolean} isCounter */
function valueOf(record, column, isCounter) {
  if (column === KEY) return record.key;
  if (column === SITE) return record.site;
  if (column === EXPIRES) return record.expires;
  if (column === WRITTEN) return record.written_ms && new Date(record.written_ms).toISOString();
  const members = membersOf(record);
  if (isCounter) return members ? members.value : record.value;
  if (column.member === undefined) return members ? undefined : (record.value ?? record.text ?? record.base64);
  return members && Object.hasOwn(members, column.member) ? members[column.member] : undefined;
}

/**
 * @param {import("./table-source.js").Source} source @param {import("./page.js").Page} page
 * @returns {{button(chosen?: string[]): Child, status(): Child}}
 */
export function csvDownload(source, page) {
  const attempt = new Attempt(page.update);
  let note = "";

  /** @param {import("./api.js").Query} query @param {string[] | undefined} chosen the columns; none for all */
  async function download(query, chosen) {
    /** @type {Version[]} */
    const records = [];
    let characters = 0;
    let hasMore = false;
    let lacksSites = false;
    for await (const slice of readPages(source.name, query, () => !page.hasEnded)) {
      records.push(...slice.records);
      characters += JSON.stringify(slice.records).length;
      hasMore = !!slice.page;
      lacksSites ||= !!slice.missing?.length;
      if (records.length >= LIMITS.records || characters >= LIMITS.characters) break;
      note = `Read ${count(records.length, "record")}…`;
      page.update();
    }
    if (page.hasEnded) return;
    const { isCounter, isPerSite } = source;
    const all = columnsOf(records, { isCounter, hasSites: isPerSite });
    const columns = chosen ? shownColumns(all, chosen) : all;
    const rows = records
      .slice(0, Math.min(LIMITS.records, LIMITS.cells / columns.length))
      .map((record) => line(columns.map((column) => valueOf(record, column, isCounter))));
    hasMore ||= rows.length < records.length;
    const name = `${source.name}${hasMore || lacksSites ? "-incomplete" : ""}.csv`;
    saveFile(name, [BYTE_ORDER_MARK, line(columns.map(({ label }) => label)), rows.join("")]);
    note = `Saved ${hasMore ? "only the first " : ""}${count(rows.length, "record")} as ${name}.`;
    if (hasMore) note += " For the rest, add a filter or run meshctl export.";
    if (lacksSites) note += " Some sites are missing, because a part of the centre did not respond.";
  }

  return {
    button(chosen) {
      const { listing } = source;
      const onclick = () => listing && attempt.run(() => download(listing.query, chosen));
      const disabled = attempt.isBusy || !listing?.result?.records.length;
      return h("button.plain", { onclick, disabled }, attempt.isBusy ? "Downloading…" : "Download CSV");
    },
    status: () => h("div", { "aria-live": "polite" }, attempt.draw() ?? (note && h("p.tally", null, note))),
  };
}
