// SPDX-License-Identifier: Apache-2.0
// The controls of a draft: one typed input for each field, or the raw text.
import { h } from "./dom.js";
import { Field } from "./draft.js";
import { bind, focusSoon, select } from "./record-form.js";
import { indent, isJson } from "./values.js";
import { button, field as labelled, input, muted } from "./widgets.js";

/** @typedef {import("./draft.js").Draft} Draft */
/**
 * The parts of a JSON Schema that guide the inputs. Only the server enforces a schema.
 * @typedef {object} Schema
 * @property {string | string[]} [type]
 * @property {unknown[]} [enum]
 * @property {string} [description]
 * @property {string[]} [required]
 * @property {{[name: string]: Schema | undefined}} [properties]
 */

const KINDS = Object.entries({ text: "Text", number: "Number", boolean: "Yes or no", json: "JSON", null: "No value" });
/** @type {{[type: string]: import("./draft.js").Kind}} */
const SCHEMA_KINDS = { integer: "number", number: "number", boolean: "boolean", object: "json", array: "json" };

/** @param {string} name @param {Schema | undefined} schema */
export function newField(name, schema) {
  const field = new Field(name);
  field.kind = SCHEMA_KINDS[[schema?.properties?.[name]?.type ?? []].flat()[0]] ?? "text";
  return field;
}

/**
 * Enter would otherwise leave an unnoticed line break in a name. Shift+Enter inserts one.
 * @param {KeyboardEvent & {target: HTMLTextAreaElement}} event
 */
function submitOnEnter(event) {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing || event.target.value.includes("\n")) return;
  event.preventDefault();
  event.target.form?.requestSubmit();
}

/** @param {Field} field @param {Schema | undefined} schema of the field @param {VNode["props"]} props */
function control({ kind, typed }, schema, props) {
  if (kind === "null") return muted("No value");
  if (kind === "boolean") return select(Object.entries({ true: "Yes", false: "No" }), props);
  // A phone's decimal keypad may have no minus sign.
  if (kind === "number") return input(props.name, typed, { ...props, inputmode: !typed.startsWith("-") && "decimal" });
  if (kind === "text" && schema?.enum) {
    const options = new Set([...schema.enum.filter((one) => typeof one === "string").map(String), typed]);
    return select(
      [...options].map((one) => [one, one]),
      props,
    );
  }
  // An input element would drop line breaks.
  const rows = Math.min(12, typed.split("\n").length);
  return h(kind === "text" ? "textarea.prose" : "textarea", {
    ...props,
    rows,
    onkeydown: kind === "text" ? submitOnEnter : undefined,
    spellcheck: "false",
    autocapitalize: "off",
  });
}

/**
 * @param {Draft} draft @param {Schema | undefined} schema
 * @param {boolean} showsProblems false until an attempt to save, so that a half-typed number is not an error
 * @param {() => void} update
 */
export function draftInputs(draft, schema, showsProblems, update) {
  if (!draft.fields) return rawInputs(draft, update);
  const fields = draft.fields;

  /** @param {Field} field @param {number} index */
  function row(field, index) {
    const { name, kind, isRemoved } = field;
    const [id, isNew, title] = [`field-${index}`, field.original === undefined, name || "the new field"];
    const rules = schema?.properties?.[name];
    const problem = showsProblems && draft.problem(field);
    const help = problem || rules?.description;
    const isMisnamed = !!problem && !!draft.nameProblem(field);
    const marks = { "aria-invalid": !!problem && "true", "aria-describedby": !!help && `${id}-help` };
    const action = isRemoved ? "Restore" : "Remove";
    function toggle() {
      if (isNew) fields.splice(index, 1);
      else field.isRemoved = !isRemoved;
      update();
    }
    return h(
      `div.member${field.isChanged ? ".changed" : ""}`,
      { key: field },
      field.isNamedByUser
        ? input(`name-${index}`, name, {
            ...bind(field, "name"),
            ...(isMisnamed && marks),
            "aria-label": "Field name",
            placeholder: "Field name",
          })
        : h("label", { for: id }, name),
      h(
        "div.control",
        null,
        isRemoved
          ? muted("Will be removed")
          : control(field, rules, {
              ...bind(field, "typed"),
              id,
              key: kind,
              name: `field:${name}`,
              "aria-label": field.isNamedByUser && `Value of ${title}`,
              ...(!isMisnamed && marks),
            }),
        help && h(problem ? "p.note.caution" : "p.note", { id: `${id}-help` }, help),
      ),
      select(KINDS, {
        ...bind(field, "kind"),
        name: `kind:${name}`,
        "aria-label": `Type of ${title}`,
        disabled: isRemoved,
      }),
      h("button", { type: "button", onclick: toggle, "aria-label": `${action} ${title}` }, action),
    );
  }

  /** @param {string} name */
  function add(name) {
    const index = fields.push(newField(name, schema)) - 1;
    update();
    focusSoon(name ? `#field-${index}` : `[name=name-${index}]`);
  }
  const missing = Object.keys(schema?.properties ?? {}).filter((name) => !fields.some((one) => one.name === name));
  return [
    h("div", null, fields.length > 0 ? fields.map(row) : muted("This record has no fields yet.")),
    h(
      "div.actions",
      null,
      button("Add field", () => add(""), "chip"),
      missing.map((name) => button(`Add ${name}`, () => add(name), "chip")),
    ),
  ];
}

/** @param {Draft} draft @param {() => void} update */
function rawInputs(draft, update) {
  function format() {
    draft.text = indent(draft.text);
    update();
  }
  return [
    labelled(
      draft.isBase64 ? "Value, as Base64 because it is not plain text" : "Value",
      h("textarea", { name: "value", rows: 10, spellcheck: "false", autocapitalize: "off", ...bind(draft, "text") }),
    ),
    h(
      "div.inputs",
      null,
      labelled("Content type", input("type", draft.type, bind(draft, "type"))),
      !draft.isBase64 && isJson(draft.type) && button("Indent", format),
    ),
  ];
}
