// SPDX-License-Identifier: Apache-2.0
// The changes of a namespace as they happen.
/* global setTimeout */
import { ApiError, lines, request } from "./api.js";
import { marks, wholeValue } from "./cells.js";
import { recordLink, siteOf } from "./data.js";
import { time } from "./format.js";
import { parseExact } from "./values.js";
import { badge, card, empty, failure, muted, table, tag } from "./widgets.js";

const CHANGES_SHOWN = 20;
const REFRESH_MS = 1000;

/**
 * A deletion removes the record's earlier entries, so that an erased value does not stay on the screen.
 * @param {Version[]} changes newest first @param {Version} change
 */
function withChange(changes, change) {
  const kept = changes.filter(({ key, scope }) => !(change.deleted && key === change.key && scope === change.scope));
  return [change, ...kept].slice(0, CHANGES_SHOWN);
}

/**
 * Follows the change feed while the tab is visible. This is the console's only long-lived connection.
 * @param {import("./page.js").Page} page @param {import("./api.js").Query} query @param {() => void} changed
 */
function watch(page, query, changed) {
  /** @type {{changes: Version[], error?: ApiError, isOpen: boolean}} */
  const feed = { changes: [], isOpen: false };
  let since = "now";
  page.whileVisible(async (signal) => {
    while (!signal.aborted) {
      try {
        const response = await request("GET", ["changes"], {
          query: { ...query, since },
          headers: { Accept: "application/x-ndjson" },
          signal,
        });
        Object.assign(feed, { error: undefined, isOpen: true });
        page.update();
        for await (const line of lines(response)) {
          const event = parseExact(line);
          since = event.checkpoint ?? since;
          if (event.key === undefined) continue;
          feed.changes = withChange(feed.changes, event);
          changed();
          page.update();
        }
      } catch (error) {
        if (signal.aborted) return;
        feed.error = ApiError.from(error);
        if (feed.error.status === 410) {
          // The missed changes may include deletions.
          feed.changes = [];
          since = "now";
        }
      }
      feed.isOpen = false;
      changed();
      page.update();
      await new Promise((resume) => setTimeout(resume, Math.max(3, feed.error?.retrySeconds ?? 0) * 1000));
    }
  });
  return feed;
}

/**
 * Starts watching, and returns the function that draws the changes.
 * @param {import("./page.js").Page} page @param {{namespace: string, site?: string, prefix?: string}} query
 * @param {{isBusy(): boolean, refresh(): void}} records refreshed only when idle, so that a long search can finish
 */
export function liveChanges(page, query, records) {
  let timer = 0;
  function changed() {
    timer ||= setTimeout(() => {
      timer = 0;
      if (records.isBusy()) changed();
      else records.refresh();
    }, REFRESH_MS);
  }
  const feed = watch(page, query, changed);
  /** @param {Version} record */
  function row(record) {
    const site = !query.site && siteOf(record.scope);
    return [
      [recordLink(query.namespace, record), marks(record), site && tag(site)],
      wholeValue(record),
      record.written_ms ? time(record.written_ms) : muted("–"),
    ];
  }
  return () =>
    card(
      "Live changes",
      [
        feed.error && failure(feed.error),
        feed.changes.length
          ? table(["Key", "Value", "Written"], feed.changes.map(row))
          : empty("Changes appear here as they happen."),
      ],
      feed.isOpen ? badge("ok", "Watching") : badge("unknown", "Connecting"),
    );
}
