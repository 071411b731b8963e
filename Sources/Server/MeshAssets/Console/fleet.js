// SPDX-License-Identifier: Apache-2.0
// Every site at a glance, and one site in detail.
import { get } from "./api.js";
import { connectorCard, connectorLag, needsAttention, pollConnectors } from "./connectors.js";
import { rolloutProblems, troubledChannels } from "./content.js";
import { h } from "./dom.js";
import { count, duration, number, since } from "./format.js";
import { explain, issueProblems, problem, problemCard, ranked } from "./issues.js";
import { link } from "./page.js";
import { me } from "./session.js";
import { rightsCard } from "./site.js";
import { carriedLink, drawing, isMember, peerTable } from "./topology.js";
import {
  badge,
  button,
  card,
  empty,
  facts,
  heading,
  headline,
  icon,
  input,
  known,
  loaded,
  muted,
  table,
  tag,
} from "./widgets.js";

const ROWS_PER_STEP = 50;
/** Up to this many sites, the grid shows their names. */
const NAMED_TILES_MAX = 48;

/**
 * Worst first. `connector` is a healthy site with a failing connector, and `carried` one whose line is down.
 * @type {{[state: string]: [Tone, string]}}
 */
const STATES = {
  dark: ["bad", "Offline"],
  partly: ["warn", "Server down"],
  troubled: ["warn", "Fault"],
  behind: ["warn", "Behind"],
  connector: ["warn", "Connector fault"],
  carried: ["warn", "Line down"],
  unknown: ["unknown", "Unknown"],
  well: ["ok", "Healthy"],
};
const ORDER = Object.keys(STATES);

/** @param {string} state */
const condition = (state) => STATES[state] ?? STATES.unknown;

/** @param {import("./page.js").Page} page @returns {Polled<{sites: Site[], channels: Channel[]}>} */
const pollSites = (page) =>
  page.poll(5, async () => {
    const { sites } = await get(["sites"], { max_age: 15 });
    return { sites, channels: await troubledChannels(sites) };
  });

/** @typedef {Site & {connectors: Connector[]}} Entry */

/** @param {Site[]} sites */
const carriedLinks = (sites) =>
  sites.flatMap(({ site, trouble }) => {
    const carrier = carriedLink(trouble.map(({ issue }) => issue));
    return carrier ? [{ site, carrier }] : [];
  });

/** @param {string} site */
const siteLink = (site) => h("a.name", { href: link(["fleet", site]) }, site);

/** @param {Site[]} sites */
function carrierCard(sites) {
  const rows = carriedLinks(sites).map(({ site, carrier }) => [siteLink(carrier.site), carrier.server, siteLink(site)]);
  return rows.length > 0 && card("Sites that carry others", table(["Site", "Server", "Carries"], rows));
}

/** @param {Site} site @param {Connector[]} connectors */
const hasOnlyConnectorFaults = ({ state, trouble }, connectors) =>
  state === "troubled"
    ? trouble.every(({ issue }) => issue.code.startsWith("connector_"))
    : state === "well" && connectors.some(needsAttention);

/** @param {Site[]} sites @param {Connector[]} connectors @returns {Entry[]} */
function join(sites, connectors) {
  /** @type {Map<string, Connector[]>} */
  const bySite = new Map();
  for (const one of connectors) bySite.set(one.site, [...(bySite.get(one.site) ?? []), one]);
  return sites
    .map((site) => {
      const own = bySite.get(site.site) ?? [];
      const state = site.trouble[0]?.issue.code === "line_down" ? "carried" : site.state;
      return {
        ...site,
        connectors: own,
        state: hasOnlyConnectorFaults(site, own) ? "connector" : state,
      };
    })
    .sort((a, b) => ORDER.indexOf(a.state) - ORDER.indexOf(b.state));
}

/** @param {Site} site */
const backlog = ({ site, unsent, unsent_seconds: age }) =>
  site === me().site && me().role === "central"
    ? muted("–")
    : known(unsent, (records) => (records ? [number(records), muted(` for ${duration(age ?? 0)}`)] : "None"));

/** @param {Site} site */
function cause({ state, state_seconds: seconds, trouble }) {
  if (state === "dark" && trouble[0]?.issue.code === "away")
    return seconds === undefined ? "No server is reachable" : `Since ${since(seconds)}`;
  const [worst] = ranked(trouble.map(({ issue }) => issue));
  return worst ? explain(worst).title : "";
}

