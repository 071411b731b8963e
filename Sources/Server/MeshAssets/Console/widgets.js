// SPDX-License-Identifier: Apache-2.0
// The parts that every view is built from.
/* global setTimeout, clearTimeout */
import { ApiError } from "./api.js";
import { byId, h, render } from "./dom.js";
import { sentence } from "./format.js";

const CIRCLE = "M12 3a9 9 0 1 0 0 18a9 9 0 0 0 0-18";

/** Each tone has its own shape, so that colour is never the only signal. */
export const SHAPES = {
  ok: `${CIRCLE}M8 12.5l2.8 2.7L16 9.5`,
  warn: "M12 3.5L2.5 20h19zM12 10v4.5M12 17.2v.1",
  bad: "M8.3 3h7.4L21 8.3v7.4L15.7 21H8.3L3 15.7V8.3zM9 9l6 6M15 9l-6 6",
  busy: `${CIRCLE}M12 7.5V12l3 2`,
  idle: `${CIRCLE}M8.5 12h7`,
  unknown: `${CIRCLE}M9.5 9.7a2.5 2.5 0 1 1 3.6 2.2c-.7.4-1.1.9-1.1 1.7M12 16.7v.1`,
};

/** @param {Tone} tone */
export const icon = (tone) =>
  h(`svg.icon.${tone}`, { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d: SHAPES[tone] }));

/** @param {Tone} tone @param {string} label */
export const badge = (tone, label) => h(`span.badge.${tone}`, null, icon(tone), label);

/** @param {Child} text */
export const muted = (text) => h("span.muted", null, text);

/** @param {string} text */
export const tag = (text) => h("span.tag", null, text);

/**
 * A value that is not known never looks like zero.
 * @template T
 * @param {T | undefined | null} value
 * @param {(value: T) => Child} show
 */
export const known = (value, show) =>
  value === undefined || value === null ? h("span.unknown-value", null, "unknown") : show(value);

/**
 * The statement on top of a view.
 * @param {{tone: Tone, title: string, detail: string}} summary
 */
export const headline = ({ tone, title, detail }) =>
  h(
    `section.headline.${tone}`,
    { role: "status" },
    icon(tone),
    h("div", null, h("h1", null, title), h("p", null, detail)),
  );

/** @param {Child} title @param {[string, string][]} parents labels and addresses @param {...Child} actions */
export const heading = (title, parents, ...actions) =>
  h(
    "div.heading",
    null,
    h(
      "div",
      null,
      parents.length > 0 &&
        h(
          "nav.crumbs",
          { "aria-label": "Breadcrumb" },
          parents.map(([label, href]) => h("a", { href }, label)),
        ),
      h("h1", null, title),
    ),
    h("div.actions", null, actions),
  );

/** @param {string} title @param {Child} body @param {...Child} actions */
export const card = (title, body, ...actions) =>
  h(
    "section.card",
    { "aria-label": title },
    h("header", null, h("h2", null, title), h("div.actions", null, actions)),
    body,
  );

/** @param {string} label @param {() => unknown} onclick @param {string} [style] classes */
export const button = (label, onclick, style = "plain") => h(`button.${style}`, { type: "button", onclick }, label);

/** @param {string} label @param {Child} control */
export const field = (label, control) => h("label.field", null, h("span", null, label), control);

/** @param {string} name @param {string | undefined} value @param {VNode["props"]} [more] */
export const input = (name, value, more) =>
  h("input", { name, value, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...more });

/**
 * A command for the operator to run.
 * @param {string} text
 */
export const command = (text) =>
  h(
    "pre.command",
    { tabindex: 0 },
    h(
      "code",
      null,
      text.split(/(--[\w-]+)/).map((part, index) => (index % 2 ? h("span.option", null, part) : part)),
    ),
  );

/** @param {string} title @param {...Child} help */
export const empty = (title, ...help) =>
  h(
    "div.empty",
    null,
    h("strong", null, title),
    help.map((one) => h("div", null, one)),
  );

/** @param {[string, Child][]} pairs */
export const facts = (pairs) =>
  h(
    "dl.facts",
    null,
    pairs.map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value))),
  );

/**
 * On a phone each row becomes a block with its column names.
 * @param {string[]} columns
 * @param {Child[][]} rows
 */
export const table = (columns, rows) =>
  h(
    "div.scroll",
    null,
    h(
      "table",
      null,
      h(
        "thead",
        null,
        h(
          "tr",
          null,
          columns.map((name) => h("th", { scope: "col" }, name)),
        ),
      ),
      h(
        "tbody",
        null,
        rows.map((row) =>
          h(
            "tr",
            null,
            row.map((cell, index) => h("td", { "data-label": columns[index] }, cell)),
          ),
        ),
      ),
    ),
  );

/** @type {{[status: number]: string}} */
const NEXT_STEPS = {
  0: "Check that the server has power and that this device is on its network.",
  403: "Sign in with a token that allows this; see Access.",
  412: "Someone else changed this record. Reload it and try again.",
  429: "The server is busy. Try again in a moment.",
  503: "Try again in a moment, or use another server of this site.",
  507: "Free some space on the server's disk, or use another server of this site.",
};

/** @param {ApiError} error */
export const failure = (error) =>
  h(
    "div.failure",
    { role: "alert" },
    icon("bad"),
    h("div", null, h("strong", null, sentence(error.message)), " ", NEXT_STEPS[error.status]),
  );

/**
 * Draws polled data, or its loading or error state.
 * @template T
 * @param {Polled<T>} polled
 * @param {(data: T) => Child} draw
 */
export function loaded({ data, error }, draw) {
  if (data === undefined) return error ? failure(error) : h("div.loading", { role: "status" }, "Loading…");
  // An unreachable server is reported once, above the view.
  if (!error || error.status === 0) return draw(data);
  return [failure(error), h("div.stale.stack", null, draw(data))];
}

let toastTimer = 0;

/** @param {string} message */
function toast(message) {
  render(byId("toast"), h("div", null, icon("ok"), message));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => render(byId("toast"), []), 6000);
}

const dialog = () => /** @type {HTMLDialogElement} */ (byId("dialog"));

export const closeDialog = () => dialog().close();

/**
 * Asks for confirmation, then makes a change. A failure stays in the dialog, so that nothing typed is lost.
 * @param {{title: string, body: Child, action: string, isDestructive?: boolean}} question
 * @param {() => Promise<string>} change returns the message that reports success, or "" for none
 */
export function confirmChange({ title, body, action, isDestructive }, change) {
  /** @param {boolean} isBusy @param {ApiError} [error] */
  const draw = (isBusy, error) =>
    render(dialog(), [
      h("h2", { id: "dialog-title" }, title),
      h("div.stack", null, body),
      error && failure(error),
      error?.status === 0 && h("p", null, "The change may have been made all the same."),
      h(
        "div.actions",
        null,
        h("button.plain", { onclick: closeDialog, autofocus: true }, isBusy ? "Close" : "Cancel"),
        h(
          `button.${isDestructive ? "danger" : "primary"}`,
          { onclick: run, disabled: isBusy },
          isBusy ? "Working…" : action,
        ),
      ),
    ]);
  async function run() {
    draw(true);
    try {
      const message = await change();
      closeDialog();
      if (message) toast(message);
    } catch (error) {
      draw(false, ApiError.from(error));
      if (!dialog().open) dialog().showModal();
    }
  }
  draw(false);
  dialog().showModal();
}
