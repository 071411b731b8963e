// SPDX-License-Identifier: Apache-2.0
// Choosing one of thousands of sites by its name.
import { get, partial } from "./api.js";
import { h } from "./dom.js";
import { mayRead, me } from "./session.js";
import { input } from "./widgets.js";

/**
 * The sites of the mesh; undefined if this server or token cannot list them all.
 * @returns {Promise<Site[] | undefined>}
 */
export async function knownSites() {
  if (me().role !== "central" || !mayRead("_mesh")) return undefined;
  const { sites } = await get(["sites"], { max_age: 15 });
  return partial.has("sites") ? undefined : sites;
}

/**
 * A text box that suggests sites.
 * @param {string} name @param {string | undefined} value @param {{site: string}[] | undefined} sites
 * @param {VNode["props"]} [props]
 */
export const siteInput = (name, value, sites, props) => [
  input(name, value, { list: `${name}-suggestions`, ...props }),
  h(
    "datalist",
    { id: `${name}-suggestions` },
    sites?.map(({ site }) => h("option", { value: site })),
  ),
];

/**
 * Whether two names differ by at most one character, or by two neighbours that changed places.
 * @param {string} a @param {string} b
 */
function isTypo(a, b) {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  const [x, y] = [a.slice(at), b.slice(at)];
  return x.slice(1) === y.slice(1) || x.slice(1) === y || x === y.slice(1) || x === y[1] + y[0] + y.slice(2);
}

/**
 * The names that `typed` may mean, best first.
 * @param {string} typed @param {string[]} names
 */
export function matchingSites(typed, names) {
  const wanted = typed.trim().toLowerCase();
  const where = (/** @type {(name: string) => boolean} */ test) => names.filter((name) => test(name.toLowerCase()));
  const found = new Set([
    ...where((name) => name === wanted),
    ...where((name) => name.startsWith(wanted)),
    ...where((name) => name.includes(wanted)),
  ]);
  return found.size > 0 ? [...found] : where((name) => isTypo(name, wanted));
}

/**
 * A warning if `site` is certainly not one of the mesh.
 * @param {string} site @param {{site: string}[] | undefined} sites
 */
export function unknownSite(site, sites) {
  const names = sites?.map((one) => one.site);
  if (!names || names.includes(site) || site === me().site) return undefined;
  const [nearest] = matchingSites(site, names);
  return `There is no site named ${site}.${nearest ? ` Did you mean ${nearest}?` : ""}`;
}