/** @param {Entry} site */
const row = (site) => [
  [siteLink(site.site), site.site === me().site && tag("this site")],
  [badge(...condition(site.state)), " ", muted(cause(site))],
  `${site.alive} of ${site.servers}`,
  backlog(site),
  connectorLag(site.connectors),
  known(site.versions.join(", ") || undefined, String),
];

/**
 * The table has the same links, so the keyboard skips the grid.
 * @param {Entry[]} sites
 */
function grid(sites) {
  const isNamed = sites.length <= NAMED_TILES_MAX;
  return h(
    `div.grid.${isNamed ? "named" : "dense"}`,
    { "aria-hidden": "true" },
    sites.map(({ site, state }) => {
      const [tone, label] = condition(state);
      return h(
        `a.${tone}`,
        { href: link(["fleet", site]), title: `${site}: ${label}`, tabindex: -1 },
        isNamed && [icon(tone), h("span", null, site)],
      );
    }),
  );
}

/** @template T @param {T[]} values @returns {[T, number][]} */
function tally(values) {
  const counts = new Map();
  for (const value of values) counts.set(value, (counts.get(value) ?? 0) + 1);
  return [...counts];
}

/** @param {Entry[]} sites @returns {Parameters<typeof headline>[0]} */
function summarise(sites) {
  const troubled = sites.filter(({ state }) => state !== "well").length;
  const total = (/** @type {"alive" | "servers"} */ name) => sites.reduce((sum, site) => sum + site[name], 0);
  const detail = `${number(total("alive"))} of ${count(total("servers"), "server")} running.`;
  if (troubled === 0)
    return {
      tone: "ok",
      title: sites.length === 1 ? "The only site is healthy." : `All ${number(sites.length)} sites are healthy.`,
      detail,
    };
  return {
    tone: "warn",
    title: `${number(troubled)} of ${count(sites.length, "site")} ${troubled === 1 ? "needs" : "need"} attention.`,
    detail,
  };
}

/** @type {View} */
export function fleetView(page) {
  const fleet = pollSites(page);
  const connectors = pollConnectors(page, "*");
  let limit = ROWS_PER_STEP;

  /** @param {string} name the parameter @param {string} value @param {Child} label @param {number} size */
  function filter(name, value, label, size) {
    const isOn = page.query[name] === value;
    return h(
      "button.chip",
      { "aria-pressed": String(isOn), onclick: () => page.setQuery({ [name]: isOn ? "" : value }) },
      label,
      h("b", null, number(size)),
    );
  }

  return () =>
    loaded(fleet, ({ sites, channels }) => {
      const all = join(sites, connectors.data ?? []);
      const { q = "", state, version } = page.query;
      const shown = all.filter(
        (site) =>
          site.site.toLowerCase().includes(q.trim().toLowerCase()) &&
          (!state || site.state === state) &&
          (!version || site.versions.includes(version)),
      );
      const oninput = (/** @type {{target: HTMLInputElement}} */ { target }) => page.setQuery({ q: target.value });
      return [
        headline(
          page.isUnreachable
            ? { tone: "unknown", title: "The state of the fleet is unknown.", detail: "Below is the last known state." }
            : summarise(all),
        ),
        problemCard(channels.flatMap(rolloutProblems)),
        carrierCard(sites),
        h(
          "div.toolbar",
          null,
          input("q", q, { type: "search", placeholder: "Search sites", "aria-label": "Search sites", oninput }),
          tally(all.map((site) => site.state)).map(([one, size]) =>
            filter("state", one, [icon(condition(one)[0]), condition(one)[1]], size),
          ),
          tally(all.flatMap((site) => site.versions)).map(([one, size]) =>
            filter("version", one, `Version ${one}`, size),
          ),
        ),
        card(
          "Sites",
          shown.length === 0
            ? empty(
                "No site matches.",
                button("Clear the filters", () => page.setQuery({ q: "", state: "", version: "" })),
              )
            : [
                grid(shown),
                table(
                  ["Site", "State", "Servers up", "Backlog", "Connector lag", "Version"],
                  shown.slice(0, limit).map(row),
                ),
                shown.length > limit &&
                  h(
                    "footer",
                    null,
                    button(`Show more (${number(shown.length - limit)} left)`, () => {
                      limit += ROWS_PER_STEP;
                      page.update();
                    }),
                  ),
              ],
          muted(shown.length < all.length ? `${number(shown.length)} of ${number(all.length)}` : "problems first"),
        ),
      ];
    });
}

