// SPDX-License-Identifier: Apache-2.0
// Asks before an edit is lost. The edit stays in memory, because published pages may share this origin's storage.
/* global window, document, history, location, Element */
import { isSignInLink, session } from "./session.js";
import { confirmChange } from "./widgets.js";

/** @type {{address: string, work: {isUnsaved: boolean}} | undefined} */
let held;

/** @param {string} address of the view @param {{isUnsaved: boolean}} work */
export function protect(address, work) {
  held = { address, work };
}

export function discard() {
  held = undefined;
}

/** The address of the view that has unsaved work, if one has. */
export const unsavedAddress = () => (held?.work.isUnsaved ? held.address : undefined);

/** @param {string} address */
export const unsavedAt = (address) => (unsavedAddress() === address ? held?.work : undefined);

/** @param {() => unknown} proceed runs at once if nothing would be lost */
export function confirmDiscard(proceed) {
  if (!unsavedAddress()) return void proceed();
  const body = "You have changed this record and not saved it.";
  confirmChange({ title: "Discard your changes?", body, action: "Discard", isDestructive: true }, async () => {
    discard();
    await proceed();
    return "";
  });
}

/** @param {() => void} navigate is called for each change of address that may go ahead */
export function guardNavigation(navigate) {
  window.addEventListener("beforeunload", (event) => unsavedAddress() && event.preventDefault());
  document.addEventListener("click", (event) => {
    const target = event.target instanceof Element && event.target.closest("a[href^='#']")?.getAttribute("href");
    if (!target || !unsavedAddress() || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    confirmDiscard(() => (location.hash = target));
  });
  window.addEventListener("hashchange", () => {
    const address = unsavedAddress();
    // A sign-in link must not stay in the history, and signing in returns to the edit.
    if (!address || !session.caller || isSignInLink(location.hash)) return navigate();
    // Back cannot be cancelled, so the edit's address goes on top of the destination.
    history.pushState(null, "", address);
    confirmDiscard(() => history.back());
  });
}
