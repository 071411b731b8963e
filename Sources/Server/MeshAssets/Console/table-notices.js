// SPDX-License-Identifier: Apache-2.0
// Says why a table is empty, and what it may lack.
import { h } from "./dom.js";
import { count, number, sentence } from "./format.js";
import { me } from "./session.js";
import { unknownSite } from "./sites.js";
import { UNFILTERED, isFiltered } from "./table-address.js";
import { button, empty, icon } from "./widgets.js";

const SITES_NAMED = 3;

/** @type {{[state: string]: string | undefined}} */
const LAGS = { offline: "offline", partly_offline: "partly offline", silent: "not reporting" };

/** @param {{state: string}} site */
export const lag = ({ state }) => LAGS[state] ?? "behind";

/** @param {import("./listing.js").Stale} stale @param {string | undefined} chosen */
function staleness({ total, sites = [] }, chosen) {
  const named = sites.filter(({ site }) => !chosen || site === chosen).slice(0, SITES_NAMED);
  const clauses = named.map((one) => `${one.site} is ${lag(one)}`);
  if (named.length === 0) {
    // The server names only some sites, and none to a token that may not see the fleet.
    if (total === sites.length) return undefined;
    clauses.push(`${count(total, "site")} ${total === 1 ? "is" : "are"} behind${chosen ? ", perhaps this one" : ""}`);
  } else if (!chosen && total > named.length) clauses.push(`and ${number(total - named.length)} more`);
  return `Recent records may be missing: ${clauses.join(", ")}.`;
}

/**
 * @param {import("./listing.js").Slice} result @param {import("./listing.js").Stale | undefined} stale
 * @param {string | undefined} site
 */
export const caveats = ({ missing, warnings = [] }, stale, site) =>
  [
    stale && staleness(stale, site),
    missing?.length &&
      "This table lacks the sites that other central servers hold. Choose a site to see all its records.",
    ...warnings.map(({ message }) => sentence(message)),
  ].map((text) => !!text && h("p.caveat.warn", null, icon("warn"), text));

/**
 * @typedef {object} Evidence
 * @property {string} name the namespace
 * @property {boolean} isPerSite
 * @property {boolean} hasRecords whether the chosen site has any, whatever the filters
 * @property {boolean} isPartial
 * @property {string[]} prefixes those to which the token is limited
 * @property {string} [granted] the one of them that the table shows
 * @property {Site[]} [sites]
 */

/** @param {Evidence} evidence @param {import("./table.js").Controls} controls */
export function whyEmpty({ name, isPerSite, hasRecords, isPartial, prefixes, granted, sites }, { state, select }) {
  const site = isPerSite && state.site;
  const limit = granted && `You have permission only for keys that start with ${prefixes.join(" or ")}.`;
  const allSites = site && me().role === "central" && button("Show all sites", () => select({ site: undefined }));
  if (hasRecords && (state.page > 1 || state.at || state.after)) return empty("There are no more records.");
  if (hasRecords && isFiltered(state)) {
    const clear = button("Clear filters", () => select(UNFILTERED));
    const reason = `${site || name} has records, but none that fits the search and filters.`;
    const hint = /\d[.,/]\d/.test(state.words ?? "") && "To find a number or a date, use Filter. Search compares text.";
    return empty("No records match.", reason, hint, limit, h("div.actions", null, clear, allSites));
  }
  const unknown = site && unknownSite(site, sites);
  if (unknown) return empty(unknown, allSites);
  if (limit) return empty(`${site || name} has no records whose keys start with ${granted}.`, limit, allSites);
  if (isPerSite && me().role !== "central") {
    return empty(`${me().site} has no records in ${name}.`, "The records of other sites are shown at the centre.");
  }
  if (site) return empty(`${site} has no records in ${name}.`, "Each site has its own records.", allSites);
  return empty(isPartial ? `This server's sites have no records in ${name}.` : `There are no records in ${name}.`);
}

/** @param {string} name @param {string[]} prefixes those that the token may read */
export const forbidden = (name, prefixes) =>
  empty(
    "You have no permission to see these records.",
    prefixes.length > 0 && `You may see only keys that start with ${prefixes.join(" or ")}.`,
    `Sign in with a token that allows this. It needs the grant ${name}:r.`,
  );

/** @param {import("./table.js").Controls} controls */
export const elsewhere = ({ state, select }) =>
  empty(
    "These records belong to another site.",
    `This server has only those of ${me().site}. Open the console at ${state.site} or at the centre.`,
    button(`Show ${me().site}`, () => select({ site: undefined })),
  );
