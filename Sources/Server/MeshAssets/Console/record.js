// SPDX-License-Identifier: Apache-2.0
// One record: loads it, says what it is, and picks the form that suits it.
import { ApiError, get, now } from "./api.js";
import { resolver } from "./conflicts.js";
import { counter } from "./counter.js";
import { namespaces, tableLink } from "./data.js";
import { h } from "./dom.js";
import { Edit, editor } from "./editor.js";
import { downloadButton } from "./file.js";
import { bytes, duration, time } from "./format.js";
import { isFile } from "./merge.js";
import { link } from "./page.js";
import { audienceOf, caution, confirmWrite, needsSite } from "./record-form.js";
import { readAuthors, readVersions, unless } from "./record-store.js";
import { mayRead, mayWrite, me } from "./session.js";
import { knownSites, unknownSite } from "./sites.js";
import { confirmDiscard, discard, protect, unsavedAt } from "./unsaved.js";
import { bodyOf } from "./values.js";
import { showValue } from "./versions.js";
import { badge, button, card, empty, facts, heading, loaded } from "./widgets.js";

/** @typedef {import("./record-store.js").Address} Address */
/** @typedef {Awaited<ReturnType<typeof load>>} Stored */
/**
 * @typedef {object} Actions
 * @property {import("./page.js").Page} page
 * @property {(address: Address) => unknown} show displays a record after a write
 * @property {() => unknown} outdated reloads, and says that a write was refused because the record had changed
 * @property {(version: Version) => void} remove
 * @property {() => void} editInstead replaces the choice between conflicting versions with the editor
 */
/** @typedef {Stored & Actions} OpenRecord */

/** @type {{[merge: string]: string}} */
const KINDS = { counter: "Counter", log: "Log entry", fields: "Record with independent fields" };

/** @param {Namespace} policy @param {string | undefined} key */
function whyReadOnly({ name, merge, writers }, key) {
  if (merge === "log" && key) return "A log entry cannot be changed or deleted.";
  if (writers === "central" && me().role !== "central") return `Only the centre can change ${name}.`;
  return mayWrite(name, key) ? undefined : "This token cannot write here.";
}

/** @param {Address} address its key is empty for a new record */
async function load(address) {
  const { namespace, key, site } = address;
  const policy = (await namespaces()).find(({ name }) => name === namespace);
  if (!mayRead(namespace)) throw new ApiError(403, "forbidden", `this token cannot read ${namespace}`);
  if (!policy) throw new ApiError(404, "unknown_namespace", `this server has no namespace named ${namespace}`);
  const versions = key ? await readVersions(address) : [];
  const hasShares = policy.merge === "counter" && versions.length > 0;
  const [schema, sites, names, rights] = await Promise.all([
    unless(get(["schemas", namespace]), 403, 404),
    versions.length === 0 && needsSite(policy) ? knownSites() : undefined,
    versions.length > 1 ? readAuthors(site) : undefined,
    hasShares ? get(["rights", namespace, key], { site }) : undefined,
  ]);
  return {
    address,
    policy,
    versions,
    sites,
    isNew: !key,
    readOnly: whyReadOnly(policy, key || undefined),
    /** @type {import("./field-inputs.js").Schema | undefined} */
    schema: schema,
    /** @type {{server: string, rights: number, reachable?: boolean, set_aside?: boolean}[]} */
    holders: rights?.holders ?? [],
    /** @param {Version} version */
    origin(version) {
      const name = names?.get(version.author ?? "") ?? `Version ${versions.indexOf(version) + 1}`;
      return version.written_ms ? `${name}, ${time(version.written_ms)}` : name;
    },
  };
}

/** @param {Stored} record */
function summary({ address, policy, versions: [current], readOnly }) {
  if (!current) return undefined;
  const hasSize = !isFile(current) && !current.deleted && policy.merge !== "counter";
  const parts = [
    `${isFile(current) ? "File" : (KINDS[policy.merge ?? ""] ?? "Record")} ${audienceOf(address, policy)}`,
    current.written_ms && `written ${time(current.written_ms)}`,
    current.writer && `by ${current.writer}`,
    hasSize && bytes(bodyOf(current).length),
  ];
  const seconds = (Date.parse(current.expires ?? "") - now()) / 1000;
  return h(
    "div.actions.note.about",
    null,
    h("span", null, parts.filter(Boolean).join(" · ")),
    current.expires && badge("busy", seconds > 0 ? `Expires in ${duration(seconds)}` : "Due to expire"),
    readOnly && h("span", null, badge("idle", "Read-only"), " ", readOnly),
  );
}

