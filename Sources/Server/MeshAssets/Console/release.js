// SPDX-License-Identifier: Apache-2.0
// One release: its files, and how they differ from those of another.
import { get } from "./api.js";
import { activation, audience, pollContent, releaseNote, releaseState } from "./content.js";
import { h, submit } from "./dom.js";
import { bytes, count, number, time } from "./format.js";
import { fileLink, pageButton, pageObstacle, pollPass } from "./page-link.js";
import { link } from "./page.js";
import { me } from "./session.js";
import { badge, button, card, empty, facts, failure, field, heading, input, loaded, muted } from "./widgets.js";

const FILES_PER_PAGE = 50;

/** @typedef {{path: string, bytes?: number, base_bytes?: number}} FileEntry */
/** @typedef {{added: number, removed: number, changed: number, matching: number, files: FileEntry[]}} Listing */
/** @typedef {{base?: string, search?: string, offset: number}} Selection */

/**
 * The release that this one replaces at its sites. One that is scheduled for later counts only for its own rollback.
 * @param {Release} release @param {Channel} channel @param {string} now
 */
function predecessor(release, { releases }, now) {
  const earlier = releases.slice(0, releases.indexOf(release)).reverse();
  const due = release.activate_at && release.activate_at > now ? release.activate_at : now;
  const replaced = earlier.find(
    (one) =>
      [release.audience, "@all"].includes(one.audience) &&
      (release.rollback_of !== undefined || (!one.is_halted && (one.activate_at ?? "") <= due)),
  );
  return replaced ?? earlier.at(0);
}

/** @param {Release} release one whose files this server lacks @param {Channel} channel @param {string} now */
function absence(release, channel, now) {
  const [, state] = releaseState(release, channel, now);
  let reason = "They have not been downloaded yet, and will appear here when they arrive.";
  if (state === "Halted") reason = "Its rollout was halted.";
  else if (state === "Replaced") reason = "A server keeps only its most recent releases.";
  else if (!release.is_open) reason = "They are downloaded when this site's turn in the rollout comes.";
  return empty(
    `The files of ${release.release} are not on this server.`,
    reason,
    me().role !== "central" && "The console at the centre may have them.",
  );
}

/** @param {FileEntry} file @returns {[Tone, string, string]} the tone, the kind of change and the size */
function change({ bytes: after, base_bytes: before }) {
  if (before === undefined) return ["ok", "Added", bytes(after ?? 0)];
  if (after === undefined) return ["bad", "Removed", bytes(before)];
  const growth = `${bytes(Math.abs(after - before))} ${after > before ? "larger" : "smaller"}`;
  return ["busy", "Changed", `${bytes(after)} (${after === before ? "same size" : growth})`];
}

/** @param {FileEntry} file @param {boolean} isComparison @param {VNode["props"]} [opens] the link to the served file */
function fileRow(file, isComparison, opens) {
  const [tone, kind, size] = change(file);
  return h(
    "li",
    null,
    isComparison && h(`span.badge.${tone}`, null, kind),
    h("span.path", null, opens && file.bytes !== undefined ? h("a", opens, file.path) : file.path),
    h("span.note", null, size),
  );
}

/** @param {Listing} listing @param {Release} release @param {string} base */
function summary({ added, removed, changed }, { release, files }, base) {
  const counts = Object.entries({ added, removed, changed, unchanged: files - added - changed });
  return h(
    "p.release-summary",
    { role: "status" },
    h("strong", null, `From ${base} to ${release}: `),
    counts.map(([kind, total], index) => [index > 0 && ", ", h("span", null, `${number(total)} ${kind}`)]),
  );
}

/** @param {Listing} listing @param {Selection} selection */
function whyEmpty({ added, removed, changed, matching }, { base, search }) {
  if (matching > 0) return "The list ends before this page.";
  if (added + removed + changed > 0) return `No ${base ? "difference" : "file"} has “${search}” in its name.`;
  return base ? "The two releases have the same files." : "This release has no files.";
}

/** @param {Listing} listing @param {number} offset @param {(offset: number) => void} show */
function pager({ matching, files }, offset, show) {
  const end = offset + files.length;
  const previous = Math.max(0, Math.min(offset, matching) - FILES_PER_PAGE);
  return h(
    "div.actions.release-pager",
    null,
    offset > 0 && button("Previous", () => show(previous)),
    end < matching && button("Next", () => show(end)),
    files.length > 0 && muted(`${number(offset + 1)} to ${number(end)} of ${count(matching, "file")}`),
  );
}

/**
 * @param {Release[]} others the releases to compare with, newest first
 * @param {Selection} selection
 * @param {(changes: {[name: string]: string}) => void} select
 */
function controls(others, { base, search }, select) {
  /** @param {Release} one */
  const option = (one) =>
    h("option", { value: one.release }, `${one.release} ${releaseNote(one)}${one.is_here ? "" : " (not on this server)"}`);
  /** @param {Event} event */
  const onchange = (event) => select({ base: /** @type {HTMLSelectElement} */ (event.target).value });
  // The key applies the value again when a new release shifts the options.
  const props = { name: "base", key: others.length, value: base, onchange };
  return h(
    "form.filters.release-filters",
    { onsubmit: submit(select) },
    base && field("Compare with", h("select", props, others.map(option))),
    field("File name contains", input("search", search, { type: "search" })),
    h("button", null, "Search"),
  );
}

