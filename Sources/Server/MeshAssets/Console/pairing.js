// SPDX-License-Identifier: Apache-2.0
// Pairing a phone by a QR code, and the list of paired phones.
/* global performance, URL */
import { ApiError, get, request, text } from "./api.js";
import { h, submit } from "./dom.js";
import { count, time } from "./format.js";
import { me } from "./session.js";
import { badge, button, card, confirmChange, failure, field, input, loaded, muted, table } from "./widgets.js";

/**
 * @typedef {{name: string, allow: string[], expires_ms: number, paired_by?: string, persistent: boolean}} Session
 * @typedef {{session: Session, links: {url: string, qr: string[]}[], link_seconds: number}} Pairing
 * @typedef {Pairing & {deadline: number, chosen: number}} Offer `deadline` is on the monotonic clock
 */

/** @param {string[]} rows */
function qrCode(rows) {
  const runs = rows.flatMap((row, y) => [...row.matchAll(/1+/g)].map((run) => `M${run.index} ${y}.5h${run[0].length}`));
  return h(
    "svg.qr",
    { viewBox: `0 0 ${rows.length} ${rows.length}`, role: "img", "aria-label": "QR code of the pairing link" },
    h("path", { d: runs.join("") }),
  );
}

/** @param {(fields: {[name: string]: string}) => unknown} create */
const offerForm = (create) =>
  h(
    "form.pair-form",
    { onsubmit: submit(create) },
    field("Name of the phone", input("phone", undefined, { placeholder: "manager", maxlength: 48 })),
    !me().shares_origin &&
      field(
        "Stays signed in for",
        h(
          "select",
          { name: "days" },
          [1, 7, 30, 90, 365].map((days) => h("option", { value: days, selected: days === 30 }, count(days, "day"))),
        ),
      ),
    h("button.primary", null, "Show QR code"),
  );

/** @param {Offer} offer @param {(index: number) => void} choose @param {() => void} cancel */
function offerPanel({ session, links, deadline, chosen }, choose, cancel) {
  const minutes = Math.ceil((deadline - performance.now()) / 60000);
  const onchange = (/** @type {Event} */ event) =>
    choose(/** @type {HTMLSelectElement} */ (event.target).selectedIndex);
  const addresses = links.map(({ url }) => h("option", null, new URL(url).host));
  return h(
    "div.pair-offer",
    null,
    qrCode(links[chosen].qr),
    h(
      "div.stack",
      null,
      h("strong", null, "Scan this with the phone's camera."),
      h("p", null, `The code works once, within ${count(minutes, "minute")}, on this site's network.`),
      h(
        "p",
        null,
        `The phone has access until ${time(session.expires_ms)}, unless your token “${session.paired_by}” is revoked.`,
        session.expires_ms === me().token?.expires_ms &&
          " Your token expires then. For longer access, ask your operator to run meshctl session pair.",
      ),
      links.length > 1 && field("If it does not open, try another address", h("select", { onchange }, addresses)),
      field("Or send this link", input("link", links[chosen].url, { readonly: true })),
      h("div.actions", null, button("Cancel code", cancel)),
    ),
  );
}

/** @param {Session[]} sessions @param {() => void} refresh */
function sessionList(sessions, refresh) {
  if (sessions.length === 0) return h("p.body.muted", null, "None.");
  /** @param {string} name */
  const revoke = (name) =>
    confirmChange(
      { title: `Revoke ${name}?`, body: "It will need a new QR code.", action: "Revoke", isDestructive: true },
      async () => {
        await request("DELETE", ["pairings", name]);
        refresh();
        return `${name} is signed out.`;
      },
    );
  return table(
    ["Phone", "Paired by", "Expires", ""],
    sessions.map(({ name, paired_by, expires_ms }) => [
      h("span.name", null, name),
      paired_by ?? muted("meshctl"),
      time(expires_ms),
      h("button.caution", { onclick: () => revoke(name), "aria-label": `Revoke ${name}` }, "Revoke"),
    ]),
  );
}

/** @type {View} */
export function pairingCards(page) {
  /** @type {Offer | undefined} */
  let offer;
  /** @type {Child} */
  let outcome;

  const paired = page.poll(3, async () => {
    /** @type {{sessions: Session[]}} */
    const { sessions } = await get(["pairings"]);
    const used = sessions.find(({ name }) => name === offer?.session.name);
    if (used) close(badge("ok", `${used.name} is signed in`));
    else if (offer && performance.now() >= offer.deadline) close(badge("idle", "The code has expired"));
    return sessions;
  });

  /** @param {Child} reason */
  function close(reason) {
    [offer, outcome] = [undefined, reason];
  }

  /** @param {{[name: string]: string}} fields */
  async function create({ phone, days }) {
    const name = phone.trim().replace(/\s+/g, "-") || undefined;
    const body = JSON.stringify({ name, days: Number(days) || undefined });
    const headers = { "Content-Type": "application/json" };
    /** @type {Pairing} */
    const pairing = JSON.parse(await text(await request("POST", ["pairings"], { body, headers })));
    offer = { ...pairing, deadline: performance.now() + pairing.link_seconds * 1000, chosen: 0 };
    outcome = badge("busy", "Waiting for the phone to scan the code");
  }

  async function cancel() {
    if (offer) await request("DELETE", ["pairings", offer.session.name]);
    close(badge("idle", "The code is cancelled"));
  }

  /** @param {number} chosen */
  function choose(chosen) {
    offer &&= { ...offer, chosen };
    page.update();
  }

  /** @param {Promise<void>} step */
  const report = (step) => step.catch((error) => (outcome = failure(ApiError.from(error)))).then(page.update);

  return () => [
    card(
      "Pair a phone",
      h(
        "div.body.stack",
        null,
        h("p", null, "A paired phone sees what you see, and cannot change anything."),
        offer ? offerPanel(offer, choose, () => report(cancel())) : offerForm((fields) => report(create(fields))),
        h("div.pair-outcome", { role: "status" }, outcome),
        me().shares_origin &&
          h(
            "p.note",
            null,
            "A reload will sign the phone out, because published pages share this address. ",
            "To keep it signed in, ask your operator to set content.listen to auto.",
          ),
      ),
    ),
    card(
      me().operator === "act" ? "Paired phones" : "Phones that you paired",
      loaded(paired, (sessions) => sessionList(sessions, paired.refresh)),
    ),
  ];
}
