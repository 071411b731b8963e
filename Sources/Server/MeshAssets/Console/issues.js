// SPDX-License-Identifier: Apache-2.0
// Health issues in plain words. The server's own message and advice follow them, for the technician.
import { h } from "./dom.js";
import { sentence } from "./format.js";
import { card, icon } from "./widgets.js";

const SUPPORT = "Pass this message on to your support team.";
const ROUTER = "Check that the internet router is on and connected. Do not reset or replace the servers.";

/**
 * Tone, title and next step by issue code; % stands for the server.
 * @type {{[code: string]: [Tone, string, string] | undefined}}
 */
const WORDS = {
  centre_unreachable: ["warn", "No connection to the centre", ROUTER],
  seed_silent: ["warn", "% cannot reach the centre", ROUTER],
  no_peers: ["warn", "% is not connected to any other server", "Check its network cable and the switch."],
  unsent: [
    "warn",
    "Records on % are waiting to be sent",
    "Keep the servers on. If the number does not fall, call support.",
  ],
  behind: ["warn", "% is catching up", "Wait a few minutes. If it does not catch up, call support."],
  away: ["bad", "% is not responding", "Check that it has power and that its network cable is plugged in."],
  suspect: ["warn", "% has just stopped responding", "It may be restarting. Wait a minute."],
  silent: ["unknown", "% has not reported its health", "Wait a minute. If this stays, call support."],
  sync_pending: ["unknown", "% has just connected", "Wait a minute. If this stays, call support."],
  link_blocked: ["warn", "A firewall blocks %", "Ask support to open its port."],
  neighbour_unreachable: ["bad", "% is cut off from its neighbour", "Check the switch and the cables between them."],
  not_ready: ["bad", "% is not ready for use", "Keep the other servers on. If this stays, call support."],
  issues_omitted: ["warn", "% has more problems", SUPPORT],
  site_vacant: ["bad", "The site has no server since % was removed", "Set up a new server there."],
  url_failing: ["bad", "Tills cannot connect to %", SUPPORT],
  requests_refused: ["bad", "% refuses requests from tills", SUPPORT],
  requests_slow: ["warn", "% responds slowly", SUPPORT],
  restarting: ["bad", "% keeps restarting", "Check its power cable, then call support."],
  token_expiring: ["warn", "Tills will soon lose access to %", "Ask support to extend the token."],
  settings_not_applied: ["warn", "% could not use its new settings", "It keeps working. Tell support."],
  settings_invalid: ["warn", "% would not start again", "Keep it on, and call support."],
  content_behind: ["warn", "% shows outdated content", "Check its connection. If this stays, call support."],
  content_failed: ["bad", "New content failed on %", SUPPORT],
  certificate_expiring: ["warn", "The certificate of % expires soon", "Ask support to renew it."],
  certificate_expired: ["bad", "The certificate of % has expired", "Ask support to renew it now."],
  root_split: ["bad", "% follows a different key rotation", SUPPORT],
  change_conflict: ["warn", "% holds two conflicting changes", SUPPORT],
  version_incompatible: ["bad", "% runs an incompatible version", SUPPORT],
  disk_stalled: ["bad", "The disk of % does not respond", "It cannot save anything. Call support now."],
  disk_read_only: ["bad", "The disk of % is read-only", "It cannot save anything. Call support now."],
  expiry_failed: ["bad", "% cannot remove expired records", "Holds and carts may stay too long. Call support."],
  stock_stranded: ["warn", "% cannot sell part of the stock", "Switch the missing server on, or release its stock."],
  file_missing: ["warn", "% cannot open a stored file", "It may have to come from a backup. Call support."],
  no_descriptors: ["bad", "% accepts no connections", "Restart it. If this returns, call support."],
  disk_full: ["bad", "The disk of % is full", "It cannot save anything. Ask support to free some space now."],
  disk_low: ["warn", "The disk of % is nearly full", "Ask support to free some space."],
  damaged: ["warn", "% is repairing damaged records", "Keep the other servers on. The disk may need replacing."],
  database_rebuilt: ["warn", "% had to rebuild its database", SUPPORT],
  notes_corrupt: ["warn", "% has a damaged file", "Restart it. If this stays, call support."],
  backup_overdue: ["warn", "A backup of % is overdue", SUPPORT],
  standby_missing: ["warn", "A standby of % is not running", SUPPORT],
  clock_wrong: ["warn", "The clock of % is wrong", "Ask support to set its date and time."],
  revoked: ["bad", "% was removed from the mesh", "Use another server, and call support."],
  approval_pending: [
    "warn",
    "% is waiting for approval",
    "Ask your operator to approve it. That needs the mesh's keys.",
  ],
  locked: ["bad", "% is locked", "Ask your operator to unlock it."],
  key_not_escrowed: ["warn", "% may stay locked after a power cut", "Keep it on until the centre is reachable."],
  ticket_reused: ["bad", "Two servers claim to be %", SUPPORT],
  replaced: ["warn", "% was replaced but is still running", "Switch the old server off."],
  copied: ["bad", "A copy of % is running", SUPPORT],
  incident: ["bad", "Data of % may be damaged", "Ask support to review the incident."],
  forked: ["bad", "The disk of % was copied or restored", SUPPORT],
  connector_stopped: ["warn", "The connector % is stopped", "Ask support to start it."],
  connector_silent: ["warn", "The connector % is not responding", "Check that its computer is on, then call support."],
  connector_paused: ["warn", "The connector % is paused", SUPPORT],
  connector_failing: ["warn", "The connector % cannot pass data on", SUPPORT],
  connector_standby: ["warn", "The connector % is locked out", SUPPORT],
  connector_duplicate: ["warn", "The connector % is running twice", SUPPORT],
  connector_gap: ["warn", "The connector % has missed some data", SUPPORT],
  connector_warning: ["warn", "The connector % has a warning", SUPPORT],
  connector_dead_letters: ["warn", "The connector % has set some data aside", SUPPORT],
  connector_unreadable: ["warn", "The state of the connector % is unknown", SUPPORT],
};

