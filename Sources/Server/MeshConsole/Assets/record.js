// SPDX-License-Identifier: Apache-2.0
// One record: its value, an editor, and its siblings.
/* global TextEncoder */
import { ApiError, get, request } from "./api.js";
import { conflictCard } from "./conflicts.js";
import { namespaces } from "./data.js";
import { h, submit } from "./dom.js";
import { bytes, time } from "./format.js";
import { go, link } from "./page.js";
import { mayRead, mayWrite, me } from "./session.js";
import { bodyOf, display, fromBase64, indent, isJson, isPlainText, randomId, toBase64 } from "./values.js";
import { button, card, confirmChange, empty, field, heading, input, loaded, muted } from "./widgets.js";

/**
 * Server names by identity, where the caller may know them.
 * @param {string | undefined} site
 * @returns {Promise<Map<string, string>>}
 */
async function authors(site) {
  /** @type {{peers: Peer[]}} */
  const { peers } = mayRead("_mesh") ? await get(["peers"], { site, max_age: 60 }) : { peers: [] };
  return new Map(peers.map((peer) => [peer.id, `${peer.site}/${peer.node}`]));
}

/** @param {string} text */
function decodeBase64(text) {
  try {
    return fromBase64(text);
  } catch {
    throw new ApiError(400, "bad_value", "the value is not valid Base64");
  }
}

/** @type {View} */
export function recordView(page) {
  const name = page.path[1];
  const { key, site } = page.query;
  const record = page.poll(0, async () => {
    const policy = (await namespaces()).find((one) => one.name === name);
    /** @type {Version[]} */
    const versions = key === undefined ? [] : (await get(["records", name, key], { site, siblings: "all" })).records;
    return { policy, versions, names: versions.length > 1 ? await authors(site) : new Map() };
  });
  const list = () => go(["data", name], { site });

  /**
   * Confirms and sends one write. Its idempotency key makes a second attempt from the same dialog safe.
   * @param {Parameters<typeof confirmChange>[0]} question @param {string} method @param {string[]} path
   * @param {() => import("./api.js").Options} options
   */
  function write(question, method, path, options) {
    const id = randomId();
    confirmChange(question, async () => {
      const { body, headers } = options();
      await request(method, ["records", name, ...path], {
        query: { site },
        body,
        headers: { ...headers, "Idempotency-Key": id },
      });
      if (method === "DELETE") list();
      else if (key === undefined) go(["record", name], { key: path[0], site });
      else record.refresh();
      return method === "DELETE" ? "Deleted." : "Saved.";
    });
  }
  const logged = `The change replicates to other servers, and is logged${me().token ? ` under the name “${me().token?.name}”` : ""}.`;
  const keyField = () => key === undefined && field("Key", input("key", "", { required: true }));

  /** @param {Version | undefined} current */
  function editor(current) {
    const isBinary = !!current && !current.deleted && !isPlainText(current);
    /** @type {{[name: string]: string}} */
    const condition = current ? { "If-Match": `"${current.etag}"` } : { "If-None-Match": "*" };
    const onsubmit = submit((fields) =>
      write(
        { title: `Save “${key ?? fields.key}”?`, body: logged, action: "Save" },
        "PUT",
        [key ?? fields.key],
        () => ({
          body: isBinary ? decodeBase64(fields.value) : new TextEncoder().encode(fields.value),
          headers: { ...condition, "Content-Type": fields.type },
        }),
      ),
    );
    const remove = () =>
      write(
        { title: `Delete “${key}”?`, body: logged, action: "Delete", isDestructive: true },
        "DELETE",
        [key ?? ""],
        () => ({ headers: condition }),
      );
    const format = (/** @type {{target: HTMLButtonElement}} */ { target }) => {
      const area = target.form?.querySelector("textarea");
      if (area) area.value = indent(area.value);
    };
    return h(
      "form.body.stack",
      { onsubmit, key: current?.etag },
      keyField(),
      field(
        isBinary ? "Value, as Base64 because it is not plain text" : "Value",
        h("textarea", {
          name: "value",
          rows: 8,
          spellcheck: "false",
          value: isBinary ? toBase64(bodyOf(current)) : current?.text,
        }),
      ),
      field(
        "Content type",
        input("type", current?.content_type || (isBinary ? "application/octet-stream" : "application/json"), {
          required: true,
        }),
      ),
      h(
        "div.actions",
        null,
        h("button.primary", null, "Save"),
        !isBinary && isJson(current?.content_type) && h("button.plain", { type: "button", onclick: format }, "Indent"),
        current && button("Delete", remove, "plain.caution"),
      ),
    );
  }

  /** @param {Version | undefined} current */
  function counter(current) {
    const onsubmit = submit((fields) =>
      write(
        { title: `Add ${fields.by} to “${key ?? fields.key}”?`, body: logged, action: "Add" },
        "POST",
        [key ?? fields.key, "increment"],
        () => ({
          body: `{"by":${BigInt(fields.by)}}`,
          headers: { "Content-Type": "application/json" },
        }),
      ),
    );
    return [
      current && h("pre.value", null, display(current)),
      h(
        "form.filters",
        { onsubmit },
        keyField(),
        field("Amount (negative to subtract)", input("by", "", { required: true, pattern: "-?[0-9]+" })),
        h("button.primary", null, "Add"),
      ),
    ];
  }

  /** @param {NonNullable<typeof record.data>} data */
  function details({ policy, versions, names }) {
    const current = versions.at(0);
    const canWrite = mayWrite(name, key) && (policy?.merge !== "log" || !current);
    /** @type {import("./conflicts.js").Resolve} */
    const resolve = (label, method, options) =>
      write(
        { title: `Keep ${label}?`, body: `The other versions are discarded. ${logged}`, action: "Keep" },
        method,
        [key ?? ""],
        () => options,
      );
    let body;
    if (canWrite) body = policy?.merge === "counter" ? counter(current) : editor(current);
    else body = current ? h("pre.value", { tabindex: 0 }, display(current)) : empty("This token cannot write here.");
    return [
      versions.length > 1 && conflictCard(versions, policy?.merge, names, canWrite ? resolve : undefined),
      card(
        current ? "Current value" : "Value",
        body,
        current &&
          muted([
            bytes(bodyOf(current).length),
            current.written_ms ? `, written ${time(current.written_ms)}` : "",
            canWrite ? "" : ", read-only",
          ]),
      ),
    ];
  }

  return () => [
    heading(
      key === undefined ? "New record" : h("span.key", null, key),
      [
        ["Data", link(["data"])],
        [site ? `${name} at ${site}` : name, link(["data", name], { site })],
      ],
      key !== undefined && button("Reload", record.refresh),
    ),
    loaded(record, details),
  ];
}
