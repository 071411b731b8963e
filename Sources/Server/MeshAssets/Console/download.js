// SPDX-License-Identifier: Apache-2.0
// Saves data as a file on the user's device.
/* global Blob, URL, document, setTimeout */

/** @param {string} name @param {BlobPart[]} parts */
export function saveFile(name, parts) {
  const anchor = document.createElement("a");
  // A blob has the console's origin, so it must never have a type that a browser would display.
  anchor.href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  anchor.download = name;
  anchor.click();
  setTimeout(() => URL.revokeObjectURL(anchor.href), 60_000);
}
