// SPDX-License-Identifier: Apache-2.0
// One server's own account of its health, requested over the mesh.
import { get, post } from "./api.js";
import { h } from "./dom.js";
import { bytes, duration, number, sentence } from "./format.js";
import { issueProblems, problemCard, ranked } from "./issues.js";
import { link } from "./page.js";
import { me } from "./session.js";
import { badge, button, card, command, empty, facts, heading, known, loaded, muted } from "./widgets.js";

/** @param {Status} status */
const freeSpace = (status) => (status.disk_free_unknown ? "?" : bytes(status.disk_free_bytes));

/** @param {Status} status */
const report = (status) =>
  facts([
    ["Health", status.trouble.length ? badge("warn", "Needs attention") : badge("ok", "No problems")],
    ["Centre", known(status.centre_reachable, (isUp) => (isUp ? "Reachable" : "Unreachable"))],
    ["Unsent records", status.role === "central" ? muted("–") : known(status.unsent, number)],
    ["Connected servers", number(status.linked)],
    ["Gateway", known(status.gateway, String)],
    ["Database", [bytes(status.disk_bytes), muted(`, ${freeSpace(status)} free`)]],
    ["Running for", duration(status.uptime_seconds)],
    ["Last exit", known(status.last_exit?.detail, String)],
    ["Version", status.version],
  ]);

/** @type {View} */
export function diagnosisView(page) {
  const [, site, node] = page.path;
  const server = `${site}/${node}`;
  const mayAsk = me().role === "central" || server === `${me().site}/${me().node}`;
  /** @type {Polled<{code: string, detail: string, next?: string}>} */
  const why = page.poll(0, () => get(["why", server]));
  // Each question travels as a record, so it is sent once and never polled.
  /** @param {string} question */
  const ask = (question) => page.poll(0, () => post(["ask", server], { question }));
  /** @type {Polled<Status> | undefined} */
  const status = mayAsk ? ask("status") : undefined;
  /** @type {Polled<{lines: string[]}> | undefined} */
  let log;

  return () => [
    heading(
      node,
      me().role === "central"
        ? [
            ["Fleet", link(["fleet"])],
            [site, link(["fleet", site])],
          ]
        : [["Site", link(["site"])]],
      button("Ask again", () => [why, status, log].forEach((polled) => polled?.refresh())),
    ),
    problemCard(issueProblems(ranked(status?.data?.issues ?? []))),
    card(
      `As ${me().node} sees it`,
      loaded(why, ({ code, detail, next }) =>
        h(
          "div.body.stack",
          null,
          h(
            "p",
            null,
            ["in_step", "relayed"].includes(code) ? badge("ok", "In sync") : badge("warn", "Not in sync"),
            " ",
            sentence(detail),
          ),
          next && h("p", null, h("strong", null, "Next step: "), sentence(next)),
        ),
      ),
    ),
    card(
      "Its own report",
      status
        ? loaded(status, (data) =>
            data.issues ? report(data) : [report(data), h("pre.value", null, data.trouble.join("\n"))],
          )
        : empty("Only a central server can ask other servers.", "Open the console at the centre, or on that server."),
    ),
    status?.data &&
      card(
        "Its log",
        log &&
          loaded(log, ({ lines }) =>
            lines.length
              ? h("pre.value", { tabindex: 0 }, [...lines].reverse().join("\n"))
              : empty("The log is empty."),
          ),
        log
          ? muted("newest first")
          : button("Fetch the log", () => {
              log = ask("logs");
              page.update();
            }),
      ),
    card(
      "If this server is dead",
      h(
        "div.body.stack",
        null,
        h("p", null, "Replace it. Its neighbours keep what it wrote. Run this, and join the new host with the ticket:"),
        command(`meshctl replace ${server} --keys KEYS --out new.ticket`),
      ),
    ),
    card(
      "If this server was stolen",
      h(
        "div.body.stack",
        null,
        h("p", null, "Revoking destroys its writes that have not reached the server you ask, even acknowledged ones."),
        h("p", null, "It needs the revoke key, but not the offline root keys. Run this where that key is kept:"),
        command(`meshctl revoke ${server} --keys KEYS`),
      ),
    ),
  ];
}
