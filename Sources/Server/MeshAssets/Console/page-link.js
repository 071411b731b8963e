// SPDX-License-Identifier: Apache-2.0
// Links to published files. They carry a pass that allows only viewing, never the console's token.
import { post, url } from "./api.js";
import { h } from "./dom.js";
import { sentence } from "./format.js";

/**
 * @typedef {object} Pass
 * @property {string} [pass]
 * @property {string} [origin]
 * @property {"loopback" | "forwarded"} [obstacle]
 * @property {string[]} pages the channels that have a start page
 */

/** With an opener, the page could reach the console's window and would get a copy of its session storage. */
const NEW_TAB = { target: "_blank", rel: "noopener noreferrer" };

/** @param {import("./page.js").Page} page @returns {Polled<Pass>} */
export const pollPass = (page) => page.poll(4, () => post(["content", "pass"]));

/**
 * The properties of a link to a served file; undefined if this device cannot open it.
 * @param {Polled<Pass>} polled @param {string} channel @param {string} path
 */
export function fileLink({ data }, channel, path) {
  if (!data || data.obstacle === "loopback") return undefined;
  const address = url(["content", channel, ...path.split("/")], { mesh_pass: data.pass });
  return { ...NEW_TAB, href: (data.origin ?? "") + address };
}

/** @param {Polled<Pass>} polled @param {string} channel */
export function pageButton(polled, channel) {
  const props = polled.data?.pages.includes(channel) && fileLink(polled, channel, "");
  return props && h("a.button.primary", { ...props, title: "Opens in a new tab" }, "Open page");
}

/**
 * Why a channel's page may not open; undefined if nothing is in the way.
 * @param {Polled<Pass>} polled @param {Channel} channel
 */
export function pageObstacle({ data, error }, { channel, own }) {
  if (!own.active) return "There is no page to open, because this server does not serve a release yet.";
  if (!data) return error && `The page cannot be opened. ${sentence(error.message)}`;
  if (data.obstacle === "loopback") {
    return `The page opens only on the server itself, at ${data.origin}/content/${channel}/. Your operator can change that with content.listen.`;
  }
  if (data.obstacle === "forwarded") {
    return `You reach this server through a tunnel or proxy. The page opens only if ${data.origin} leads to it too.`;
  }
  if (data.pages.includes(channel)) return undefined;
  return `Release ${own.active} has no start page (index.html). Open its files one by one instead.`;
}
