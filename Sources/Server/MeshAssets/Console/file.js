// SPDX-License-Identifier: Apache-2.0
// The download of a stored file.
/* global AbortController */
import { ApiError, request } from "./api.js";
import { h } from "./dom.js";
import { saveFile } from "./download.js";
import { Attempt } from "./record-form.js";
import { button } from "./widgets.js";

/** @param {import("./record-store.js").Address} address @param {Version} head */
async function download({ namespace, key, site }, head) {
  const { upload } = JSON.parse(head.text ?? "{}");
  // A signal lifts the time limit, which a large file on a slow link would exceed.
  const { signal } = new AbortController();
  const response = await request("GET", ["files", namespace, key], { query: { site, upload }, signal });
  const content = await response.blob().catch(() => {
    throw new ApiError(0, "unreachable", "the download was interrupted");
  });
  saveFile(key.slice(key.lastIndexOf("/") + 1), [content]);
}

/**
 * @param {import("./record-store.js").Address} address @param {Version} head @param {() => void} update
 * @returns {() => Child}
 */
export function downloadButton(address, head, update) {
  const attempt = new Attempt(update);
  const start = () => attempt.run(() => download(address, head));
  return () => [h("div", null, button(attempt.isBusy ? "Downloading…" : "Download", start)), attempt.draw()];
}
