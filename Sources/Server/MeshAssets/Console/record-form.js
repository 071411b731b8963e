// SPDX-License-Identifier: Apache-2.0
// What the forms of a record share: its key and site, its expiry, errors, and the confirmation.
/* global document, requestAnimationFrame, HTMLElement, HTMLTextAreaElement */
import { ApiError } from "./api.js";
import { h } from "./dom.js";
import { sentence, time } from "./format.js";
import { JsonError } from "./json.js";
import { isOutdated, send } from "./record-store.js";
import { me } from "./session.js";
import { siteInput, unknownSite } from "./sites.js";
import { InputError } from "./typed.js";
import { confirmChange, failure, field, icon, input } from "./widgets.js";

/** @typedef {import("./record-store.js").Address} Address */
/** @typedef {Awaited<ReturnType<typeof import("./sites.js").knownSites>>} Sites */

/**
 * The properties that tie a control to a member of `object`. The enclosing form redraws.
 * @template {object} T
 * @param {T} object @param {keyof T} member
 */
export function bind(object, member) {
  const store = (/** @type {{target: HTMLInputElement}} */ { target }) =>
    void Reflect.set(object, member, target.value);
  return { value: object[member], oninput: store, onchange: store };
}

/** @param {[string, string][]} options values and labels @param {VNode["props"]} props */
export const select = (options, props) =>
  h(
    "select",
    props,
    options.map(([value, label]) => h("option", { value }, label)),
  );

/** @param {...Child} text */
export const caution = (...text) => h("div.callout.warn", { role: "alert" }, icon("warn"), h("div", null, text));

/** @param {Namespace} policy */
export const needsSite = ({ audience }) => audience === "site" && me().role === "central";

/** @param {Address} address of a new record @param {Namespace} policy @param {Sites} sites */
export const addressInputs = (address, policy, sites) =>
  h(
    "div.inputs",
    null,
    needsSite(policy) && field("Site", siteInput("site", address.site, sites, bind(address, "site"))),
    field("Key", input("key", address.key, bind(address, "key"))),
  );

/** @param {Address} address of a new record @param {Namespace} policy @param {Sites} sites */
export function checkAddress({ key, site }, policy, sites) {
  const problem =
    needsSite(policy) && (site ? unknownSite(site, sites) : "Choose the site that this record belongs to.");
  if (problem) throw new InputError(problem);
  if (!key) throw new InputError("Enter a key. It is the name by which apps find this record.");
  if (key !== key.trim()) throw new InputError("The key starts or ends with a space. Remove it.");
}

/** @param {Address} address @param {Namespace} policy */
export function audienceOf({ site }, { audience }) {
  if (audience === "all") return "for all sites";
  if (audience?.startsWith("group:")) return `for the group ${audience.slice("group:".length)}`;
  return audience ? `at ${site ?? me().site}` : `at ${site ?? me().site} and any site that shares it`;
}

/** @type {{[choice: string]: string}} */
const EXPIRIES = {
  never: "Never",
  "10m": "In 10 minutes",
  "1h": "In 1 hour",
  "1d": "In 1 day",
  "7d": "In 7 days",
  "30d": "In 30 days",
};

/** The choice of when a record expires. A plain put would make it permanent. */
export class Expiry {
  choice = "keep";

  /** @param {string | undefined} expires the stored deadline */
  label(expires, choice = this.choice) {
    return EXPIRIES[choice] ?? (expires ? `${time(Date.parse(expires))}, as before` : EXPIRIES.never);
  }

  /** @param {string | undefined} expires */
  lifetime(expires) {
    if (this.choice === "keep") return { expires };
    return this.choice === "never" ? {} : { ttl: this.choice };
  }

  /** @param {string | undefined} expires */
  input(expires) {
    const choices = ["keep", ...Object.keys(EXPIRIES)].filter(
      (one) => expires || one !== "never" || one === this.choice,
    );
    return field(
      "Expires",
      select(
        choices.map((one) => [one, this.label(expires, one)]),
        { name: "expiry", ...bind(this, "choice") },
      ),
    );
  }
}

/** @param {unknown} error */
const displayable = (error) =>
  error instanceof InputError ? new ApiError(400, "bad_input", error.message) : ApiError.from(error);

/** Runs a form's actions one at a time, and shows why the latest one failed. */
export class Attempt {
  isBusy = false;
  /** @type {ApiError | undefined} */
  error;
  #update;

  /** @param {() => void} update */
  constructor(update) {
    this.#update = update;
  }

  /** @param {() => unknown} action */
  async run(action) {
    if (this.isBusy) return;
    [this.isBusy, this.error] = [true, undefined];
    this.#update();
    try {
      await action();
    } catch (error) {
      this.error = displayable(error);
      this.#update();
      if (error instanceof JsonError) focusSoon("textarea[name=value]", error.offset);
      else focusSoon("[aria-invalid], .attempt");
    }
    this.isBusy = false;
    this.#update();
  }

  draw() {
    return this.error && h("div.attempt", { tabindex: -1 }, failure(this.error));
  }
}

/**
 * Moves the focus after the redraw that is already scheduled.
 * @param {string} selector @param {number} [caret]
 */
export function focusSoon(selector, caret) {
  requestAnimationFrame(() => {
    const element = document.querySelector(selector);
    if (element instanceof HTMLTextAreaElement && caret !== undefined) element.setSelectionRange(caret, caret);
    if (element instanceof HTMLElement) element.focus();
  });
}

/**
 * Asks for confirmation, naming the sites that the write affects, and sends it.
 * @param {Address} address @param {Namespace} policy
 * @param {object} step
 * @param {string} step.title the question, without the site
 * @param {string} step.action
 * @param {Child} [step.body]
 * @param {string} [step.warning] from `validate`
 * @param {import("./record-store.js").Write} step.write
 * @param {() => unknown} step.done
 * @param {() => unknown} step.outdated runs instead of `done` if the record has changed meanwhile
 */
export function confirmWrite(address, policy, { title, action, body, warning, write, done, outdated }) {
  const { token } = me();
  const question = {
    title: `${title} ${audienceOf(address, policy)}?`,
    body: [
      warning && caution(sentence(warning)),
      body,
      h(
        "p.note",
        null,
        `This change to ${address.namespace} is logged${token ? ` under the name “${token.name}”` : ""}.`,
      ),
    ],
    action,
    isDestructive: action === "Delete",
  };
  confirmChange(question, async () => {
    try {
      const isAcknowledged = await send(address, write);
      await done();
      const verb = write.op === "delete" ? "Deleted" : "Saved";
      return isAcknowledged ? `${verb}.` : `${verb} on this server. Other servers have not confirmed it yet.`;
    } catch (error) {
      if (!isOutdated(error)) throw displayable(error);
      await outdated();
      return "";
    }
  });
}
