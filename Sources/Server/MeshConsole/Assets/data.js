// SPDX-License-Identifier: Apache-2.0
// Browsing and filtering the records of a namespace, and watching them change.
/* global setTimeout */
import { ApiError, get, lines, request, text } from "./api.js";
import { h, submit } from "./dom.js";
import { time } from "./format.js";
import { go, link } from "./page.js";
import { grantsOn, mayRead, mayWrite, me, prefixGrants } from "./session.js";
import { parseExact, preview } from "./values.js";
import { badge, card, command, empty, failure, field, heading, input, known, loaded, muted, table } from "./widgets.js";

const PAGE_SIZE = 50;
const CHANGES_SHOWN = 20;
const OPERATORS = {
  eq: "is",
  neq: "is not",
  lt: "is less than",
  lte: "is at most",
  gt: "is more than",
  gte: "is at least",
  ilike: "matches (use *)",
};

/**
 * The application namespaces that the caller may read.
 * @returns {Promise<Namespace[]>}
 */
export async function namespaces() {
  /** @type {{namespaces: Namespace[]}} */
  const list = await get(["namespaces"]);
  const listed = list.namespaces.filter(({ name, current }) => current !== false && mayRead(name));
  // The server lists no namespace of which a token may read only a prefix.
  const partial = new Set(prefixGrants().filter((name) => !listed.some((one) => one.name === name)));
  return [...listed, ...[...partial].map((name) => ({ name }))].filter(({ name }) => /^[^_*]/.test(name));
}

/** @param {string | undefined} scope */
export const siteOf = (scope) => scope?.match(/@site\/(.*)/)?.[1];

/**
 * The heading of the three data views.
 * @param {string} current
 */
export const dataHeading = (current) =>
  heading(
    "Data",
    [],
    h(
      "nav.segments",
      { "aria-label": "Data" },
      [
        ["data", "Records"],
        ["conflicts", "Conflicts"],
        ["sql", "SQL"],
      ].map(([path, label]) => h("a", { href: link([path]), "aria-current": path === current && "page" }, label)),
    ),
  );

/** @type {View} */
export function namespacesView(page) {
  const list = page.poll(15, namespaces);
  /** @param {Namespace} namespace */
  const row = ({ name, merge, audience, writers }) => [
    h("a.name", { href: link(["data", name]) }, name),
    known(merge, String),
    known(audience, (one) => ({ all: "Shared by all sites", site: "Separate for each site" })[one] ?? one),
    known(writers, (one) => ({ any: "Any server", site: "The site", central: "The centre" })[one] ?? one),
  ];
  const none = () =>
    me().kind === "token" && !mayRead("*")
      ? empty("This token can read no namespace here.", "Sign in with one that has a grant such as orders:r or *:r.")
      : empty(
          "There are no namespaces yet.",
          "Creating one needs the mesh's keys. Run this where they are kept:",
          command("meshctl namespace create NAME --audience all --writers any --merge register --keys KEYS"),
        );
  return () => [
    dataHeading("data"),
    card(
      "Namespaces",
      loaded(list, (all) =>
        all.length ? table(["Namespace", "Merge kind", "Records", "Written by"], all.map(row)) : none(),
      ),
    ),
  ];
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
          const event = JSON.parse(line);
          since = event.checkpoint ?? since;
          if (event.key === undefined) continue;
          feed.changes = [event, ...feed.changes].slice(0, CHANGES_SHOWN);
          changed();
          page.update();
        }
      } catch (error) {
        if (signal.aborted) return;
        feed.error = ApiError.from(error);
        if (feed.error.status === 410) since = "now";
      }
      feed.isOpen = false;
      changed();
      page.update();
      await new Promise((resume) => setTimeout(resume, Math.max(3, feed.error?.retrySeconds ?? 0) * 1000));
    }
  });
  return feed;
}

/** @param {string} name @param {string | undefined} value @param {[string, string][]} options */
const select = (name, value, options) =>
  h(
    "select",
    { name },
    options.map(([option, label]) => h("option", { value: option, selected: option === value }, label)),
  );

