// SPDX-License-Identifier: Apache-2.0
// The view of this server's own site.
import { get, post } from "./api.js";
import { charts } from "./chart.js";
import { connectorCard, needsAttention, pollConnectors } from "./connectors.js";
import { rolloutProblems, troubledChannels } from "./content.js";
import { h } from "./dom.js";
import { eventList } from "./events.js";
import { count, duration, number, time } from "./format.js";
import { issueProblems, problemCard, ranked } from "./issues.js";
import { link } from "./page.js";
import { me } from "./session.js";
import { summarise } from "./summary.js";
import { carriedLink, drawing, isMember, peerTable, sideLinks } from "./topology.js";
import { button, card, confirmChange, headline, loaded, muted, table } from "./widgets.js";

const EVENTS_SHOWN = 8;

/**
 * The other end of the site's link.
 * @param {Status} status
 * @param {Site[]} others
 * @returns {Parameters<typeof drawing>[2]}
 */
function remote(status, others) {
  if (status.role === "edge") {
    const isUp = status.centre_reachable !== false;
    const waiting = status.unsent ? `${number(status.unsent)} waiting` : isUp ? "online" : "offline";
    return { name: "Centre", state: isUp ? ["ok", "Connected"] : ["bad", "Unreachable"], isUp, label: waiting };
  }
  const offline = others.filter(({ state }) => state === "dark").length;
  return {
    name: count(others.length, "site"),
    state:
      others.length === 0
        ? ["unknown", "None joined"]
        : offline
          ? ["warn", `${number(offline)} offline`]
          : ["ok", "Connected"],
    isUp: others.length === 0 || offline < others.length,
    label: others.length ? `${number(others.length - offline)} online` : "",
  };
}

const syncNow = () =>
  confirmChange(
    {
      title: "Sync now?",
      body: "This server compares its records with every connected server. It also does that by itself.",
      action: "Sync",
    },
    () => post(["sync"]).then(() => "The sync has started."),
  );

/** @param {string} server */
const releaseRights = (server) =>
  confirmChange(
    {
      title: `Release the stock of ${server}?`,
      body: [
        h("p", null, "The other servers can then sell its share. Items can be sold twice unless all of this is true:"),
        h(
          "ul",
          null,
          h("li", null, "It is switched off. Pull its power plug: a server that is only disconnected keeps selling."),
          h("li", null, "Its last sales had reached the other servers. If it ran alone, they must be online."),
          h("li", null, "When it is next switched on, it is connected to the other servers, and they are running."),
        ),
      ],
      action: "Release",
      isDestructive: true,
    },
    () => post(["rights-releases", server]).then(() => `The stock of ${server} is released.`),
  );

/**
 * Lists the servers whose counter rights are stranded, released or handed over, if there are any.
 * @param {SiteRights} rights
 */
export function rightsCard({ servers, heir, complete, catching_up: waiting }) {
  const rows = servers
    .filter((one) => one.stranded > 0 || one.released || one.holder || (!complete && !one.reachable))
    .map(({ server, stranded, released, holder, reachable }) => {
      if (holder && reachable) return [server, `Waiting for its share from ${holder}`, `Check that ${holder} works.`];
      if (holder && stranded === 0) return [server, `Handed over to ${holder}`, "None needed"];
      if (released) return [server, `Released to ${heir ?? "the site"} until it returns`, "None needed"];
      return [
        server,
        `Its share of ${complete ? "" : "at least "}${count(stranded, "counter")} cannot be sold`,
        me().operator === "act"
          ? button("Release stock", () => releaseRights(server))
          : "Switch it on. If it is broken, ask support to release its stock.",
      ];
    });
  if (waiting) {
    const advice = "Wait. If the shop stays offline, ask support to run: meshctl rights resume";
    rows.push([waiting, "Cannot sell limited stock until it has caught up", advice]);
  }
  return rows.length > 0 && card("Stock of unreachable servers", table(["Server", "State", "Action"], rows));
}

