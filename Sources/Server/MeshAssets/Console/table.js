// SPDX-License-Identifier: Apache-2.0
// The view that shows the records of a namespace as a table.
/* global clearTimeout, scrollTo, setTimeout */
import { shownColumns } from "./columns.js";
import { rememberTable } from "./data.js";
import { h } from "./dom.js";
import { grid, pager, tally } from "./grid.js";
import { liveChanges } from "./live.js";
import { go, link } from "./page.js";
import { mayWrite, me } from "./session.js";
import { FIRST_PAGE, UNFILTERED, readAddress, writeAddress } from "./table-address.js";
import { csvDownload } from "./table-csv.js";
import { caveats, elsewhere, forbidden, whyEmpty } from "./table-notices.js";
import { Source, readFleet } from "./table-source.js";
import { toolbar } from "./toolbar.js";
import { button, failure, heading, loaded } from "./widgets.js";

/**
 * @typedef {import("./table-address.js").TableState} TableState
 *
 * @typedef {object} Controls
 * @property {TableState} state
 * @property {(changes: Partial<TableState>) => void} change
 * @property {(changes: Partial<TableState>) => void} select also returns to the first page
 * @property {(words: string) => void} type searches when the user pauses or changes anything else
 */

const FLEET_AGE_MS = 60_000;
const TYPING_PAUSE_MS = 400;

/** @type {View} */
export function recordsView(page) {
  const name = page.path[1];
  const source = new Source(name, page.update);
  const tools = toolbar(page.update);
  const csv = csvDownload(source, page);
  let state = readAddress(page.query);
  let searchTimer = 0;
  /** @type {Polled<import("./table-source.js").Fleet> | undefined} */
  let fleet;
  let fleetReadAt = 0;
  /**
   * The table stays while the next one loads, and so keeps its scroll position and the focus.
   * @type {Child}
   */
  let lastGrid;

  /** This follows the records and no timer: a site that catches up is still missing from the rows on the screen. */
  function refreshFleet() {
    if (Date.now() - fleetReadAt < FLEET_AGE_MS) return;
    fleetReadAt = Date.now();
    if (fleet) fleet.refresh();
    else fleet = page.poll(0, () => readFleet(name, source.grantFor(state)));
  }

  const loading = page.poll(0, async () => {
    await source.load(state);
    // Listing the sites counts their records, which must not delay the first page.
    if (source.isPerSite && me().role === "central") refreshFleet();
    return true;
  });
  let isInterrupted = false;
  page.whileVisible((signal) => {
    if (isInterrupted && loading.data) loading.refresh();
    signal.addEventListener("abort", () => {
      isInterrupted = !loading.data || !!source.listing?.task;
      source.stop();
    });
  });
  rememberTable(page);
  const followed = { namespace: name, site: state.site, prefix: state.prefix || source.prefixes[0] };
  const live =
    state.live && liveChanges(page, followed, { isBusy: () => !!source.listing?.isBusy, refresh: loading.refresh });

  function reload() {
    clearTimeout(searchTimer);
    if (source.listing) source.listing.result = undefined;
    Object.assign(loading, { data: undefined, error: undefined });
    loading.refresh();
  }

  /** @param {Partial<TableState>} changes */
  function change(changes) {
    const next = { ...state, ...changes };
    // Another site or prefix needs another feed.
    if (live && (next.site !== state.site || next.prefix !== state.prefix)) return go(page.path, writeAddress(next));
    state = next;
    page.pushQuery(writeAddress(state));
    rememberTable(page);
    if (!("columns" in changes)) reload();
  }

  /** @param {string} words */
  function type(words) {
    state = { ...state, ...FIRST_PAGE, words };
    page.update();
    clearTimeout(searchTimer);
    searchTimer = setTimeout(() => {
      if (page.hasEnded) return;
      // One search gets one entry in the history, however slowly it is typed.
      if (page.query.words) page.setQuery(writeAddress(state));
      else page.pushQuery(writeAddress(state));
      rememberTable(page);
      reload();
    }, TYPING_PAUSE_MS);
  }

  /** @param {import("./columns.js").Column[]} columns @param {Controls} controls @returns {Child} */
  function body(columns, controls) {
    const { listing, isPerSite, hasRecords, prefixes } = source;
    const [result, { error }] = [listing?.result, loading];
    if (isPerSite && me().role !== "central" && state.site && state.site !== me().site) return elsewhere(controls);
    if (error?.status === 403) return forbidden(name, prefixes);
    if (error && !result) {
      const reset = button("Reset the table", () =>
        controls.select({ ...UNFILTERED, sort: undefined, site: undefined }),
      );
      return [failure(error), error.status === 400 && h("footer", null, reset)];
    }
    if (!listing) return loaded(loading, () => []);
    const shown = shownColumns(columns, state.columns);
    if (result) lastGrid = result.records.length > 0 && grid(source, result.records, shown, controls);
    else if (loading.data && !listing.task) lastGrid = undefined;
    const isFinal = !!result && !result.scan?.resume;
    const granted = source.grantFor(state);
    const evidence = { name, isPerSite, hasRecords, prefixes, granted, sites: fleet?.data?.sites };
    return [
      [error, listing.countError, state.site ? fleet?.error : undefined].map((one) => one && one.status !== 0 && failure(one)),
      h("div", null, result && caveats(result, state.site ? fleet?.data?.stale : result.stale, state.site)),
      h("p.tally", { role: "status" }, listing.task || loading.data ? tally(listing, state, reload) : "Loading…"),
      h("div.table-body", { "aria-busy": String(!isFinal) }, lastGrid),
      isFinal && !lastGrid && whyEmpty({ ...evidence, isPartial: !!result.missing?.length }, controls),
      pager(listing, controls, () => scrollTo(0, 0)),
    ];
  }

  return () => {
    /** @type {Controls} */
    const controls = { state, change, type, select: (changes) => change({ ...FIRST_PAGE, ...changes }) };
    const { columns, fields } = source.shape(state);
    const watch = link(page.path, writeAddress({ ...state, live: live ? "" : "1" }));
    return [
      heading(
        name,
        [["Data", link(["data"])]],
        h("a.button", { href: watch }, live ? "Stop watching" : "Watch live"),
        mayWrite(name) && h("a.button.primary", { href: link(["record", name], { site: state.site }) }, "New record"),
      ),
      live && live(),
      h(
        "section.card.table-card",
        { "aria-label": "Records" },
        tools({ columns, fields, prefixes: source.prefixes, granted: source.grantFor(state), fleet }, controls),
        body(columns, controls),
        h("footer", null, csv.button(state.columns)),
        csv.status(),
      ),
    ];
  };
}
