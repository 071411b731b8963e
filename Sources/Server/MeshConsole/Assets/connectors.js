// SPDX-License-Identifier: Apache-2.0
// The status records that meshbridge writes for its connectors.
import { ApiError, get, now } from "./api.js";
import { h } from "./dom.js";
import { count, duration, number, sentence, time } from "./format.js";
import { badge, card, known, loaded, muted, table } from "./widgets.js";

const STALE_MS = 60_000;

/**
 * @param {string} site a name, or * for all
 * @param {string} [partition] the partition to ask
 * @returns {Promise<Connector[]>}
 */
async function load(site, partition) {
  const headers = partition ? { "Mesh-Partition": partition } : undefined;
  /** @type {Connector[]} */
  const all = [];
  let page;
  do {
    /** @type {import("./api.js").Query} */
    const query = { site, prefix: "status/", order: "_key", limit: 1000, page };
    /** @type {{records: Version[], page?: string, next?: string}} */
    const result = await get(["records", "meshbridge"], query, headers);
    for (const record of result.records) {
      // Any application with the grant can write here, so only scalar fields are kept.
      const fields = Object.entries(record.value ?? {}).filter(([, value]) => typeof value !== "object");
      const status = /** @type {Connector} */ (Object.fromEntries(fields));
      if (status.connector) all.push({ ...status, site: record.site ?? site });
    }
    page = result.page ?? result.next;
  } while (page);
  return all;
}

/** The connectors of all sites. Some sites are held by several partitions. */
async function loadAll() {
  /** @type {{partitions: {partition: string, state: string}[]}} */
  const { partitions } = await get(["partitions"], { max_age: 15 });
  if (partitions.length === 1) return load("*");
  const serving = partitions.filter(({ state }) => state === "serving");
  const all = (await Promise.all(serving.map(({ partition }) => load("*", partition)))).flat();
  return [...new Map(all.map((one) => [`${one.site}/${one.bridge}/${one.connector}`, one])).values()];
}

/**
 * Without the namespace, or the right to read it, there are no connectors.
 * @param {import("./page.js").Page} page
 * @param {string} site
 */
export const pollConnectors = (page, site) =>
  page.poll(site === "*" ? 30 : 15, () =>
    (site === "*" ? loadAll() : load(site)).catch((error) =>
      [403, 404].includes(ApiError.from(error).status) ? [] : Promise.reject(error),
    ),
  );

/** @param {Connector} connector */
const isStale = ({ updated_ms }) => !(now() - updated_ms < STALE_MS);

/** @param {Connector} connector @returns {[Tone, string]} */
function condition(connector) {
  if (connector.state === "stopped") return ["warn", "Stopped"];
  if (isStale(connector)) return ["unknown", "No report"];
  if (connector.state === "retrying") return ["bad", "Retrying"];
  return connector.state === "standby" ? ["idle", "Standby"] : ["ok", "Running"];
}

/** @param {Connector} connector */
export const needsAttention = (connector) => !["ok", "idle"].includes(condition(connector)[0]);

/**
 * The worst state of a site's connectors, or else their longest lag.
 * @param {Connector[]} connectors
 */
export function connectorLag(connectors) {
  const failing = connectors.find(needsAttention);
  if (failing) return badge(...condition(failing));
  return connectors.length
    ? duration(Math.max(...connectors.map(({ lag_seconds }) => Number(lag_seconds) || 0)))
    : muted("–");
}

/** @param {Connector} one */
function advice(one) {
  if (one.state === "stopped") return "It was stopped. Start meshbridge again.";
  if (isStale(one)) return `Last report at ${time(one.updated_ms)}. Check that meshbridge is running.`;
  return one.error ? `${sentence(String(one.error))} Check the other system; meshbridge keeps retrying.` : "";
}

/** @param {Connector} one */
const row = (one) => [
  [
    h("span.name", null, `${one.bridge}/${one.connector}`),
    muted(` ${one.direction === "sink" ? "to" : "from"} ${one.type}`),
  ],
  [badge(...condition(one)), h("div.note", null, advice(one))],
  known(isStale(one) ? undefined : one.lag_seconds, (seconds) => [
    duration(seconds),
    muted(` ${count(one.lag_events ?? 0, "event")}`),
  ]),
  known(one.dead_letters, number),
];

/** @param {Polled<Connector[]>} connectors */
export const connectorCard = (connectors) =>
  connectors.data?.length || connectors.error?.status
    ? card(
        "Connectors",
        loaded(connectors, (all) => table(["Connector", "State", "Lag", "Dead letters"], all.map(row))),
      )
    : null;
