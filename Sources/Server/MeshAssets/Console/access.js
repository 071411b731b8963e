// SPDX-License-Identifier: Apache-2.0
// The caller's permissions, paired phones, and who changed what.
import { get } from "./api.js";
import { h } from "./dom.js";
import { eventList } from "./events.js";
import { time } from "./format.js";
import { pairingCards } from "./pairing.js";
import { isPaired, me, session, signOut } from "./session.js";
import { tokenForm } from "./sign-in.js";
import { button, card, command, facts, heading, loaded, muted, table } from "./widgets.js";

const LIFETIMES = {
  page: "Ends when you reload or leave this page",
  tab: "Ends when you close this tab",
  browser: "Stays signed in on this device",
};

/** @param {string} grant */
function meaning(grant) {
  const [namespace, right, ...rest] = grant.split(":");
  const special = {
    _operator:
      right === "w"
        ? "View health and diagnostics; roll back, verify and sync"
        : "View health, content and diagnostics",
    _mesh: "View health",
    _content: right === "w" ? "Upload signed releases" : "View content",
    _sql: "Run SQL over what the token may read",
  }[namespace];
  if (special || namespace.startsWith("_")) return special ?? muted("Not used by the console");
  const verb = { r: "Read", a: "Read and add", w: "Read, write and delete" }[right];
  return `${verb} records of ${namespace === "*" ? "all namespaces" : namespace}${rest.length ? ` whose keys start with ${rest.join(":")}` : ""}`;
}

/** @type {View} */
export function accessView(page) {
  const { token, operator, site } = me();
  /** @type {Polled<{events: LogEvent[]}> | undefined} */
  const events = operator && page.poll(10, () => get(["events"]));
  const isPhone = isPaired();
  const pairing = operator && !isPhone && pairingCards(page);
  return () => [
    heading("Access", [], token && button("Sign out", () => signOut())),
    pairing && pairing(),
    token
      ? card(isPhone ? "This device" : "Your token", [
          facts([
            ["Name", token.name],
            ["Expires", token.expires_ms ? time(token.expires_ms) : "Never"],
            ["Session", LIFETIMES[session.keptBy]],
          ]),
          table(
            ["Grant", "Allows"],
            token.allow
              .filter((grant) => !grant.startsWith("_session:"))
              .map((grant) => [h("code", null, grant), meaning(grant)]),
          ),
        ])
      : card(
          "No token",
          h(
            "div.body.stack",
            null,
            h(
              "p",
              null,
              "On the server's own host you can see its health and use all records. Diagnostics, SQL, rollback and pairing a phone need a token.",
            ),
            tokenForm(),
          ),
        ),
    events &&
      card(
        "Changes made through this server",
        loaded(events, (list) => {
          const changes = list.events.filter(({ code }) => code === "operator_action");
          return changes.length > 0
            ? eventList(changes)
            : h("p.body.muted", null, "None since this server started. Its log has earlier ones.");
        }),
      ),
    !isPhone && tokenCommands(site),
  ];
}

/** @param {string} site */
const tokenCommands = (site) =>
  card(
    "Manage tokens",
    h(
      "div.body.stack",
      null,
      h("p", null, "Run these on a server of this site or of the centre, or through an SSH context:"),
      [
        `create --site ${site} --allow _operator:r --days 90 --out manager.token`,
        `create --site ${site} --allow _operator:w --allow '*:w' --allow _sql --days 30 --out operator.token`,
        `revoke --site ${site} manager.token`,
      ].map((words) => command(`meshctl token ${words}`)),
    ),
  );
