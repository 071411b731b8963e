// SPDX-License-Identifier: Apache-2.0
// The controls above a table: search, site, filters and columns.
/* global document, requestAnimationFrame */
import { now } from "./api.js";
import { KEY, SITE, columnAt, shownColumns } from "./columns.js";
import { h, submit } from "./dom.js";
import { CONDITIONS, conditionOf, urlFilters } from "./filters.js";
import { count } from "./format.js";
import { matchingSites } from "./sites.js";
import { lag } from "./table-notices.js";
import { InputError } from "./typed.js";
import { badge, button, field, input, loaded } from "./widgets.js";

const OPTIONS_SHOWN = 24;
const PERIODS = { "": "Any time", today: "Today", yesterday: "Yesterday", week: "Last 7 days" };

/**
 * @typedef {import("./columns.js").Column} Column
 * @typedef {import("./table.js").Controls} Controls
 *
 * @typedef {object} Choices
 * @property {Column[]} columns
 * @property {Column[]} fields what a filter can test
 * @property {string[]} prefixes those to which the token is limited
 * @property {string} [granted] the one of them that the table shows
 * @property {Polled<import("./table-source.js").Fleet>} [fleet] none if there is no site to choose
 *
 * @typedef {(choices: Choices, controls: Controls) => Child} Draw
 * @typedef {{update(): void, close(): void}} Host
 */

/** @param {(value: string) => void} handle */
const withValue = (handle) => (/** @type {{target: HTMLInputElement}} */ event) => handle(event.target.value);

/** @param {VNode["props"]} props @param {string[][]} options values and labels @param {(value: string) => void} chose */
const menu = (props, options, chose) =>
  h(
    "select",
    { ...props, onchange: withValue(chose) },
    options.map(([value, label]) => h("option", { key: value, value, selected: value === props.value }, label)),
  );

/** @param {Host} host @returns {Draw} */
function sitePanel({ update, close }) {
  let typed = "";
  return ({ fleet }, { state, select }) => {
    const found = matchingSites(typed, fleet?.data?.names ?? []);
    const choose = (/** @type {string | undefined} */ site) => (select({ site }), close());
    /** @param {string | undefined} site */
    function option(site) {
      const stale = fleet?.data?.stale?.sites?.find((one) => one.site === site);
      const props = { type: "button", "aria-pressed": String(site === state.site), onclick: () => choose(site) };
      return h("button.chip", props, site ?? "All sites", stale && badge("warn", lag(stale)));
    }
    const best = () => (typed.trim() ? (matchingSites(typed, fleet?.data?.names ?? [])[0] ?? typed.trim()) : undefined);
    return h(
      "form.stack",
      { onsubmit: submit(() => choose(best())) },
      field("Find a site", input("site", undefined, { oninput: withValue((text) => ((typed = text), update())) })),
      fleet &&
        loaded(fleet, () => h("div.actions", null, option(undefined), found.slice(0, OPTIONS_SHOWN).map(option))),
      h(
        "p.note",
        { role: "status" },
        fleet?.data && found.length === 0 && "No site with such a name was found.",
        found.length > OPTIONS_SHOWN && `Type to find one of ${count(found.length - OPTIONS_SHOWN, "more site")}.`,
      ),
    );
  };
}

/** @param {Host} host @param {import("./filters.js").Filter} [edited] @returns {Draw} */
function filterPanel({ update, close }, edited) {
  let { where = "", is = "" } = edited ?? {};
  let problem = "";
  return ({ fields }, { state, select }) => {
    const column = columnAt(fields, where) ?? fields.find((one) => one.member) ?? KEY;
    const conditions = Object.entries(CONDITIONS[column.type]);
    const [name, condition] = conditions.find(([one]) => one === is) ?? conditions[0];
    const onsubmit = submit(({ value = "" }) => {
      const filter = { where: column.path, is: name, value, as: column.type };
      try {
        urlFilters([filter], new Date(now()));
      } catch (error) {
        if (!(error instanceof InputError)) throw error;
        problem = error.message;
        return update();
      }
      const filters = state.filters.map((one) => (one === edited ? filter : one));
      select({ filters: filters.includes(filter) ? filters : [...filters, filter] });
      close();
    });
    const changed = () => ((problem = ""), update());
    const fieldMenu = menu(
      { name: "where", value: column.path },
      fields.map(({ path, label }) => [path, label]),
      (path) => ((where = path), changed()),
    );
    const conditionMenu = menu(
      { name: "is", key: column.type, value: name },
      conditions.map(([one, { label }]) => [one, label]),
      (one) => ((is = one), changed()),
    );
    const props = { key: condition.input, type: condition.input, "aria-invalid": String(!!problem) };
    return h(
      "form.filters",
      { onsubmit },
      field("Field", fieldMenu),
      field("Condition", conditionMenu),
      condition.input &&
        field("Value", input("value", column.path === edited?.where || !edited?.as ? edited?.value : "", props)),
      h("button.primary", null, "Apply"),
      problem && h("p.note.caution", { role: "alert" }, problem),
    );
  };
}

