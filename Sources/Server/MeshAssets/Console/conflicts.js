// SPDX-License-Identifier: Apache-2.0
// Keys with concurrent versions, and the form that resolves one.
import { get } from "./api.js";
import { dataHeading, namespaces, noPermission, siteOf } from "./data.js";
import { h, submit } from "./dom.js";
import { downloadButton } from "./file.js";
import { time } from "./format.js";
import { combine, differs, isFile, live, siblingRows } from "./merge.js";
import { link } from "./page.js";
import { Attempt, Expiry, caution, confirmWrite } from "./record-form.js";
import { isOutdated, validate } from "./record-store.js";
import { grantsOn, me } from "./session.js";
import { choicesOf, chooser, showChanges } from "./versions.js";
import { button, card, empty, loaded, muted, table, tag } from "./widgets.js";

const PAGE_SIZE = 50;
/** The server examines a bounded part of its records per request, so many pages are empty. */
const REQUESTS_MAX = 100;

/** @typedef {{scope: string, key: string, versions: Version[]}} Conflict */

/**
 * The server searches only the namespaces that the caller may read in full.
 * @param {string} name
 */
const isSearched = (name) => me().kind !== "token" || grantsOn(name).some(({ prefix }) => !prefix);

/** @param {string | undefined} after */
async function search(after) {
  const readable = (await namespaces()).map(({ name }) => name);
  /** @type {Conflict[]} */
  const conflicts = [];
  for (let requests = 0; requests < REQUESTS_MAX && conflicts.length < PAGE_SIZE; requests++) {
    const result = await get(["conflicts"], { after, limit: PAGE_SIZE });
    conflicts.push(...result.conflicts);
    after = result.next;
    if (!after) break;
  }
  return { conflicts, next: after, readable };
}

/** @param {string[]} readable @param {boolean} isComplete whether the search ran from the first key to the last */
function whyEmpty(readable, isComplete) {
  const searched = readable.filter(isSearched);
  const isLimited = !isSearched("*");
  if (isLimited && readable.length === 0) return noPermission();
  if (isLimited && searched.length === 0) {
    return empty("This token cannot list conflicts.", `It may read only some keys of ${readable.join(", ")}.`);
  }
  return empty(
    `No conflicts${isComplete ? "" : " among the records searched"}${isLimited ? ` in ${searched.join(", ")}` : ""}.`,
    isLimited && "This token cannot search other namespaces.",
    `This covers the records that ${me().site}/${me().node} holds. A change at an offline site counts once it arrives.`,
  );
}

/** @param {Version[]} versions */
function difference(versions) {
  if (versions[0].twin) return muted(`${versions.length} log entries; nothing to resolve`);
  const rows = siblingRows(versions).filter(differs);
  if (rows.length === 0) return muted("None; the versions are equal");
  if (rows[0].name !== undefined) return rows.map(({ name }) => name).join(", ");
  return versions.some(({ deleted }) => deleted) ? "Changed and deleted" : "Whole value";
}

/** @param {Conflict} conflict */
function row({ scope, key, versions }) {
  const [namespace] = scope.split("@");
  const site = siteOf(scope);
  return [
    h("a.name", { href: link(["record", namespace], { key, site }) }, h("span.key", null, key)),
    [namespace, site && muted(` at ${site}`)],
    difference(versions),
    time(Math.max(...versions.map(({ written_ms = 0 }) => written_ms))),
  ];
}

/** @type {View} */
export function conflictsView(page) {
  const found = page.poll(0, () => search(page.query.from));
  return () => [
    dataHeading("conflicts"),
    card(
      "Conflicts",
      loaded(found, ({ conflicts, next, readable }) => [
        conflicts.length > 0
          ? table(["Key", "Namespace", "Difference", "Written"], conflicts.map(row))
          : whyEmpty(readable, !next && !page.query.from),
        next && h("footer", null, h("a.button", { href: link(["conflicts"], { from: next }) }, "Search further")),
      ]),
      button("Reload", found.refresh),
    ),
  ];
}

/** @param {import("./record.js").OpenRecord} record @returns {() => Child} */
export function resolver({ address, policy, versions, readOnly, origin, page, show, outdated, editInstead }) {
  const rows = siblingRows(versions);
  const [current, { etag }] = [live(versions[0]), versions[0]];
  const expires = versions.find(live)?.expires;
  const [attempt, expiry] = [new Attempt(page.update), new Expiry()];
  const downloads = new Map(versions.filter(isFile).map((one) => [one, downloadButton(address, one, page.update)]));

  /** @param {import("./merge.js").Value | undefined} value */
  async function keep(value) {
    /** @type {import("./record-store.js").Write} */
    const write = value ? { op: "put", value, etag, ...expiry.lifetime(expires) } : { op: "delete", etag };
    try {
      // A batch cannot hold the head of a file.
      if (value && !isFile(value)) await validate(address, write);
    } catch (error) {
      if (isOutdated(error)) return outdated();
      throw error;
    }
    if (page.hasEnded) return;
    confirmWrite(address, policy, {
      title: `Resolve “${address.key}”`,
      action: "Resolve",
      body: [
        showChanges(current, value),
        value && expires && h("p", null, `Expires: ${expiry.label(expires)}.`),
        h("p", null, "The values that you did not choose are discarded."),
      ],
      write,
      done: () => show(address),
      outdated,
    });
  }

  /** @param {(typeof rows)[number]} row @param {number} index */
  function source({ sources }, index) {
    const version = sources[index];
    return [
      version ? origin(version) : "Latest change",
      index === 0 && tag("in use"),
      version && downloads.get(version)?.(),
    ];
  }

  const offersWhole = versions[1].field === undefined && rows.filter(differs).length > 1;
  const keepWhole = (/** @type {Version} */ version) =>
    button(`Keep all: ${origin(version)}`, () => attempt.run(() => keep(version)));
  return () =>
    card(
      "Conflict",
      h(
        "form.body.stack",
        {
          key: rows,
          onsubmit: submit((form) => attempt.run(() => keep(combine(current, rows, choicesOf(rows, form))))),
        },
        caution(
          "Servers changed this record without seeing each other's change. Apps read the values marked “in use”.",
        ),
        chooser(rows, source, readOnly ? undefined : () => 0),
        !readOnly && expires && h("div.inputs", null, expiry.input(expires)),
        attempt.draw(),
        !readOnly &&
          h("div.actions", null, h("button.primary", null, "Resolve"), offersWhole && versions.map(keepWhole)),
      ),
      !readOnly && !isFile(versions[0]) && button("Edit instead", editInstead),
    );
}