/** @type {View} */
export function siteView(page) {
  const { site, role } = me();
  const isCentral = role === "central";
  // A centre's reports grow with its fleet, so they may be shared with other pages for longer.
  const max_age = isCentral ? 15 : 2;
  const health = page.poll(isCentral ? 5 : 3, async () => {
    /** @type {[Status, {peers: Peer[]}, {sites: Site[]}]} */
    const [status, { peers }, { sites }] = await Promise.all([
      get(["status"], { max_age }),
      get(["peers"], { max_age, site: isCentral ? site : undefined }),
      get(["sites"], { max_age }),
    ]);
    return { status, peers, sites, channels: await troubledChannels(sites) };
  });
  /** @type {Polled<{samples: Sample[]}>} */
  const history = page.poll(10, () => get(["history"]));
  /** @type {Polled<{events: LogEvent[]}>} */
  const events = page.poll(10, () => get(["events"]));
  /** @type {Polled<SiteRights>} */
  const rights = page.poll(10, () => get(["rights"]));
  const connectors = pollConnectors(page, site);

  /** @param {NonNullable<typeof health.data>} data */
  function overview({ status, peers, sites, channels }) {
    const issues = ranked(status.issues ?? []);
    const servers = peers.filter((peer) => peer.site === site && isMember(peer));
    const others = sites.filter((one) => one.site !== site);
    const ofServers = issues.filter(({ code }) => !code.startsWith("connector_"));
    const carried = carriedLink(issues);
    const summary = summarise(status, servers, ofServers);
    const troubled = isCentral ? others.filter(({ state }) => state !== "well").length : 0;
    if (troubled && summary.tone === "ok") {
      Object.assign(summary, {
        tone: "warn",
        title: "The centre is working.",
        detail: `${count(troubled, "site")} ${troubled === 1 ? "needs" : "need"} attention; see Fleet.`,
      });
    }
    if (summary.tone === "ok" && (ofServers.length < issues.length || connectors.data?.some(needsAttention))) {
      Object.assign(summary, {
        tone: "warn",
        title: "A connector needs attention.",
        detail: "The servers are working; see Connectors below.",
      });
    }
    return [
      headline(
        page.isUnreachable
          ? {
              tone: "unknown",
              title: "The state of this site is unknown.",
              detail: `Last known, at ${time(page.heardAt)}: ${summary.title}`,
            }
          : summary,
      ),
      problemCard([
        ...issueProblems(issues, page.isUnreachable ? "" : summary.detail),
        ...channels.flatMap(rolloutProblems),
      ]),
      rights.data && rightsCard(rights.data),
      h(
        "div.columns",
        null,
        card(
          "Connections",
          drawing(servers, isCentral ? undefined : (carried?.gateway ?? status.gateway), remote(status, others), {
            carrier: carried?.site,
            links: sideLinks(peers),
          }),
          isCentral && h("a", { href: link(["fleet"]) }, "Open fleet"),
        ),
        card(
          "Last hour",
          loaded(history, ({ samples }) => charts(samples)),
          muted(`running for ${duration(status.uptime_seconds)}`),
        ),
      ),
      card(
        "Servers",
        peerTable([...servers, ...peers.filter((peer) => !servers.includes(peer))]),
        me().operator === "act" && button("Sync now", syncNow),
      ),
    ];
  }

  return () => {
    const all = events.data?.events ?? [];
    const showsAll = page.query.events === "all";
    return [
      loaded(health, overview),
      connectorCard(connectors),
      health.data &&
        card(
          "Recent events",
          loaded(events, () => eventList(showsAll ? all : all.slice(0, EVENTS_SHOWN))),
          all.length > EVENTS_SHOWN &&
            button(showsAll ? "Show fewer" : `Show all ${all.length}`, () =>
              page.setQuery({ events: showsAll ? "" : "all" }),
            ),
        ),
    ];
  };
}
