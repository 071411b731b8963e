// SPDX-License-Identifier: Apache-2.0
// The list of namespaces, and what the data views share.
import { get } from "./api.js";
import { h } from "./dom.js";
import { link } from "./page.js";
import { mayRead, me } from "./session.js";
import { card, command, empty, heading, known, loaded, table } from "./widgets.js";

/**
 * The application namespaces that the caller may read.
 * @returns {Promise<Namespace[]>}
 */
export async function namespaces() {
  /** @type {{namespaces: Namespace[]}} */
  const list = await get(["namespaces"]);
  return list.namespaces.filter(({ name, current }) => current !== false && mayRead(name) && !name.startsWith("_"));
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

export const noPermission = () =>
  empty("This token can read no namespace here.", "Sign in with one that has a grant such as orders:r or *:r.");

/** @param {string} namespace @param {Version} record */
export const recordLink = (namespace, { key, site, scope }) =>
  h("a.key", { href: link(["record", namespace], { key, site: site ?? siteOf(scope) }) }, key);

/** @type {{namespace: string, query: import("./page.js").Page["query"]} | undefined} */
let lastTable;

/** @param {import("./page.js").Page} page */
export function rememberTable({ path, query }) {
  lastTable = { namespace: path[1], query };
}

/**
 * The way back from a record: the table as it was last seen, if that covers the record's site.
 * @param {string} namespace @param {string} [site]
 */
export function tableLink(namespace, site) {
  const query = lastTable?.namespace === namespace && lastTable.query;
  return link(["data", namespace], query && [undefined, "*", site].includes(query.site) ? query : { site });
}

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
      ? noPermission()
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
