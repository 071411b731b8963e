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

/** @param {Peer} peer @returns {[Tone, string]} */
function condition({ state, health }) {
  const [issue] = health?.issues ?? [];
  if (issue?.code === "locked") return ["bad", "Locked"];
  if (state === "away") return ["bad", "Unreachable"];
  if (state === "suspect") return ["warn", "No response"];
  if (state === "left" || state === "revoked") return ["idle", state === "left" ? "Left" : "Revoked"];
  if (health?.state === "ok") return ["ok", "Running"];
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
 * @param {Peer[]} members
 * @param {string | undefined} gateway the server that holds the link
 * @param {{name: string, state: [Tone, string], isUp: boolean, label: string}} remote the other end of that link
 */
export function drawing(members, gateway, remote) {
  const servers = members.filter(({ node }) => node !== gateway);
  const holder = members.find(({ node }) => node === gateway);
  if (holder) servers.splice(Math.min(servers.length, PER_ROW - 1) >> 1, 0, holder);
  const placed = servers.map((server, index) => {
    const row = Math.floor(index / PER_ROW);
    const inRow = Math.min(PER_ROW, servers.length - row * PER_ROW);
    return {
      server,
      x: WIDTH / 2 + ((index % PER_ROW) - (inRow - 1) / 2) * (BOX_WIDTH + 10),
      y: FIRST_ROW + row * ROW_HEIGHT,
    };
  });
  const bottom = (placed.at(-1)?.y ?? FIRST_ROW) + BOX_HEIGHT;
  const gatewayX = placed.find(({ server }) => server === holder)?.x ?? WIDTH / 2;
  const spine = placed.length > PER_ROW ? 2 : WIDTH / 2;
  const description = [
    `${remote.name}: ${remote.state[1]}`,
    ...servers.map((one) => `${one.node}: ${condition(one)[1]}`),
  ].join(", ");
  return h(
    "svg.topology",
    { viewBox: `0 0 ${WIDTH} ${bottom + (placed.length > 1 ? 42 : 6)}`, role: "img", "aria-label": description },
    h(`path.wire.${remote.isUp ? "ok" : "cut"}`, { d: `M${gatewayX} ${BOX_HEIGHT + 2}V${FIRST_ROW}` }),
    !remote.isUp && h("path.cross", { d: `M${gatewayX - 6} 83l12 12m0-12l-12 12` }),
    h("text", { x: gatewayX + 14, y: 93 }, remote.label),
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
  const [kind, ...rest] = peer.path.split(" ");
  const path = { lan: "LAN", wan: "WAN", via: `via ${rest.join(" ")}` }[kind];
  return [
    [
      h(me().operator ? "a.name" : "span.name", { href: me().operator && link(["fleet", site, node]) }, node),
      isOwn ? tag("this server") : peer.role === "central" && tag("central"),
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
