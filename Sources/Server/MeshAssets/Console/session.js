// SPDX-License-Identifier: Apache-2.0
// Who is signed in, and what they may do. The server enforces it; this only decides what to offer.
/* global isSecureContext, setTimeout, clearTimeout */
import { ApiError, authorize, get, now, request, text } from "./api.js";
import { forgetToken, isKeptByBrowser, storeToken, storedToken } from "./token-storage.js";

const RETRY_SECONDS = 3;
const CLOCK_TOLERANCE_MS = 300_000;

/** The token in use, or the one that is being tried. */
let current = "";
let retryTimer = 0;
let isRedeeming = false;

export const session = {
  /** @type {Caller | null} */
  caller: null,
  /** Why nobody is signed in; empty if that needs no explanation. */
  notice: "",
  /** Whether the browser still holds a paired session that the server has just refused. */
  isSuspended: false,
  /** The server's site, for the sign-in page; empty until it is known. */
  site: "",
  /** The code of a pairing link that waits for the user's consent. */
  pairingCode: "",
  /**
   * What holds the token, and so how long it lasts.
   * @type {"page" | "tab" | "browser"}
   */
  keptBy: "page",
  isStarting: true,
  onChange() {},
};

/** The caller. Views run only while there is one. */
export const me = () => /** @type {Caller} */ (session.caller);

/** @param {Caller} caller */
function grants(caller) {
  return (caller.token?.allow ?? []).map((grant) => {
    const [namespace, right, ...prefix] = grant.split(":");
    return { namespace, right, prefix: prefix.join(":") };
  });
}

/** @param {string} name */
export const grantsOn = (name) =>
  grants(me()).filter(({ namespace }) => namespace === name || (namespace === "*" && !name.startsWith("_")));

/** @param {string} namespace */
export const mayRead = (namespace) =>
  me().kind !== "token" ||
  grantsOn(namespace).length > 0 ||
  (!!me().operator && ["_mesh", "_content"].includes(namespace));

/** @param {string} namespace @param {string} [key] none for a key that is yet to be created */
export const mayWrite = (namespace, key) =>
  me().kind !== "token" ||
  grantsOn(namespace).some(({ right, prefix }) =>
    key === undefined ? right !== "r" : right === "w" && key.startsWith(prefix),
  );

/**
 * The grant that marks the token of a paired device.
 * @param {Caller} caller
 */
const sessionMark = (caller) => grants(caller).find(({ namespace }) => namespace === "_session");

export const isPaired = () => !!sessionMark(me());

/**
 * Whether an address carries a secret, which must not stay in the history.
 * @param {string} hash
 */
export const isSignInLink = (hash) => /^#(token|pair)=/.test(hash);

/**
 * Follows a sign-in link. For any other address it uses the stored token, or none where the server allows that.
 * @param {string} hash
 */
