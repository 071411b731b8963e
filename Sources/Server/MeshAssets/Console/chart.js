// SPDX-License-Identifier: Apache-2.0
// Small time-series charts of /v1/history.
import { now } from "./api.js";
import { h } from "./dom.js";
import { bytes, duration, number, time } from "./format.js";
import { known, muted } from "./widgets.js";

const [WIDTH, HEIGHT] = [300, 60];
/** Samples further apart than this, in milliseconds, are not joined. */
const GAP = 45_000;

/** @typedef {[ms: number, value: number | undefined]} Point */

/**
 * Splits the points where a value is unknown or samples are missing.
 * @param {Point[]} points
 */
function runs(points) {
  /** @type {[number, number][][]} */
  const all = [[]];
  points.forEach(([ms, value], index) => {
    if (value === undefined || ms - points[index - 1]?.[0] > GAP) all.push([]);
    if (value !== undefined) all[all.length - 1].push([ms, value]);
  });
  return all.filter((run) => run.length > 0);
}

/**
 * @param {string} title @param {Point[]} points @param {(value: number) => string} show
 * @param {number} least the least value at the top of the chart
 * @param {string} [note] shown instead of the peak
 */
function chart(title, points, show, least, note) {
  const end = Math.max(now(), points.at(-1)?.[0] ?? 0);
  const start = Math.max(end - 3_600_000, Math.min(points[0]?.[0] ?? end, end - 20_000));
  const peak = Math.max(0, ...points.map(([, value]) => value ?? 0));
  const x = (/** @type {number} */ ms) => (((ms - start) / (end - start)) * WIDTH).toFixed(1);
  const y = (/** @type {number} */ value) => (HEIGHT - 1 - (value / Math.max(peak, least)) * (HEIGHT - 4)).toFixed(1);
  const caption = note ?? `peak ${show(peak)}`;
  return h(
    "figure.chart",
    null,
    h("figcaption", null, h("span", null, title), h("strong", null, known(points.at(-1)?.[1], show)), muted(caption)),
    h(
      "svg",
      {
        viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
        preserveAspectRatio: "none",
        role: "img",
        "aria-label": `${title}, ${caption}`,
      },
      runs(points).map((run) => {
        const line = `M${run.map(([ms, value]) => `${x(ms)} ${y(value)}`).join("L")}h0`;
        return [h("path.area", { d: `${line}V${HEIGHT}H${x(run[0][0])}z` }), h("path.line", { d: line })];
      }),
    ),
    h("div.axis", null, h("span", null, time(start)), h("span", null, "now")),
  );
}

/** @param {Sample[]} samples */
export function charts(samples) {
  /** @type {Point[]} */
  const rates = samples.slice(1).map((sample, index) => {
    const before = samples[index];
    const seconds = (sample.time_ms - before.time_ms) / 1000;
    return [sample.time_ms, seconds > 0 ? (sample.written - before.written) / seconds : undefined];
  });
  const total = samples.at(-1)?.disk_total_bytes;
  return h(
    "div.charts",
    null,
    chart(
      "Replication lag",
      samples.map((one) => [one.time_ms, one.lag_seconds]),
      duration,
      15,
    ),
    chart("Writes to this server", rates, (rate) => `${number(rate)}/s`, 1),
    chart(
      "Free disk space",
      samples.map((one) => [one.time_ms, one.disk_free_bytes]),
      bytes,
      total ?? 1,
      total ? `of ${bytes(total)}` : "",
    ),
  );
}
