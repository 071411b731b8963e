// SPDX-License-Identifier: Apache-2.0
// Keys with concurrent versions, and those versions side by side.
import { get } from "./api.js";
import { dataHeading, siteOf } from "./data.js";
import { h, submit } from "./dom.js";
import { time } from "./format.js";
import { link } from "./page.js";
import { bodyOf, display, parseExact, preview, stringifyExact } from "./values.js";
import { button, card, empty, loaded, muted, table, tag } from "./widgets.js";

const PAGE_SIZE = 50;
/** The server examines a bounded part of its records per request, so many pages are empty. */
const REQUESTS_MAX = 100;

/** @typedef {{scope: string, key: string, versions: Version[]}} Conflict */
/** @typedef {(label: string, method: string, options: import("./api.js").Options) => void} Resolve */

/** @param {string | undefined} after */
async function search(after) {
  /** @type {Conflict[]} */
  const conflicts = [];
  for (let requests = 0; requests < REQUESTS_MAX && conflicts.length < PAGE_SIZE; requests++) {
    const result = await get(["conflicts"], { after, limit: PAGE_SIZE });
    conflicts.push(...result.conflicts);
    after = result.next;
    if (!after) break;
  }
  return { conflicts, next: after };
}

/** @type {View} */
export function conflictsView(page) {
  const found = page.poll(0, () => search(page.query.from));
  /** @param {Conflict} conflict */
  function row({ scope, key, versions }) {
    const [namespace] = scope.split("@");
    const site = siteOf(scope);
    return [
      h("a.key", { href: link(["record", namespace], { key, site }) }, key),
      [namespace, site && muted(` at ${site}`)],
      h("code.preview", null, preview(versions[0])),
    ];
  }
  return () => [
    dataHeading("conflicts"),
    card(
      "Conflicts",
      loaded(found, ({ conflicts, next }) => [
        conflicts.length > 0
          ? table(["Key", "Namespace", "Value that apps read"], conflicts.map(row))
          : empty(
              next ? "No conflicts so far." : "No conflicts.",
              "A conflict arises when two servers change one key without seeing each other's change.",
            ),
        next && h("footer", null, h("a.button", { href: link(["conflicts"], { from: next }) }, "Search further")),
      ]),
      button("Reload", found.refresh),
    ),
  ];
}

/**
 * Shows versions side by side, and marks the lines in which they differ.
 * @param {Version[]} versions the visible one first
 * @param {(version: Version) => string} author
 * @param {(version: Version, index: number) => Child} control
 */
function compare(versions, author, control) {
  const texts = versions.map((version) => display(version).split("\n"));
  const sets = texts.map((lines) => new Set(lines));
  return h(
    "div.siblings",
    null,
    versions.map((version, index) =>
      h(
        "article",
        null,
        h(
          "header",
          null,
          h("strong", null, author(version)),
          version.written_ms && muted(time(version.written_ms)),
          index === 0 && tag("apps read this"),
        ),
        h(
          "pre.value",
          { tabindex: 0 },
          texts[index].map((line) => h(sets.every((set) => set.has(line)) ? "div" : "mark", null, line || " ")),
        ),
        control(version, index),
      ),
    ),
  );
}

/** @param {Version[]} versions @param {(version: Version) => string} author @param {Resolve} [resolve] */
function registerConflict(versions, author, resolve) {
  const headers = { "If-Match": `"${versions[0].etag}"` };
  return compare(
    versions,
    author,
    (version) =>
      resolve &&
      button("Keep this version", () => {
        const label = `the version from ${author(version)}`;
        if (version.deleted) return resolve(label, "DELETE", { headers });
        resolve(label, "PUT", {
          body: bodyOf(version),
          headers: { ...headers, "Content-Type": version.content_type || "application/octet-stream" },
        });
      }),
  );
}

/**
 * The first version is the merged object, and each other one is a value that lost in one field.
 * Writing the object resolves all fields at once, so every field is chosen first.
 * @param {Version[]} versions @param {(version: Version) => string} author @param {Resolve} [resolve]
 */
function fieldsConflict([merged, ...others], author, resolve) {
  const current = new Map(Object.entries(parseExact(merged.text ?? "{}")));
  const groups = [...new Set(others.map(({ field = "" }) => field))].map((name) => {
    const text = current.has(name) ? stringifyExact(current.get(name)) : undefined;
    /** @type {Version[]} */
    const versions = [
      { key: merged.key, etag: merged.etag, text, deleted: text === undefined },
      ...others.filter(({ field }) => field === name),
    ];
    return { name, versions: versions.map((version) => ({ ...version, content_type: "application/json" })) };
  });
  const onsubmit = submit((choices) => {
    const object = new Map(current);
    groups.forEach(({ name, versions }, group) => {
      const { deleted, text } = versions[Number(choices[`field-${group}`])];
      if (deleted || !text) object.delete(name);
      else object.set(name, parseExact(text));
    });
    const headers = { "If-Match": `"${merged.etag}"`, "Content-Type": "application/json" };
    resolve?.("the selected values", "PUT", { body: stringifyExact(Object.fromEntries(object)), headers });
  });
  return h(
    "form",
    { onsubmit, key: merged.etag },
    groups.map(({ name, versions }, group) => [
      h("h3.field-name", null, "Field ", h("code", null, name)),
      compare(
        versions,
        author,
        (_, index) =>
          resolve &&
          h(
            "label.button",
            null,
            h("input", { type: "radio", name: `field-${group}`, value: String(index), checked: index === 0 }),
            "Keep this value",
          ),
      ),
    ]),
    resolve && h("footer", null, h("button.primary", null, "Resolve")),
  );
}

/**
 * @param {Version[]} versions of one key, the visible one first
 * @param {string | undefined} merge
 * @param {Map<string, string>} names of the servers, by identity
 * @param {Resolve} [resolve] absent if the caller may not write
 */
export function conflictCard(versions, merge, names, resolve) {
  const author = (/** @type {Version} */ { author: id }) =>
    id ? (names.get(id) ?? `server ${id.slice(0, 8)}`) : "Current";
  const title = merge === "log" ? "Entries with this key" : "Conflict";
  return card(
    title,
    (merge === "fields" ? fieldsConflict : registerConflict)(versions, author, resolve),
    muted("differing lines are marked"),
  );
}