/** @param {Site} site */
function problems({ state, state_seconds: seconds, trouble }) {
  const issues = ranked(trouble.map(({ issue }) => issue));
  if (state !== "dark" || trouble[0]?.issue.code !== "away") return issueProblems(issues);
  const offline = problem({
    tone: "bad",
    title: seconds === undefined ? "The site is offline" : `The site has been offline since ${since(seconds)}`,
    cause: "No server of the site is reachable. From here, a broken internet link and a power cut look the same.",
    next: "Call the site. If its servers are on, they keep working and send their records when the link returns. Do not wipe or revoke them.",
  });
  return [offline, ...issueProblems(issues.filter(({ code }) => code !== "away"))];
}

/** @type {View} */
export function fleetSiteView(page) {
  const name = page.path[1];
  const fleet = pollSites(page);
  /** @type {Polled<{peers: Peer[]}>} */
  const peers = page.poll(5, () => get(["peers"], { site: name, max_age: 15 }));
  const connectors = pollConnectors(page, name);
  /** @type {Polled<SiteRights | null>} */
  const rights = page.poll(10, async () => {
    if (!me().operator) return null;
    // The request crosses the site's uplink, so it is made only if the site reports stranded stock.
    /** @type {{sites: Site[]}} */
    const { sites } = fleet.data ?? (await get(["sites"], { max_age: 15 }));
    const trouble = sites.find(({ site }) => site === name)?.trouble ?? [];
    const isStranded = trouble.some(({ issue }) => issue.code === "stock_stranded");
    return isStranded ? get(["rights"], { site: name }) : null;
  });

  /** @param {Entry} site @param {Peer[]} servers @param {Site[]} sites */
  function overview(site, servers, sites) {
    const carried = carriedLink(site.trouble.map(({ issue }) => issue));
    /** @type {import("./topology.js").SideLink[]} */
    const links = carriedLinks(sites)
      .filter(({ carrier }) => carrier.site === name)
      .map((one) => ({ from: one.carrier.server, name: one.site, state: ["ok", "Carried"] }));
    const gateway = carried?.gateway ?? servers.find(({ path }) => /^[lw]an /.test(path))?.node;
    const isUp = site.state !== "dark";
    const ages = servers.flatMap(({ state, report_seconds: age }) => (state === "self" ? 0 : (age ?? [])));
    return h(
      "div.columns",
      null,
      name !== me().site &&
        card(
          "Connections",
          drawing(
            servers,
            gateway,
            { name: "Centre", state: ["ok", "Running"], isUp, label: isUp ? "online" : "offline" },
            { carrier: carried?.site, links },
          ),
        ),
      card(
        "Last report",
        facts([
          ["Received", known(ages.length > 0 ? Math.min(...ages) : undefined, (age) => `${duration(age)} ago`)],
          ["Servers up", `${site.alive} of ${site.servers}`],
          ["Backlog", backlog(site)],
          ["Missing records", known(isUp ? site.behind : undefined, number)],
          ["Connector lag", connectorLag(site.connectors)],
          ["Version", known(site.versions.join(", ") || undefined, String)],
        ]),
      ),
    );
  }

  return () =>
    loaded(fleet, ({ sites }) => {
      const [site] = join(
        sites.filter((one) => one.site === name),
        connectors.data ?? [],
      );
      if (!site) return empty(`There is no site “${name}”.`, h("a", { href: link(["fleet"]) }, "Show all sites"));
      return [
        heading([name, " ", badge(...condition(site.state))], [["Fleet", link(["fleet"])]]),
        problemCard(problems(site)),
        (rights.data || rights.error) && loaded(rights, (data) => data && rightsCard(data)),
        loaded(peers, (list) => [
          overview(site, list.peers.filter(isMember), sites),
          card(
            "Servers",
            peerTable(list.peers),
            muted(me().operator ? "select one for its own diagnosis" : "diagnosis needs _operator:r"),
          ),
        ]),
        connectorCard(connectors),
      ];
    });
}
