// SPDX-License-Identifier: Apache-2.0
// The list of recent events.
import { auditSentence } from "./audit.js";
import { h } from "./dom.js";
import { time } from "./format.js";
import { empty, icon, muted } from "./widgets.js";

/** @param {LogEvent} event @returns {[Tone, string, string?]} */
function describe({ code, level, message, fields }) {
  const release = `${fields["content.channel"]} ${fields["content.release"]}`;
  switch (code) {
    case "link_up":
      return ["ok", `Connected to ${fields["peer.name"]}`];
    case "link_ended":
      return ["warn", message.replace(/: .*/s, ""), message.replace(/^.*?: (the connection was closed$)?/s, "")];
    case "member_changed":
      return [
        message.endsWith(" alive") ? "ok" : "warn",
        message
          .replace(/ is alive$/, " is running")
          .replace(/ is suspect$/, " stopped responding")
          .replace(/ is away$/, " is unreachable"),
      ];
    case "release_active":
      return ["ok", `Now serving ${release}`];
    case "release_complete":
      return ["ok", `Downloaded a release of ${fields["content.channel"]}`];
    case "probe_failed":
      return ["bad", `${release} failed its check`, "the previous release is served again, if there is one"];
    case "operator_action":
      return ["busy", auditSentence(message, fields.by), `from ${fields.from}`];
    default: {
      const details = Object.entries(fields).map(([name, value]) => `${name} ${value}`);
      return [
        level === "warning" ? "warn" : ["error", "critical"].includes(level) ? "bad" : "ok",
        message,
        details.join(", "),
      ];
    }
  }
}

/** @param {LogEvent[]} events */
export function eventList(events) {
  if (events.length === 0) return empty("Nothing has happened since this server started.");
  return h(
    "ul.rows.events",
    null,
    events.map((event) => {
      const [tone, text, detail] = describe(event);
      return h("li", null, h("time", null, time(event.time_ms)), icon(tone), h("span", null, text, " ", muted(detail)));
    }),
  );
}