/**
 * A file, a log entry, or a value that the caller may not change.
 * @param {OpenRecord} record @param {Version} version
 */
function viewer(record, version) {
  const head = isFile(version) && JSON.parse(version.text ?? "{}");
  const download = downloadButton(record.address, version, record.page.update);
  const title = head ? "File" : record.policy.merge === "log" ? "Entry" : "Current value";
  return () =>
    card(
      record.versions.length > 1 ? record.origin(version) : title,
      [
        head
          ? [facts(Object.entries({ Size: bytes(head.size), Type: head.type })), h("footer.stack", null, download())]
          : h("div.body", null, showValue(version)),
        version.numbers?.map(({ number, series }) =>
          h("footer.key", null, `Receipt number ${number}`, h("p.note", null, `Series ${series}`)),
        ),
      ],
      !record.readOnly && button("Delete", () => record.remove(version), "plain.caution"),
    );
}

/** @param {OpenRecord} record @returns {() => Child} */
function formFor(record, offersChoice = true) {
  const { address, policy, versions, isNew, readOnly, page } = record;
  const unsaved = unsavedAt(page.address);
  if (unsaved instanceof Edit && !readOnly) return editor(record, unsaved);
  if (isNew && readOnly) return () => empty(readOnly);
  if (!isNew && versions.length === 0) {
    const cause = address.site && unknownSite(address.site, record.sites);
    const usual = "It may have been deleted, have expired, or not have reached this server yet.";
    return () => empty(`There is no such record ${audienceOf(address, policy)}.`, cause || usual);
  }
  if (policy.merge === "counter") return counter(record);
  if (offersChoice && versions.length > 1 && policy.merge !== "log") return resolver(record);
  if (readOnly || isFile(versions[0])) {
    const viewers = versions.map((version) => viewer(record, version));
    return () => [
      versions.length > 1 && caution(`${versions.length} entries were written with this key. All of them are valid.`),
      viewers.map((draw) => draw()),
    ];
  }
  const edit = new Edit(record);
  protect(page.address, edit);
  return editor(record, edit);
}

/** @type {View} */
export function recordView(page) {
  const namespace = page.path[1];
  const { key = "", site } = page.query;
  const address = { namespace, key, site };
  const stored = page.poll(0, () => load(address));
  /** @type {{data: Stored, draw: () => Child} | undefined} */
  let form;
  let wasRefused = false;

  function reload(isRefusal = false) {
    wasRefused = isRefusal;
    return stored.refresh();
  }

  /** @param {Stored} data @returns {OpenRecord} */
  const withActions = (data) => ({
    ...data,
    page,
    editInstead() {
      form = { data, draw: formFor(withActions(data), false) };
      page.update();
    },
    show: (saved) => (key ? reload() : page.replace(link(page.path, { key: saved.key, site: saved.site }))),
    outdated: () => reload(true),
    remove: (version) =>
      confirmWrite(address, data.policy, {
        title: `Delete “${key}”`,
        action: "Delete",
        body: showValue(version),
        write: { op: "delete", etag: version.etag },
        done() {
          if (!page.hasEnded) discard();
          page.replace(tableLink(namespace, site));
        },
        outdated: () => reload(true),
      }),
  });

  function startAgain() {
    form = undefined;
    page.update();
    return reload();
  }

  /** @param {Stored} data */
  function details(data) {
    if (form?.data !== data) form = { data, draw: formFor(withActions(data)) };
    return [
      summary(data),
      wasRefused && caution("Nothing was done, because someone else has just changed this record. Check it again."),
      form.draw(),
    ];
  }

  return () => [
    heading(
      key ? h("span.key", null, key) : "New record",
      [
        ["Data", link(["data"])],
        [site ? `${namespace} at ${site}` : namespace, tableLink(namespace, site)],
      ],
      key && button("Reload", () => confirmDiscard(startAgain)),
    ),
    loaded(stored, details),
  ];
}