/** @type {View} */
export function recordsView(page) {
  const name = page.path[1];
  // A token that is limited to a prefix cannot list anything else.
  const granted = grantsOn(name)
    .map((grant) => grant.prefix)
    .sort()[0];
  const { site, prefix = granted, where, is = "eq", value = "", words, from, live } = page.query;
  const filters = { ...(where && { [where]: `${is}.${value}` }), ...(words && { text: words }) };
  const position = Object.keys(filters).length > 0 ? "page" : "after";
  /** @type {Polled<{records: Version[], next?: string, page?: string}>} */
  const list = page.poll(0, async () =>
    parseExact(
      await text(
        await request("GET", ["records", name], {
          query: { ...filters, site, prefix, limit: PAGE_SIZE, [position]: from },
        }),
      ),
    ),
  );
  const about = page.poll(0, async () => {
    /** @type {[Namespace[], {indexes: {namespace: string, fields: string[], text: string[]}[]}]} */
    const [all, { indexes }] = await Promise.all([namespaces(), get(["indexes"])]);
    return { policy: all.find((one) => one.name === name), index: indexes.find(({ namespace }) => namespace === name) };
  });
  let refreshTimer = 0;
  const feed =
    live &&
    watch(page, { namespace: name, site: site ?? me().site, prefix }, () => {
      refreshTimer ||= setTimeout(() => {
        refreshTimer = 0;
        list.refresh();
      }, 1000);
    });

  /** @param {Version} record */
  const row = (record) => [
    [
      h(
        "a.key",
        { href: link(["record", name], { key: record.key, site: record.site ?? siteOf(record.scope) }) },
        record.key,
      ),
      !!record.siblings && [" ", badge("warn", "Conflict")],
    ],
    h("code.preview", null, preview(record)),
    record.written_ms ? time(record.written_ms) : muted("–"),
  ];

  /** @param {NonNullable<typeof about.data>} about */
  const form = ({ policy, index }) =>
    h(
      "form.filters",
      { onsubmit: submit((fields) => go(page.path, { ...fields, is: fields.where && fields.is, live })) },
      policy?.audience === "site" &&
        me().role === "central" &&
        field("Site", input("site", site, { placeholder: me().site })),
      field("Key starts with", input("prefix", prefix)),
      !!index?.text.length && field("Contains words", input("words", words)),
      !!index?.fields.length && [
        field(
          "Field",
          select("where", where, [
            ["", "Any"],
            ...index.fields.map((one) => /** @type {[string, string]} */ (Array(2).fill(one.split(":")[0]))),
          ]),
        ),
        field("Condition", select("is", is, Object.entries(OPERATORS))),
        field("Value", input("value", value)),
      ],
      h("button.plain", null, "Filter"),
      !index &&
        h(
          "p.note",
          null,
          "To filter by a field, index it at the centre: ",
          h("code", null, `meshctl index create ${name} FIELD`),
        ),
    );

  /** @param {NonNullable<typeof list.data>} result */
  function results({ records, ...more }) {
    const next = more.page ?? more.next;
    return [
      records.length
        ? table(["Key", "Value", "Written"], records.map(row))
        : empty(next ? "No matches so far. The next page may have some." : "No records match."),
      (from || next) &&
        h(
          "footer.actions",
          null,
          from && h("a.button", { href: link(page.path, { ...page.query, from: "" }) }, "First page"),
          next && h("a.button", { href: link(page.path, { ...page.query, from: next }) }, "Next page"),
        ),
    ];
  }

  return () => [
    heading(
      name,
      [["Data", link(["data"])]],
      h(
        "a.button",
        { href: link(page.path, { ...page.query, live: live ? "" : "1" }) },
        live ? "Stop watching" : "Watch live",
      ),
      mayWrite(name) && h("a.button.primary", { href: link(["record", name], { site }) }, "New record"),
    ),
    feed &&
      card(
        "Live changes",
        [
          feed.error && failure(feed.error),
          feed.changes.length
            ? table(["Key", "Value", "Written"], feed.changes.map(row))
            : empty("Changes appear here as they happen."),
        ],
        feed.isOpen ? badge("ok", "Watching") : badge("unknown", "Connecting"),
      ),
    card("Records", [about.data && form(about.data), loaded(list, results)]),
  ];
}
