// SPDX-License-Identifier: Apache-2.0
// The statement on top of the site view, for a reader who is not technical.
import { count, number, since } from "./format.js";
import { explain } from "./issues.js";

/**
 * "318 orders" if one namespace with a plural name holds all unsent records.
 * @param {Status} status
 */
function unsentRecords({ unsent = 0, scopes }) {
  const names = new Set(scopes.filter((scope) => scope.unsent).map(({ scope }) => scope.split("@")[0]));
  const [name] = names;
  return names.size === 1 && unsent > 1 && /^[a-z]+s$/.test(name)
    ? `${number(unsent)} ${name}`
    : count(unsent, "record");
}

/** @param {Status} status @param {Peer[]} servers */
function backlog(status, servers) {
  if (status.unsent === undefined) return "New records stay here and will be sent when the link returns.";
  if (status.unsent === 0) return "Nothing is waiting. New records stay here and will be sent when the link returns.";
  // Only a server that lacks nothing right now counts as a copy.
  const copies = servers.filter(
    (one) => one.state === "self" || (one.state === "alive" && one.behind === 0 && !one.behind_seconds),
  ).length;
  const place = copies > 1 ? `safe on ${copies} servers` : "stored on this server";
  return `${unsentRecords(status)} ${status.unsent === 1 ? "is" : "are"} ${place} and will be sent when the link returns.`;
}

/**
 * @param {Status} status
 * @param {Peer[]} servers the members of this site
 * @param {Issue[]} issues the worst first
 * @returns {{tone: Tone, title: string, detail: string}}
 */
export function summarise(status, servers, issues) {
  const running = servers.filter(({ state }) => state === "self" || state === "alive").length;
  const worst = issues.length > 0 ? explain(issues[0]) : undefined;
  if (status.centre_reachable === false) {
    const seconds = issues.find(({ code }) => code === "centre_unreachable")?.parameters.seconds;
    const offline = typeof seconds === "number" ? `Offline since ${since(seconds)}.` : "Not connected to the centre.";
    const isBad = worst?.tone === "bad";
    return {
      tone: isBad ? "bad" : "warn",
      title: isBad ? `${offline} ${worst.title}.` : offline,
      detail: backlog(status, servers),
    };
  }
  if (worst) {
    const rest = issues[0].code === "away" ? ` The site keeps working on ${count(running, "server")}.` : "";
    return { tone: worst.tone, title: `${worst.title}.`, detail: worst.next + rest };
  }
  const up = running === 1 ? "The server is running" : `${running} servers are running`;
  let sent = "";
  if (status.unsent === 0) sent = ", and every record has reached the centre";
  else if (status.unsent)
    sent = `, and ${unsentRecords(status)} ${status.unsent === 1 ? "is" : "are"} on the way to the centre`;
  return { tone: "ok", title: "Everything is working.", detail: `${up}${sent}.` };
}