/** @param {Issue} issue */
export function explain(issue) {
  const [tone, title, next] = WORDS[issue.code] ?? ["warn", "% needs attention", SUPPORT];
  return { tone, title: title.replace("%", () => issue.subject.replace(/^.*\//, "")), next };
}

/**
 * The worst first, without duplicates and without the consequences of an outage.
 * @param {Issue[]} issues
 */
export function ranked(issues) {
  const isOffline = issues.some(({ code }) => code === "centre_unreachable");
  const unique = new Map(issues.map((issue) => [`${issue.code} ${issue.subject}`, issue]));
  const rank = (/** @type {Issue} */ issue) => (explain(issue).tone === "bad" ? 0 : 1);
  return [...unique.values()]
    .filter(({ code }) => !(isOffline && ["unsent", "seed_silent"].includes(code)))
    .sort((a, b) => rank(a) - rank(b));
}

/** @param {{tone: Tone, title: string, cause: Child, next: Child, technical?: Child}} problem */
export const problem = ({ tone, title, cause, next, technical }) =>
  h(
    "li.problem",
    null,
    icon(tone),
    h(
      "div",
      null,
      h("h3", null, title),
      h(
        "dl",
        null,
        h("dt", null, "Cause"),
        h("dd", null, cause),
        next && [h("dt", null, "Next step"), h("dd", null, next)],
        technical && [h("dt", null, "For support"), h("dd.muted", null, technical)],
      ),
    ),
  );

/**
 * Leaves out a next step that the reader has just seen.
 * @param {Issue[]} issues @param {string} [headline] the text above the first issue
 */
export const issueProblems = (issues, headline = "") =>
  issues.map((issue, index) => {
    const { tone, title, next } = explain(issue);
    const isRepeat = (index > 0 ? explain(issues[index - 1]).next : headline).includes(next);
    const technical = issue.advice && sentence(issue.advice);
    return problem({ tone, title, cause: sentence(issue.message), next: !isRepeat && next, technical });
  });

/** @param {VNode[]} problems */
export const problemCard = (problems) => problems.length > 0 && card("Needs attention", h("ul.rows", null, problems));
