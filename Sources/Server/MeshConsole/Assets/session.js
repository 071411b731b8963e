// SPDX-License-Identifier: Apache-2.0
// Who is signed in, and what they may do. The server enforces it; this only decides what to offer.
/* global isSecureContext, sessionStorage */
import { ApiError, authorize, get, now } from "./api.js";

const STORED = "holdfast-console-token";

export const session = {
  /** @type {Caller | null} */
  caller: null,
  /** Why nobody is signed in; empty if that needs no explanation. */
  notice: "",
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

/** The namespaces of the grants that are limited to a key prefix. */
export const prefixGrants = () =>
  grants(me())
    .filter(({ prefix }) => prefix)
    .map(({ namespace }) => namespace);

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
 * Signs in with the token of a link or of this tab, or without one where the server allows that.
 * @param {string | null} linked
 */
export const start = (linked) => signIn(linked ?? remember() ?? "");

/** @param {string} secret */
export async function signIn(secret) {
  try {
    if (!/^[\x21-\x7e]*$/.test(secret)) throw new ApiError(401, "unauthorised", "");
    authorize(secret);
    /** @type {Caller} */
    const caller = await get(["whoami"]);
    // Browsers isolate the console's window from published pages only on HTTPS and loopback.
    if (caller.shares_origin && !isSecureContext && grants(caller).some(({ right }) => right !== "r")) {
      return signOut(
        "This token can make changes, and this unencrypted address also serves published pages, which could misuse it. " +
          "Use a read-only token here, or ask your operator to set http.tls or content.listen.",
      );
    }
    authorize(secret, () => signOut(rejection(caller)));
    remember(caller.shares_origin ? "" : secret);
    Object.assign(session, { caller, notice: "", isStarting: false });
    session.onChange();
  } catch (error) {
    const { status, message } = ApiError.from(error);
    if (status !== 401) signOut(`Cannot sign in: ${message}. Check your connection and try again.`);
    else signOut(secret && "This token is not valid here. It may have expired, or belong to another site.");
  }
}

export function signOut(notice = "") {
  authorize("");
  remember("");
  Object.assign(session, { caller: null, notice, isStarting: false });
  session.onChange();
}

/** @param {Caller} caller */
function rejection({ token }) {
  if (!token) return "This server now requires a token.";
  const hasExpired = (token.expires_ms ?? Infinity) <= now() + 5000;
  return `The token “${token.name}” ${hasExpired ? "has expired" : "was revoked"}. Sign in with a new one.`;
}

/**
 * Reads, writes or (with "") clears this tab's stored token.
 * @param {string} [secret]
 */
function remember(secret) {
  try {
    if (secret) sessionStorage.setItem(STORED, secret);
    else if (secret === "") sessionStorage.removeItem(STORED);
    return sessionStorage.getItem(STORED);
  } catch {
    return null; // The browser blocks storage.
  }
}
