// SPDX-License-Identifier: Apache-2.0
// A site's servers, as a drawing and as a table.
import { h } from "./dom.js";
import { bytes, count, duration, number } from "./format.js";
import { explain } from "./issues.js";
import { link } from "./page.js";
import { me } from "./session.js";
import { SHAPES, badge, known, muted, table, tag } from "./widgets.js";

const [WIDTH, BOX_WIDTH, BOX_HEIGHT, PER_ROW, ROW_HEIGHT, FIRST_ROW] = [452, 140, 54, 3, 92, 122];

/**
 * The label for each failing check. Causes come before their consequences.
 * @type {{[check: string]: string}}
 */
const FAULTS = {
  disk: "Disk fault",
  identity: "Identity fault",
  certificate: "Certificate",
  clock: "Wrong clock",
  version: "Version",
  link: "Link fault",
  content: "Content fault",
  records: "Behind",
  backup: "Backup due",
};

/** @param {Peer} peer */
export const isMember = ({ state }) => state !== "left" && state !== "revoked";

/**
 * The server whose link to the centre another site carries, and that site and its server.
 * @param {Issue[]} issues those of one site
 */
export function carriedLink(issues) {
  const issue = issues.find(({ code }) => code === "line_down");
  if (!issue) return undefined;
  const [site, server] = String(issue.parameters.servers).split("/");
  return { gateway: issue.subject.split("/")[1], site, server };
}

/** @param {Peer} peer */
function pathLabel({ path, carrier, interface: name }) {
  if (carrier) return `carried by ${carrier}`;
  return { lan: name ? `LAN ${name}` : "LAN", wan: "WAN", via: path }[path.split(" ")[0]];
}

/** @typedef {{from: string, name: string, state: [Tone, string]}} SideLink */

/**
 * This server's links with other sites than the centre, one for each site.
 * @param {Peer[]} peers @returns {SideLink[]}
 */
export function sideLinks(peers) {
  const own = peers.find(({ state }) => state === "self");
  if (!own) return [];
  return peers
    .filter(({ site, role }) => site !== own.site && role === "edge")
    .filter(({ site }, index, all) => site !== all[index - 1]?.site)
    .map((peer) => {
      const label = own.carries?.includes(peer.site) ? "Carried" : (pathLabel(peer) ?? "");
      return { from: own.node, name: peer.site, state: peer.state === "alive" ? ["ok", label] : condition(peer) };
    });
}

/** @param {Peer} peer @returns {[Tone, string]} */
function condition({ state, health }) {
  const [issue] = health?.issues ?? [];
  if (issue?.code === "locked") return ["bad", "Locked"];
  if (state === "away") return ["bad", "Unreachable"];
  if (state === "suspect") return ["warn", "No response"];
  if (state === "left" || state === "revoked") return ["idle", state === "left" ? "Left" : "Revoked"];
  if (health?.state === "ok") return ["ok", "Running"];
  if (issue?.code === "not_observed") return ["ok", "Linked"];
  if (issue?.code === "line_down") return ["warn", "Line down"];
  if (health?.state !== "issues") return ["unknown", "Unknown"];
  // The line to the centre shows a partition, which must not hide a server's own fault.
  const isCutOff = health.issues.some(({ code }) => code === "centre_unreachable");
  if (isCutOff && health.issues.length === 1) return ["warn", "Running"];
  const checks = Object.keys(FAULTS).filter((check) => !isCutOff || check !== "link");
  const failing = checks.find((check) => health.checks[check] === "issues");
  return [explain(issue).tone, issue.code === "disk_full" ? "Disk full" : FAULTS[failing ?? "link"]];
}

/** @param {number} x the middle @param {number} y the top @param {string} name @param {[Tone, string]} state */
const box = (x, y, name, [tone, label]) =>
  h(
    `g.box.${tone}`,
    { transform: `translate(${x - BOX_WIDTH / 2} ${y})` },
    h("title", null, name),
    h("rect", { width: BOX_WIDTH, height: BOX_HEIGHT, rx: 10 }),
    h("path", { d: SHAPES[tone], transform: "translate(9 16) scale(.9)" }),
    h("text.name", { x: 38, y: 24 }, name.length > 11 ? `${name.slice(0, 10)}…` : name),
    h("text", { x: 38, y: 41 }, label),
  );

/**
 * Draws links with other sites in rows below the site.
 * @param {SideLink[]} links @param {{server: Peer, x: number, y: number}[]} placed @param {number} top
 */
const sideRows = (links, placed, top) =>
  links.map(({ from, name, state }, index) => {
    const { x, y } = position(index, links.length, top);
    const start = placed.find(({ server }) => server.node === from);
    // The wire leaves near a corner, to pass the label of the local network.
    const origin = start && `M${start.x + (start.x < WIDTH / 2 ? -58 : 58)} ${start.y + BOX_HEIGHT}`;
    return {
      wire: origin && h(`path.wire.${state[0] === "ok" ? "ok" : "cut"}`, { d: `${origin}V${y - 16}H${x}V${y}` }),
      box: box(x, y, name, state),
      bottom: y + BOX_HEIGHT,
    };
  });

