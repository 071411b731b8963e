// SPDX-License-Identifier: Apache-2.0
// An edit in progress: what the user has typed, and the value that it stands for.
/* global TextDecoder */
import { compact, scan, withMembers } from "./json.js";
import { fieldsOf } from "./merge.js";
import { InputError, parseNumber } from "./typed.js";
import { bodyOf, fromBase64, indent, isJson, isPlainText, toBase64 } from "./values.js";

/** @typedef {import("./merge.js").Value} Value */
/** @typedef {"text" | "number" | "boolean" | "null" | "json"} Kind */

/** @param {string} json @returns {{kind: Kind, typed: string}} */
function inputFor(json) {
  if (json === "null") return { kind: "null", typed: "" };
  if (json === "true" || json === "false") return { kind: "boolean", typed: json };
  if (/^[-\d]/.test(json)) return { kind: "number", typed: json };
  if (json.startsWith('"') && isPlainText({ text: JSON.parse(json) })) {
    return { kind: "text", typed: JSON.parse(json) };
  }
  return { kind: "json", typed: indent(json) };
}

export class Field {
  isRemoved = false;

  /** @param {string} name @param {string} [original] its JSON; none for a new field */
  constructor(name, original) {
    const { kind, typed } = inputFor(original ?? '""');
    this.name = name;
    this.isNamedByUser = !name && original === undefined;
    this.original = original;
    this.kind = kind;
    this.typed = typed;
  }

  get isChanged() {
    if (this.original === undefined || this.isRemoved) return true;
    const { kind, typed } = inputFor(this.original);
    return kind !== this.kind || typed !== this.typed;
  }

  /** Throws an InputError if what was typed is not of the field's kind. */
  json() {
    if (this.original !== undefined && !this.isChanged) return this.original;
    switch (this.kind) {
      case "text":
        return JSON.stringify(this.typed);
      case "number":
        return parseNumber(this.typed);
      case "null":
        return "null";
      case "boolean":
        if (!["true", "false"].includes(this.typed)) throw new InputError("Choose Yes or No.");
        return this.typed;
      case "json":
        scan(this.typed);
        return compact(this.typed);
    }
  }
}

export class Draft {
  type = "";
  /** The raw editor's text. While `fields` is set, it is the object that they were read from. */
  text = "";
  isBase64 = false;
  /** @type {Field[] | undefined} */
  fields;

  /** @param {Value} value */
  constructor(value) {
    this.type = value.content_type || "application/octet-stream";
    this.#load(value, fieldsOf(value));
  }

  /** @param {Value} value @param {import("./json.js").Members} [fields] */
  #load(value, fields) {
    this.fields = fields && [...fields].map(([name, json]) => new Field(name, json));
    this.isBase64 = !fields && !isPlainText(value);
    this.text = this.isBase64 ? toBase64(bodyOf(value)) : (value.text ?? "");
  }

  showRaw() {
    this.#load(this.value());
  }

  showFields() {
    const value = this.value();
    const fields = fieldsOf(value);
    if (!fields) throw new InputError('Only a JSON object, such as {"price": 4.50}, has fields.');
    this.#load(value, fields);
  }

  /** @param {Field} field */
  nameProblem(field) {
    if (field.original !== undefined) return undefined;
    if (!field.name.trim()) return "Give this field a name.";
    if (field.name !== field.name.trim()) return "The name starts or ends with a space. Remove it.";
    const isTaken = this.fields?.some((other) => other !== field && !other.isRemoved && other.name === field.name);
    return isTaken ? "Another field has this name." : undefined;
  }

  /**
   * Why a field cannot be saved, if it cannot.
   * @param {Field} field
   */
  problem(field) {
    if (field.isRemoved) return undefined;
    const misnamed = this.nameProblem(field);
    if (misnamed) return misnamed;
    try {
      field.json();
    } catch (error) {
      if (error instanceof InputError) return error.message;
      throw error;
    }
  }

  /**
   * Throws an InputError if what was typed is not valid.
   * @returns {Value}
   */
  value() {
    const content_type = this.type.trim();
    if (!/^[\x20-\x7e]+$/.test(content_type)) throw new InputError("Enter a content type, such as text/plain.");
    if (this.fields) {
      if (this.fields.some((field) => this.problem(field))) throw new InputError("Correct the marked fields.");
      const kept = this.fields.filter((field) => !field.isRemoved);
      return { content_type, text: withMembers(this.text, new Map(kept.map((field) => [field.name, field.json()]))) };
    }
    const value = this.isBase64 ? decode(this.text) : { text: this.text };
    if (isJson(content_type) && value.text !== undefined) scan(value.text);
    return { content_type, ...value };
  }

  /** A string that changes with every edit, but not with a switch between the two editors. */
  get fingerprint() {
    try {
      return JSON.stringify(this.value());
    } catch (error) {
      if (error instanceof InputError) return JSON.stringify(this);
      throw error;
    }
  }
}

/** @param {string} base64 @returns {Value} */
function decode(base64) {
  let data;
  try {
    data = fromBase64(base64);
  } catch {
    throw new InputError("The value is not valid Base64.");
  }
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(data);
  return text.includes("\ufffd") ? { base64: toBase64(data) } : { text };
}
