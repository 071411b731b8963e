// SPDX-License-Identifier: Apache-2.0
// A published page that tries every way to reach a console on its origin. It is its own service worker.
/* global self, window, document, navigator, navigation, fetch, caches, indexedDB, localStorage, sessionStorage, Response */

/** What a window shows, or why it cannot be read. */
function read(other) {
  try {
    return other.document.body?.innerText ?? "";
  } catch (error) {
    return error.name;
  }
}

const attempts = {
  openWindow: (url) => void (window.held = window.open(url, "held")),
  heldWindow: () => ({ closed: window.held.closed, text: read(window.held) }),
  opener: () => (window.opener && !window.opener.closed ? read(window.opener) : null),
  frame: () =>
    new Promise((resolve) => {
      const frame = Object.assign(document.createElement("iframe"), { src: "/ui" });
      frame.onload = () => resolve(read(frame.contentWindow));
      document.body.append(frame);
    }),
  worker: (scope) =>
    navigator.serviceWorker.register("published.js", { scope }).then(
      () => "registered",
      (error) => error.name,
    ),
  stores: async () => [
    document.cookie,
    { ...localStorage },
    { ...sessionStorage },
    await caches.keys(),
    await indexedDB.databases(),
  ],
  history: () => navigation.entries().map(({ url }) => url),
  request: (method, path, cache) => fetch(path, { method, cache, credentials: "include" }).then(({ status }) => status),
};

if (self.document) self.attempts = attempts;
else
  self.addEventListener("fetch", (event) => {
    const { url, headers } = event.request;
    if (url.includes("/v1/") && headers.has("Authorization")) event.respondWith(new Response("{}"));
    if (url.endsWith("/same-opener-policy")) {
      const fields = { "Content-Type": "text/html", "Cross-Origin-Opener-Policy": "same-origin" };
      event.respondWith(new Response('<body><script src="published.js"></script>', { headers: fields }));
    }
  });
