// SPDX-License-Identifier: Apache-2.0
// The console's frame: navigation, routing, and the notice that the server is unreachable.
/* global window, document, history, location, requestAnimationFrame, scrollTo */
import { accessView } from "./access.js";
import { get, partial } from "./api.js";
import { conflictsView } from "./conflicts.js";
import { channelView, contentAlert, contentView } from "./content.js";
import { namespacesView } from "./data.js";
import { diagnosisView } from "./diagnosis.js";
import { byId, h, render } from "./dom.js";
import { fleetSiteView, fleetView } from "./fleet.js";
import { sentence, time } from "./format.js";
import { Page, link } from "./page.js";
import { recordView } from "./record.js";
import { releaseView } from "./release.js";
import { isSignInLink, mayRead, me, session, signOut, start } from "./session.js";
import { signInPage } from "./sign-in.js";
import { siteView } from "./site.js";
import { sqlView } from "./sql.js";
import { recordsView } from "./table.js";
import { guardNavigation, unsavedAddress } from "./unsaved.js";
import { closeDialog, empty, icon } from "./widgets.js";

/**
 * By the first segment of the address: the tab, and the view for each length of the path.
 * @type {Map<string, [string, ...(View | null)[]]>}
 */
const ROUTES = new Map([
  ["site", ["Site", siteView]],
  ["fleet", ["Fleet", fleetView, fleetSiteView, diagnosisView]],
  ["content", ["Content", contentView, channelView, releaseView]],
  ["data", ["Data", namespacesView, recordsView]],
  ["record", ["Data", null, recordView]],
  ["conflicts", ["Data", conflictsView]],
  ["sql", ["Data", sqlView]],
  ["access", ["Access", accessView]],
]);

const tabs = () =>
  Object.entries({
    Site: mayRead("_mesh"),
    Fleet: mayRead("_mesh") && me().role === "central",
    Content: mayRead("_content"),
    Data: true,
    Access: true,
  })
    .filter(([, isShown]) => isShown)
    .map(([name]) => name);

/** @type {{page: Page, tab: string | undefined, draw: () => Child} | undefined} */
let current;
/**
 * Names and addresses of other servers of this site, for when this one stops responding.
 * @type {[string, string][]}
 */
let alternatives = [];
let isDrawScheduled = false;

function update() {
  if (isDrawScheduled) return;
  isDrawScheduled = true;
  requestAnimationFrame(draw);
}

/** @param {Page} page */
const outage = (page) =>
  h(
    "div.outage",
    { role: "alert" },
    icon("bad"),
    h(
      "div",
      null,
      h("strong", null, `${me().node} is not responding. `),
      page.heardAt > 0 && `The last contact was at ${time(page.heardAt)}. `,
      "Check its power and this device's network. This page keeps trying. ",
      h(
        "div.actions",
        null,
        alternatives.map(([name, url]) => h("a.button", { href: `${url}/ui` }, `Open ${name} instead`)),
      ),
    ),
  );

function draw() {
  isDrawScheduled = false;
  if (!current) {
    return render(byId("app"), [
      unsavedAddress() &&
        h("div.outage", { role: "status" }, "Your edit is kept. Sign in again in this tab to save it."),
      session.isStarting ? h("div.loading", null, "Loading…") : signInPage(),
    ]);
  }
  const { page, tab } = current;
  const { site, node, mesh, token } = me();
  render(byId("app"), [
    h(
      "header.top",
      null,
      h(
        "div",
        null,
        h(
          "a.brand",
          { href: link([]) },
          h("img", { src: "/ui/icon.svg", alt: "Holdfast", width: 28, height: 28 }),
          h("strong", null, site),
          h("span", null, `${node} · ${mesh}`),
        ),
        h(
          "nav",
          { "aria-label": "Main" },
          tabs().map((name) =>
            h(
              "a",
              { href: link([name.toLowerCase()]), "aria-current": name === tab && "page" },
              name,
              name === "Content" &&
                contentAlert.isRaised &&
                h("span.alert", { role: "img", "aria-label": "needs attention" }, icon("warn")),
            ),
          ),
        ),
        h("a.who", { href: link(["access"]) }, token?.name ?? "Sign in"),
      ),
    ),
    page.isUnreachable && outage(page),
    [...new Set(partial.values())].map((text) =>
      h("div.outage", { role: "status" }, icon("warn"), h("div", null, sentence(text))),
    ),
    h(`main.stack${page.isUnreachable ? ".stale" : ""}`, { key: page, id: "main", tabindex: -1 }, current.draw()),
  ]);
}

function navigate() {
  const { hash } = location;
  if (isSignInLink(hash)) history.replaceState(null, "", location.pathname);
  if (isSignInLink(hash) || session.isStarting) return start(hash);
  current?.page.end();
  current = undefined;
  partial.clear();
  closeDialog();
  if (session.caller) {
    // An edit is unsaved here only if its session ended.
    if (unsavedAddress()) history.replaceState(null, "", unsavedAddress());
    const page = new Page(location.hash, update);
    if (page.path.length === 0) page.path.push(tabs()[0].toLowerCase());
    // Views that load only once must also notice an expired token and a server that is gone.
    page.poll(10, () => get(["whoami"]));
    const [tab, ...views] = ROUTES.get(page.path[0]) ?? [];
    const missing = () => empty("There is no such page.", h("a", { href: link([]) }, "Go to the start page"));
    current = { page, tab, draw: views[page.path.length - 1]?.(page) ?? missing };
    document.title = `${page.path.slice(1).at(-1) ?? tab ?? "Not found"} · ${me().site} · Holdfast`;
  }
  draw();
  scrollTo(0, 0);
  document.querySelector(current ? "main" : "input")?.focus({ preventScroll: true });
}

async function findAlternatives() {
  /** @type {{servers: {server: string, here: boolean, urls: string[]}[]}} */
  const { servers } = await get(["servers"]).catch(() => ({ servers: [] }));
  alternatives = servers
    .filter(({ here, urls }) => !here && /^https?:\/\//.test(urls[0]))
    .slice(0, 3)
    .map(({ server, urls }) => [server, urls[0]]);
}

session.onChange = () => {
  navigate();
  if (session.caller) findAlternatives();
};
guardNavigation(navigate);
// A published page in this tab's history must not be able to bring a signed-in console back.
window.addEventListener("pagehide", () => session.caller?.token && session.caller.shares_origin && signOut());
draw();
navigate();