export function start(hash) {
  const [, kind, secret] = hash.match(/^#(token|pair)=(.*)/) ?? [];
  if (kind === "pair") showSignIn("", { pairingCode: secret });
  else signIn(secret ?? storedToken());
}

export async function acceptPairing() {
  if (isRedeeming) return;
  isRedeeming = true;
  const code = session.pairingCode;
  try {
    const options = { body: JSON.stringify({ code }), headers: { "Content-Type": "application/json" } };
    await signIn(JSON.parse(await text(await request("POST", ["pair"], options))).secret);
  } catch (error) {
    const { status, message } = ApiError.from(error);
    if (status !== 401) showSignIn(`Cannot sign in: ${message}. Try again.`, { pairingCode: code });
    else showSignIn("This link has expired, or was already used or cancelled. Ask for a new QR code.");
  } finally {
    isRedeeming = false;
  }
}

/** @param {string} secret */
export async function signIn(secret) {
  clearTimeout(retryTimer);
  current = secret;
  try {
    if (!/^[\x21-\x7e]*$/.test(secret)) throw new ApiError(401, "unauthorised", "");
    authorize(secret);
    /** @type {Caller} */
    const caller = await get(["whoami"]);
    if (secret !== current) return;
    // Browsers isolate the console's window from published pages only on HTTPS and loopback.
    if (caller.shares_origin && !isSecureContext && grants(caller).some(({ right }) => right !== "r")) {
      return dropToken(
        "This token can make changes, and this unencrypted address also serves published pages, which could misuse it. " +
          "Use a read-only token here, or ask your operator to set http.tls or content.listen.",
      );
    }
    authorize(secret, (reason) => handleRefusal(rejection(caller, reason), reason));
    const keptBy = await keep(secret, caller);
    Object.assign(session, { caller, keptBy, site: caller.site, notice: "", pairingCode: "", isStarting: false });
    session.onChange();
  } catch (error) {
    if (secret === current) failSignIn(ApiError.from(error));
  }
}

/**
 * Only a refusal ends the attempts, so a server that is restarting signs nobody out.
 * @param {ApiError} error
 */
function failSignIn({ status, message }) {
  if (status !== 401) {
    showSignIn(`Cannot sign in: ${message}. This page keeps trying.`);
    retryTimer = setTimeout(() => signIn(current), RETRY_SECONDS * 1000);
  } else if (!current) showSignIn("");
  else if (current === storedToken()) handleRefusal("Your session has ended. It has expired or was revoked.", message);
  else dropToken("This token is not valid here. It may have expired, or belong to another site.");
}

/**
 * A paired session stays stored, because it works again if only the server's clock was wrong.
 * @param {string} notice @param {string} reason the server's message
 */
function handleRefusal(notice, reason) {
  // Published pages now share this origin, and could read a session that other servers still accept.
  if (reason.includes("content.listen")) {
    return dropToken("Your session has ended. This server no longer keeps devices signed in. Ask for a new QR code.");
  }
  if (!isKeptByBrowser(current)) return dropToken(notice);
  const clockNotice =
    `Your session has ended. The server's clock is ahead of this device's: it shows ${new Date(now()).toLocaleString()}. ` +
    "If that is wrong, have it corrected and try again. Otherwise ask for a new QR code.";
  showSignIn(now() - Date.now() > CLOCK_TOLERANCE_MS ? clockNotice : notice, { isSuspended: true });
}

/** @param {string} secret @param {Caller} caller @returns {Promise<typeof session.keptBy>} */
async function keep(secret, caller) {
  if (!secret || caller.shares_origin) {
    forgetToken(storedToken());
    return "page";
  }
  const isPersistent = sessionMark(caller)?.prefix.startsWith("persistent");
  if (!(await storeToken(secret, isPersistent ? "localStorage" : "sessionStorage"))) return "page";
  return isPersistent ? "browser" : "tab";
}

/** A paired session that the server accepts is also revoked, because nobody else has its secret. */
export function signOut() {
  const name = session.caller && isPaired() && me().token?.name;
  if (name) {
    request("DELETE", ["pairings", name], { keepalive: true }).catch(({ status }) => {
      if (status === 401 || session.caller) return;
      showSignIn(`You are signed out here, but the server still lists ${name}. Ask your operator to revoke it.`);
    });
  }
  dropToken("");
}

/** @param {string} notice */
function dropToken(notice) {
  forgetToken(current);
  current = "";
  showSignIn(notice);
}

/** @param {string} notice */
function showSignIn(notice, { pairingCode = "", isSuspended = false } = {}) {
  clearTimeout(retryTimer);
  authorize("");
  Object.assign(session, { caller: null, notice, pairingCode, isSuspended, isStarting: false });
  session.onChange();
  if (!session.site) findSite();
}

/** The sign-in page works without the site's name, so a failure is not reported. */
async function findSite() {
  session.site = (await get(["servers"]).catch(() => session)).site;
  if (!session.caller) session.onChange();
}

/** @param {Caller} caller @param {string} reason the server's message */
function rejection(caller, reason) {
  const { token } = caller;
  if (!token) return "This server now requires a token.";
  // Only the server knows a token's current expiry, but it may have forgotten an expired session.
  const isOldSession = sessionMark(caller) && (token.expires_ms ?? Infinity) <= now() + 5000;
  const cause = isOldSession || reason.includes("has expired;") ? "has expired" : "was revoked";
  return sessionMark(caller)
    ? `This device's access ${cause}. Ask for a new QR code.`
    : `The token “${token.name}” ${cause}. Sign in with a new one.`;
}