/** @param {number} index @param {number} total the number of boxes @param {number} top that of the first row */
function position(index, total, top) {
  const row = Math.floor(index / PER_ROW);
  const inRow = Math.min(PER_ROW, total - row * PER_ROW);
  return { x: WIDTH / 2 + ((index % PER_ROW) - (inRow - 1) / 2) * (BOX_WIDTH + 10), y: top + row * ROW_HEIGHT };
}

/**
 * @param {Peer[]} members
 * @param {string | undefined} gateway the server that holds the link
 * @param {{name: string, state: [Tone, string], isUp: boolean, label: string}} remote the other end of that link
 * @param {{carrier?: string, links: SideLink[]}} otherSites the site that carries that link, and further links
 */
export function drawing(members, gateway, remote, { carrier, links }) {
  const servers = members.filter(({ node }) => node !== gateway);
  const holder = members.find(({ node }) => node === gateway);
  if (holder) servers.splice(Math.min(servers.length, PER_ROW - 1) >> 1, 0, holder);
  const placed = servers.map((server, index) => ({ server, ...position(index, servers.length, FIRST_ROW) }));
  const bottom = (placed.at(-1)?.y ?? FIRST_ROW) + BOX_HEIGHT;
  const gatewayX = placed.find(({ server }) => server === holder)?.x ?? WIDTH / 2;
  const spine = placed.length > PER_ROW ? 2 : WIDTH / 2;
  const isLineUp = remote.isUp && !carrier;
  const carrierX = WIDTH - BOX_WIDTH / 2 - 2;
  const others = links.filter(({ name }) => name !== carrier);
  const sides = sideRows(others, placed, bottom + 66);
  const height = (sides.at(-1)?.bottom ?? bottom + (placed.length > 1 ? 36 : 0)) + 6;
  const description = [
    `${remote.name}: ${remote.state[1]}`,
    ...servers.map((one) => `${one.node}: ${condition(one)[1]}`),
    ...(carrier ? [`${carrier}: Carrier`] : []),
    ...others.map(({ name, state }) => `${name}: ${state[1]}`),
  ].join(", ");
  return h(
    "svg.topology",
    { viewBox: `0 0 ${WIDTH} ${height}`, role: "img", "aria-label": description },
    h(`path.wire.${isLineUp ? "ok" : "cut"}`, { d: `M${gatewayX} ${BOX_HEIGHT + 2}V${FIRST_ROW}` }),
    !isLineUp && h("path.cross", { d: `M${gatewayX - 6} 83l12 12m0-12l-12 12` }),
    h("text", { x: gatewayX + 14, y: 93 }, carrier ? "line down" : remote.label),
    carrier && [
      h("path.wire.ok", { d: `M${gatewayX + 45} ${FIRST_ROW}v-16H${carrierX}V29H${gatewayX}` }),
      box(carrierX, 2, carrier, ["ok", "Carrier"]),
    ],
    sides.map((side) => side.wire),
    sides.map((side) => side.box),
    holder && h("text.end", { x: gatewayX - 8, y: FIRST_ROW - 7 }, "gateway"),
    placed.length > 1 && [
      placed.map(({ server, x, y }) =>
        h(`path.wire.${server.state === "away" ? "cut" : "lan"}`, {
          d: `M${x} ${y + BOX_HEIGHT}v18H${spine}V${bottom + 18}`,
        }),
      ),
      h("text.middle", { x: WIDTH / 2, y: bottom + 36 }, "local network"),
    ],
    box(gatewayX, 2, remote.name, remote.state),
    placed.map(({ server, x, y }) => box(x, y, server.node, condition(server))),
  );
}

/** @param {Peer} peer */
function row(peer) {
  const { node, site, state, state_seconds: seconds } = peer;
  const isOwn = state === "self";
  // What an unreachable server last reported may no longer be true.
  /** @type {Partial<Peer>} */
  const current = isOwn || state === "alive" ? peer : {};
  const path = pathLabel(peer);
  return [
    [
      h(me().operator ? "a.name" : "span.name", { href: me().operator && link(["fleet", site, node]) }, node),
      isOwn ? tag("this server") : peer.role === "central" && tag("central"),
      me().role === "edge" && peer.role === "edge" && site !== me().site && tag(site),
    ],
    [badge(...condition(peer)), state === "away" && seconds !== undefined && muted(` ${duration(seconds)}`)],
    path
      ? h(
          "span",
          { title: peer.path },
          path,
          peer.rtt_seconds !== undefined && muted(` ${number(peer.rtt_seconds * 1000)} ms`),
        )
      : muted("–"),
    isOwn ? muted("–") : known(current.behind, (behind) => (behind ? count(behind, "record") : "Nothing")),
    isOwn ? muted("–") : known(peer.last_sync_seconds, (age) => `${duration(age)} ago`),
    known(current.disk_free_bytes, bytes),
    known(peer.version, String),
  ];
}

/** @param {Peer[]} peers */
export const peerTable = (peers) =>
  table(["Server", "State", "Link", "Missing", "Last verified", "Disk free", "Version"], peers.map(row));
