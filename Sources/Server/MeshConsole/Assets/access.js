// SPDX-License-Identifier: Apache-2.0
// Signing in, the caller's permissions, and who changed what.
/* global isSecureContext */
import { get } from "./api.js";
import { h, submit } from "./dom.js";
import { eventList } from "./events.js";
import { time } from "./format.js";
import { me, session, signIn, signOut } from "./session.js";
import { button, card, command, facts, field, heading, icon, input, loaded, muted, table } from "./widgets.js";

/** Not a password field: a password manager would offer the token to published pages of this origin. */
const tokenForm = () =>
  h(
    "form.stack",
    { onsubmit: submit(({ token }) => signIn(token.trim())) },
    field("Token", input("token", "", { required: true, autofocus: true, "data-secret": true })),
    h("button.primary", null, "Sign in"),
  );

export const signInPage = () =>
  h(
    "main.sign-in",
    null,
    h(
      "div.card.body.stack",
      null,
      h("img", { src: "/ui/icon.svg", alt: "", width: 40, height: 40 }),
      h("h1", null, "Sign in to Holdfast"),
      session.notice && h("div.failure", { role: "alert" }, icon("bad"), h("div", null, session.notice)),
      !isSecureContext && h("p.note", null, "This connection is not encrypted. Use a read-only token."),
      tokenForm(),
    ),
    h(
      "div.stack.note",
      null,
      h("p", null, "No token? Ask your operator, who can create one that only views:"),
      command("meshctl token create --allow _operator:r --out viewer.token"),
    ),
  );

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
  const { token, operator, shares_origin } = me();
  /** @type {Polled<{events: LogEvent[]}> | undefined} */
  const events = operator && page.poll(10, () => get(["events"]));
  return () => [
    heading("Access", [], token && button("Sign out", () => signOut())),
    token
      ? card("Your token", [
          facts([
            ["Name", token.name],
            ["Expires", token.expires_ms ? time(token.expires_ms) : "Never"],
            ["Session", shares_origin ? "Ends when you reload or leave this page" : "Ends when you close this tab"],
          ]),
          table(
            ["Grant", "Allows"],
            token.allow.map((grant) => [h("code", null, grant), meaning(grant)]),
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
              "On the server's own host you can see its health and use all records. Diagnostics, SQL and rollback need a token.",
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
    card(
      "Manage tokens",
      h(
        "div.body.stack",
        null,
        h("p", null, "No token can create or revoke tokens. Run these on a server, or through an SSH context:"),
        command(
          [
            "meshctl token create --allow _operator:r --days 90 --out manager.token",
            "meshctl token create --allow _operator:w --allow '*:w' --allow _sql --days 30 --out operator.token",
            "meshctl token revoke manager.token",
          ].join("\n"),
        ),
      ),
    ),
  ];
}