/**
 * Returns a function that gives the listing for a selection. A release never changes, so the listing is loaded again
 * only for another selection, or when files have arrived or were removed.
 * @param {import("./page.js").Page} page
 */
function listingLoader(page) {
  /** @type {Selection | undefined} */
  let wanted;
  let wantedKey = "";
  const polled = page.poll(0, async () => {
    const selection = wanted;
    if (!selection) return undefined;
    /** @type {Listing} */
    const listing = await get(["content", "files", ...page.path.slice(1)], { ...selection, limit: FILES_PER_PAGE });
    return { listing, selection };
  });
  return (/** @type {Selection} */ selection, /** @type {Release[]} */ releases) => {
    const key = JSON.stringify([selection, releases.map(({ is_here }) => is_here)]);
    if (key !== wantedKey) {
      // Rows stay while the next page loads, so that its button keeps the focus.
      if (polled.error || wanted?.base !== selection.base) polled.data = polled.error = undefined;
      [wanted, wantedKey] = [selection, key];
      polled.refresh();
    }
    return polled;
  };
}

/** @type {View} */
export function releaseView(page) {
  const [, name, version] = page.path;
  const [content, pass, load] = [pollContent(page), pollPass(page), listingLoader(page)];

  /** @param {Release} release @param {Selection} wanted @param {Channel} channel @param {string} now */
  function fileList(release, wanted, channel, now) {
    const involved = [release, ...channel.releases.filter((one) => one.release === wanted.base)];
    const polled = load(wanted, involved);
    const missing = involved.find(({ is_here }) => !is_here);
    if (polled.error?.status === 404 && missing) return absence(missing, channel, now);
    if (polled.error) return failure(polled.error);
    if (!polled.data) return h("div.loading", { role: "status" }, "Loading…");
    const { listing, selection } = polled.data;
    /** @param {FileEntry} file */
    const row = (file) =>
      fileRow(file, !!selection.base, channel.own.active === version ? fileLink(pass, name, file.path) : undefined);
    return [
      selection.base && summary(listing, release, selection.base),
      listing.matching > listing.files.length &&
        pager(listing, selection.offset, (offset) => page.setQuery({ offset: String(offset) })),
      listing.files.length > 0
        ? h("ul.rows.release-files", null, listing.files.map(row))
        : empty(whyEmpty(listing, selection)),
    ];
  }

  /** @param {Release} release @param {Channel} channel @param {string} now */
  function filesCard(release, channel, now) {
    const others = channel.releases.filter((one) => one !== release).reverse();
    const before = predecessor(release, channel, now);
    const compared = page.query.base || before?.release;
    const lacksBefore = !page.query.base && before?.is_here === false;
    const base = page.query.show === "all" || lacksBefore ? undefined : compared;
    const selection = { base, search: page.query.search, offset: Math.max(0, Number(page.query.offset) || 0) };
    /** @param {string} label @param {boolean} isCurrent @param {import("./api.js").Query} query */
    const tab = (label, isCurrent, query) =>
      h("a", { href: link(page.path, query), "aria-current": isCurrent && "page" }, label);
    return card(
      "Files",
      [
        controls(others, selection, (changes) => page.setQuery({ ...changes, offset: undefined })),
        lacksBefore &&
          release.is_here &&
          h("p.release-summary.muted", null, `All files are listed, because ${compared} is not here to compare with.`),
        fileList(release, selection, channel, now),
      ],
      others.length > 0 &&
        h(
          "nav.segments",
          { "aria-label": "Files to show" },
          tab("Changes", !!base, { base: compared ?? others.at(-1)?.release }),
          tab("All files", !base, { base: compared, show: "all" }),
        ),
    );
  }

  return () =>
    loaded(content, ({ channels, local_time: now }) => {
      const channel = channels.find((one) => one.channel === name);
      const release = channel?.releases.find((one) => one.release === version);
      if (!channel || !release) {
        const all = h("a", { href: link(["content"]) }, "Show all channels");
        return empty(`This server has no release ${version} of “${name}”.`, all);
      }
      const { active } = channel.own;
      const obstacle =
        active && active !== version
          ? ["Only the release in use can be opened: ", h("a", { href: link(["content", name, active]) }, active), "."]
          : pageObstacle(pass, channel);
      return [
        heading(
          [`${name} ${version} `, badge(...releaseState(release, channel, now))],
          [
            ["Content", link(["content"])],
            [name, link(["content", name])],
          ],
          active === version && pageButton(pass, name),
        ),
        obstacle && h("p.page-obstacle", null, obstacle),
        card(
          releaseNote(release) || "Release",
          facts([
            ["Published", time(release.created_ms)],
            ["Activates", activation(release)],
            ["Size", `${bytes(release.bytes)} in ${count(release.files, "file")}`],
            ["For", audience(release)],
          ]),
        ),
        filesCard(release, channel, now),
      ];
    });
}
