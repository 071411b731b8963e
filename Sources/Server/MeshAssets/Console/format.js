// SPDX-License-Identifier: Apache-2.0
// Numbers, sizes and times as people read them.
import { now } from "./api.js";

const numbers = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const clock = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const calendar = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/** @param {number} value */
export const number = (value) => numbers.format(value);

/** @param {number} value @param {string} noun */
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number} size */
export function bytes(size) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, size)) / 10));
  return `${number(size / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} days`;
}

/**
 * The time of day, with the date unless that is today.
 * @param {number} ms
 */
export function time(ms) {
  const [date, today] = [new Date(ms), new Date(now())];
  if (Number.isNaN(date.getTime())) return "an unknown time";
  if (date.toDateString() === today.toDateString()) return clock.format(date);
  const year = date.getFullYear() === today.getFullYear() ? "" : ` ${date.getFullYear()}`;
  return `${calendar.format(date)}${year}, ${clock.format(date)}`;
}

/**
 * The time that lies `seconds` back.
 * @param {number} seconds
 */
export const since = (seconds) => time(now() - seconds * 1000);

/**
 * Makes a sentence of a server's message, without capitalising a name.
 * @param {string} text
 */
export const sentence = (text) =>
  text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/[^.!?]$/, "$&.");
