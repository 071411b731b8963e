// SPDX-License-Identifier: Apache-2.0
// The page that is shown while nobody is signed in.
/* global isSecureContext */
import { h, submit } from "./dom.js";
import { acceptPairing, session, signIn, signOut, start } from "./session.js";
import { button, command, field, icon, input } from "./widgets.js";

/** Not a password field: a password manager would offer the token to published pages of this origin. */
export const tokenForm = () =>
  h(
    "form.stack",
    { onsubmit: submit(({ token }) => signIn(token.trim())) },
    field("Token", input("token", "", { required: true, autofocus: true, "data-secret": true })),
    h("button.primary", null, "Sign in"),
  );

/** Only the button uses up the link, so a preview that runs scripts does not. */
const invitation = () => [
  h("p", null, "This link lets one device view the site. That device cannot change anything."),
  button("Sign in on this device", acceptPairing, "primary"),
  button("Cancel", () => start("")),
];

const suspension = () =>
  h(
    "div.actions",
    null,
    button("Try again", () => start("")),
    button("Sign out", signOut),
  );

const help = () =>
  h(
    "div.stack.note",
    null,
    h(
      "p",
      null,
      h("strong", null, "On a phone, scan a QR code instead. "),
      "Your operator finds it under Access, or runs this on a server of this site:",
    ),
    command("meshctl session pair"),
    h("p", null, "Your operator can also create a token that only views:"),
    command(`meshctl token create --site ${session.site || "SITE"} --allow _operator:r --out viewer.token`),
  );

export const signInPage = () =>
  h(
    "main.sign-in",
    null,
    h(
      "div.card.body.stack",
      null,
      h("img", { src: "/ui/icon.svg", alt: "", width: 40, height: 40 }),
      h("h1", null, "Sign in to Holdfast", session.site && ` at ${session.site}`),
      session.notice && h("div.failure", { role: "alert" }, icon("bad"), h("div", null, session.notice)),
      session.isSuspended && suspension(),
      session.pairingCode
        ? invitation()
        : [
            !isSecureContext && h("p.note", null, "This connection is not encrypted. Use a read-only token."),
            tokenForm(),
          ],
    ),
    !session.pairingCode && help(),
  );
