// SPDX-License-Identifier: Apache-2.0
// Editing a value: validation, confirmation, and the merge with a change that someone else saved first.
import { h, submit } from "./dom.js";
import { Draft } from "./draft.js";
import { draftInputs, newField } from "./field-inputs.js";
import { time } from "./format.js";
import { changedSince, combine, compare, isFile, isSame, live, mergePatch } from "./merge.js";
import { link } from "./page.js";
import { Attempt, Expiry, addressInputs, caution, checkAddress, confirmWrite, focusSoon } from "./record-form.js";
import { isOutdated, readVersions, validate } from "./record-store.js";
import { choicesOf, chooser, showChanges } from "./versions.js";
import { button, card, muted } from "./widgets.js";

/** @typedef {import("./record.js").OpenRecord} OpenRecord */
/** @typedef {import("./merge.js").Value} Value */

/** Everything that the user has entered. It outlives its view if the session ends. */
export class Edit {
  expiry = new Expiry();
  /**
   * Set while the user merges the edit with a newer version.
   * @type {{mine: Value, theirs: Version | undefined} | undefined}
   */
  clash;

  /** @param {Pick<OpenRecord, "address" | "versions" | "schema">} record */
  constructor({ address, versions, schema }) {
    this.address = { ...address };
    /** The version that saving replaces. */
    this.base = versions.at(0);
    this.draft = new Draft(live(this.base) ?? { content_type: "application/json", text: "{}" });
    if (!this.base) this.draft.fields = (schema?.required ?? []).map((name) => newField(name, schema));
    /** The fingerprint at which there is nothing to lose. */
    this.saved = this.fingerprint;
  }

  get fingerprint() {
    return JSON.stringify([this.address.key, this.expiry.choice, this.draft.fingerprint]);
  }

  get isUnsaved() {
    return this.fingerprint !== this.saved;
  }

  /** @param {Value} value @returns {import("./record-store.js").Write} */
  put(value) {
    return { op: "put", value, etag: this.base?.etag, ...this.expiry.lifetime(this.base?.expires) };
  }

  /**
   * In a `fields` namespace, a patch leaves the deadline and the other fields untouched.
   * @param {Value} value
   * @returns {import("./record-store.js").Write | undefined}
   */
  patch(value) {
    const text = this.expiry.choice === "keep" && mergePatch(live(this.base), value);
    if (!text) return undefined;
    return { op: "patch", value: { content_type: "application/merge-patch+json", text }, etag: this.base?.etag };
  }
}

/** @param {OpenRecord} record @param {Edit} edit @returns {() => Child} */
export function editor(record, edit) {
  const { policy, isNew, page } = record;
  const attempt = new Attempt(page.update);
  /** @type {import("./record-store.js").Address | undefined} */
  let taken;

  async function review() {
    const [address, { base, fingerprint }] = [{ ...edit.address }, edit];
    taken = undefined;
    if (isNew) checkAddress(address, policy, record.sites);
    const value = edit.draft.value();
    function done() {
      edit.saved = fingerprint;
      return record.show(address);
    }
    async function outdated() {
      if (isNew) taken = address;
      else edit.clash = { mine: value, theirs: (await readVersions(address)).at(0) };
      page.update();
      focusSoon(isNew ? "[name=key]" : "form.merge");
    }
    let warning;
    try {
      warning = await validate(address, edit.put(value));
    } catch (error) {
      if (isOutdated(error)) return outdated();
      throw error;
    }
    if (page.hasEnded) return;
    const patch = policy.merge === "fields" ? edit.patch(value) : undefined;
    confirmWrite(address, policy, {
      title: `${live(base) ? "Save" : "Create"} “${address.key}”`,
      action: "Save",
      body: [
        showChanges(live(base), value),
        (base?.expires || edit.expiry.choice !== "keep") &&
          h("p", null, `Expires: ${edit.expiry.label(base?.expires)}.`),
        policy.merge === "log" && caution("A log entry cannot be changed or deleted afterwards."),
        !!base?.siblings && !patch && caution("This record also has a conflict. Saving discards its other versions."),
      ],
      warning,
      write: patch ?? edit.put(value),
      done,
      outdated,
    });
  }

  /** @param {NonNullable<Edit["clash"]>} clash */
  function mergeCard({ mine, theirs }) {
    const rows = compare([live(theirs), mine]);
    const sources = [`Saved meanwhile${theirs?.written_ms ? `, ${time(theirs.written_ms)}` : ""}`, "Your edit"];
    /** @param {{[name: string]: string}} form */
    function merge(form) {
      const value = combine(live(theirs), rows, choicesOf(rows, form));
      if (!value || isFile(value) || (isSame(value, live(theirs)) && edit.expiry.choice === "keep")) {
        edit.saved = edit.fingerprint;
        return record.show(edit.address);
      }
      // A record that expired during the edit must not come back as a permanent one by default.
      if (!live(theirs) && edit.base?.expires && edit.expiry.choice === "keep") edit.expiry.choice = "1h";
      Object.assign(edit, { base: theirs, draft: new Draft(value), clash: undefined, saved: "" });
      return review();
    }
    let news = "Someone else changed this record while you edited it. Check which values to keep.";
    if (!live(theirs)) news = "This record was deleted or has expired while you edited it.";
    else if (isSame(theirs, mine)) news = "The record already has the values that you entered.";
    return card(
      "Merge your edit",
      h(
        "form.body.stack.merge",
        { key: edit.clash, tabindex: -1, onsubmit: submit((form) => attempt.run(() => merge(form))) },
        caution(news),
        chooser(rows, (_, index) => sources[index], changedSince(live(edit.base))),
        attempt.draw(),
        h("div.actions", null, h("button.primary", null, "Continue")),
      ),
    );
  }

  /** @param {string} label @param {boolean} isActive @param {() => void} show */
  const mode = (label, isActive, show) =>
    h("button.chip", { "aria-pressed": String(isActive), onclick: () => isActive || attempt.run(show) }, label);

  function editCard() {
    const { draft, base } = edit;
    const mayExpire = policy.merge !== "log" && policy.writers !== "central";
    return card(
      isNew ? "Value" : "Current value",
      h(
        "form.body.stack",
        { key: draft, oninput: page.update, onchange: page.update, onsubmit: submit(() => attempt.run(review)) },
        isNew && addressInputs(edit.address, policy, record.sites),
        taken &&
          caution(
            h("strong", null, "This key exists. "),
            "Choose another key, or ",
            h(
              "a",
              { href: link(["record", taken.namespace], { key: taken.key, site: taken.site }) },
              `open “${taken.key}”`,
            ),
            ".",
          ),
        draftInputs(draft, record.schema, !!attempt.error, page.update),
        mayExpire && h("div.inputs", null, edit.expiry.input(base?.expires)),
        attempt.draw(),
        h(
          "div.actions.save",
          null,
          h("button.primary", null, attempt.isBusy ? "Checking…" : "Save"),
          edit.isUnsaved && muted("Not saved yet"),
          live(record.versions[0]) && button("Delete", () => record.remove(record.versions[0]), "plain.caution"),
        ),
      ),
      mode("Fields", !!draft.fields, () => draft.showFields()),
      mode("Raw", !draft.fields, () => draft.showRaw()),
    );
  }

  return () => (edit.clash ? mergeCard(edit.clash) : editCard());
}
