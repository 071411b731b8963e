// SPDX-License-Identifier: Apache-2.0
// Loads what the state of a table selects.
import { ApiError, get, now } from "./api.js";
import { KEY, WRITTEN, columnAt, columnsOf, filterFields, quote } from "./columns.js";
import { namespaces, siteOf } from "./data.js";
import { conditionOf, urlFilters } from "./filters.js";
import { Listing, readSample } from "./listing.js";
import { grantsOn, me } from "./session.js";
import { knownSites } from "./sites.js";
import { isFiltered } from "./table-address.js";
import { InputError } from "./typed.js";

/**
 * @typedef {import("./table-address.js").TableState} TableState
 * @typedef {{names: string[], sites?: Site[], stale?: import("./listing.js").Stale}} Fleet
 */

/**
 * The key prefixes to which the token is limited.
 * @param {string} name
 */
function grantedPrefixes(name) {
  const prefixes = new Set(grantsOn(name).map(({ prefix }) => prefix));
  return prefixes.has("") ? [] : [...prefixes].sort();
}

/** @param {string} name */
async function readDefinition(name) {
  /** @type {[Namespace[], {indexes: {namespace: string, fields: string[]}[]}]} */
  const [all, { indexes }] = await Promise.all([namespaces(), get(["indexes"])]);
  const { audience, merge } = all.find((one) => one.name === name) ?? {};
  return { audience, merge, indexed: indexes.find(({ namespace }) => namespace === name)?.fields ?? [] };
}

/** @param {string} name @param {string | undefined} prefix @returns {Promise<Fleet>} */
export async function readFleet(name, prefix) {
  /** @type {[{scopes: {scope: string}[], stale?: Fleet["stale"]}, Site[] | undefined]} */
  const [{ scopes, stale }, sites] = await Promise.all([get(["scopes", name], { prefix }), knownSites()]);
  const names = new Set([
    ...scopes.flatMap(({ scope }) => siteOf(scope) ?? []),
    ...(sites ?? []).map(({ site }) => site),
  ]);
  return { names: [...names].sort(new Intl.Collator("en", { numeric: true }).compare), sites, stale };
}

/** @param {TableState} state @param {import("./columns.js").Column[]} fields */
function queryOf({ filters, written, after, words, sort, isDescending }, fields) {
  const all = filters.map((filter) => {
    const numeric = { ...filter, as: "number" };
    return !filter.as && columnAt(fields, filter.where)?.type === "number" && conditionOf(numeric) ? numeric : filter;
  });
  if (written) all.push({ where: WRITTEN.path, as: WRITTEN.type, is: written, value: "" });
  if (after) all.push({ where: KEY.path, is: "gt", value: quote(after) });
  const order = isDescending ? `${sort ?? KEY.path}.desc` : sort;
  try {
    return { ...urlFilters(all, new Date(now())), text: words?.trim(), order };
  } catch (error) {
    throw error instanceof InputError ? new ApiError(400, "bad_filter", error.message) : error;
  }
}

/** What is known about one namespace, and the listing of the current selection. */
export class Source {
  /** @type {Awaited<ReturnType<typeof readDefinition>> | undefined} */
  #definition;
  /**
   * Unfiltered records. They keep the columns steady, and tell "no match" from "no records".
   * @type {{of: string, records: Version[]}}
   */
  #sample = { of: "", records: [] };
  #round = 0;
  #isSiteChosen = false;
  /** @type {Listing | undefined} */
  listing;

  /** @param {string} name @param {() => void} update */
  constructor(name, update) {
    this.name = name;
    this.update = update;
    this.prefixes = grantedPrefixes(name);
  }

  get #records() {
    return [...this.#sample.records, ...(this.listing?.result?.records ?? [])];
  }

  get hasRecords() {
    return this.#records.length > 0;
  }

  get isCounter() {
    return this.#definition?.merge === "counter";
  }

  /** A token that is limited to a prefix is not told the audience. */
  get isPerSite() {
    const audience = this.#definition?.audience;
    if (audience) return audience === "site";
    return this.hasRecords ? this.#records.some((record) => record.site) : this.#isSiteChosen;
  }

  /**
   * The granted prefix that the table shows, if the token is limited.
   * @param {TableState} state
   */
  grantFor({ prefix }) {
    return this.prefixes.find((one) => prefix?.startsWith(one)) ?? this.prefixes[0];
  }

  /** @param {TableState} state */
  shape({ site }) {
    const hasSites = this.isPerSite && !site && me().role === "central";
    const columns = columnsOf(this.#records, { isCounter: this.isCounter, hasSites });
    return { columns, fields: filterFields(columns, this.#definition?.indexed ?? []) };
  }

  stop() {
    this.#round++;
    this.listing?.stop();
  }

  /** @param {TableState} state */
  async load(state) {
    this.stop();
    const round = this.#round;
    this.#definition ??= await readDefinition(this.name);
    if (round !== this.#round) return;
    this.#isSiteChosen = !!state.site;
    const site = state.site ?? (me().role === "central" && this.#definition.audience !== "all" ? "*" : undefined);
    const scope = { site, prefix: this.grantFor(state) };
    const of = JSON.stringify(scope);
    const isPlain = !isFiltered(state) && !state.sort && state.page === 1 && !state.at && !state.after;
    let { records } = this.#sample;
    if (!isPlain && (of !== this.#sample.of || records.length === 0)) {
      records = await readSample(this.name, scope, () => round === this.#round);
    }
    if (round !== this.#round) return;
    if (!isPlain) this.#sample = { of, records };

    const query = { ...queryOf(state, this.shape(state).fields), site, prefix: state.prefix || scope.prefix };
    if (!this.listing || JSON.stringify(query) !== JSON.stringify(this.listing.query)) {
      this.listing = new Listing(this.name, query, this.update);
    }
    const { listing } = this;
    if (!(await listing.read(state.page, state.at))) return;
    if (isPlain) this.#sample = { of, records: listing.result?.records ?? [] };
    if (!listing.total || (state.live && (listing.result?.page || state.page > 1))) listing.count();
  }
}