/** @param {Host} host @returns {Draw} */
function columnPanel({ update }) {
  let typed = "";
  return ({ columns }, { state, change }) => {
    const shown = shownColumns(columns, state.columns).map(({ path }) => path);
    const found = columns.filter((one) => one !== KEY && one !== SITE && one.label.toLowerCase().includes(typed));
    /** @param {Column} column */
    function option({ path, label }) {
      const isShown = shown.includes(path);
      const onclick = () => change({ columns: isShown ? shown.filter((one) => one !== path) : [...shown, path] });
      return h("button.chip", { "aria-pressed": String(isShown), onclick }, label);
    }
    const oninput = withValue((text) => ((typed = text.toLowerCase()), update()));
    return h(
      "div.stack",
      null,
      columns.length > OPTIONS_SHOWN && field("Find a column", input("column", undefined, { oninput })),
      h(
        "div.actions",
        null,
        found.slice(0, OPTIONS_SHOWN).map(option),
        state.columns && button("Reset", () => change({ columns: undefined }), "inline"),
      ),
      found.length > OPTIONS_SHOWN &&
        h("p.note", null, `Type to find one of ${count(found.length - OPTIONS_SHOWN, "more column")}.`),
    );
  };
}

/** @param {string} label @param {() => void} remove @param {() => void} [edit] */
const applied = (label, remove, edit) =>
  h(
    "span.applied.busy",
    null,
    edit ? button(label, edit) : h("span", null, label),
    h("button", { "aria-label": `Remove filter: ${label}`, onclick: remove }, "×"),
  );

/** @param {import("./filters.js").Filter} filter @param {Column[]} fields */
const describe = (filter, fields) =>
  [columnAt(fields, filter.where)?.label ?? filter.where, conditionOf(filter)?.label ?? filter.is, filter.value]
    .join(" ")
    .trim();

/**
 * Moves the focus after the next redraw.
 * @param {string} selector
 */
const focus = (selector) =>
  requestAnimationFrame(() => /** @type {HTMLElement | null} */ (document.querySelector(selector))?.focus());

/** @param {() => void} update @returns {Draw} */
export function toolbar(update) {
  /** @type {{name: string, draw: Draw} | undefined} */
  let panel;
  function close() {
    update();
    focus(`#choose-${panel?.name}`);
    panel = undefined;
  }
  /** @param {string} name @param {(host: Host) => Draw} make */
  function open(name, make) {
    panel = { name, draw: make({ update, close }) };
    update();
    focus(".table-panel :is(input, select, button)");
  }
  /** @param {string} name @param {string} label @param {(host: Host) => Draw} make */
  function opener(name, label, make) {
    const isOpen = panel?.name === name;
    const onclick = () => (isOpen ? close() : open(name, make));
    return h("button.opener", { id: `choose-${name}`, "aria-expanded": String(isOpen), onclick }, label);
  }
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    if (event.key === "Escape" && panel) close();
  };

  return (choices, controls) => {
    const [{ columns, fields, prefixes, fleet }, { state, select }] = [choices, controls];
    const shown = shownColumns(columns, state.columns).length;
    const search = input("words", state.words, {
      type: "search",
      placeholder: "Search",
      "aria-label": "Search",
      oninput: withValue(controls.type),
    });
    const keys = prefixes.map((prefix) => [prefix, `Keys in ${prefix}`]);
    const period = { name: "written", value: state.written ?? "", "aria-label": "Written" };
    return h(
      "div.table-tools",
      { onkeydown },
      h(
        "div.actions",
        null,
        h("form", { role: "search", onsubmit: submit(({ words }) => select({ words: words.trim() })) }, search),
        fleet && opener("site", state.site ? `Site: ${state.site}` : "All sites", sitePanel),
        keys.length > 0 &&
          menu({ name: "prefix", value: choices.granted, "aria-label": "Keys" }, keys, (prefix) =>
            select({ prefix }),
          ),
        menu(period, Object.entries(PERIODS), (written) => select({ written })),
        opener("filter", "Filter", filterPanel),
        opener("columns", shown < columns.length ? `Columns ${shown}/${columns.length}` : "Columns", columnPanel),
      ),
      panel && h("div.table-panel", { key: panel }, panel.draw(choices, controls)),
      h(
        "div.actions",
        null,
        state.prefix && applied(`Key starts with ${state.prefix}`, () => select({ prefix: undefined })),
        state.filters.map((filter) =>
          applied(
            describe(filter, fields),
            () => select({ filters: state.filters.filter((one) => one !== filter) }),
            () => open("filter", (host) => filterPanel(host, filter)),
          ),
        ),
      ),
    );
  };
}
