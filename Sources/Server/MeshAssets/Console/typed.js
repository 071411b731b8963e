// SPDX-License-Identifier: Apache-2.0
// Numbers and days as people type them.

/** Input that cannot be used. The message is a sentence for the person who typed it. */
export class InputError extends Error {}

/** Each captures the integer part and the fraction. The first has a decimal point, the second a decimal comma. */
const NOTATIONS = [
  /^(\d*|[1-9]\d{0,2}(?:[,\s'’]\d{3})+)(?:\.(\d+))?$/,
  /^(\d*|[1-9]\d{0,2}(?:[.\s'’]\d{3})+)(?:,(\d+))?$/,
];

/**
 * Returns the JSON text of a number, with every digit kept. A single point is a decimal point, as the console shows it.
 * @param {string} typed
 * @throws {InputError} if it is no number, or could be two, like `1,250`
 */
export function parseNumber(typed) {
  const text = typed.trim();
  if (!text) throw new InputError("Enter a number.");
  const [, sign, digits, exponent = ""] = text.match(/^([-−+]?)(.*?)(e[-+]?\d+)?$/is) ?? [];
  const [withPoint, withComma] = NOTATIONS.map((notation) => {
    const parts = digits && digits.match(notation);
    if (!parts) return undefined;
    const whole = BigInt(parts[1].replace(/\D/g, ""));
    return `${sign && sign !== "+" ? "-" : ""}${whole}${parts[2] ? `.${parts[2]}` : ""}${exponent}`;
  });
  if (withPoint && withComma && digits.includes(",")) {
    throw new InputError(`“${text}” could be two numbers. Write ${withPoint} or ${withComma}.`);
  }
  const number = withPoint ?? withComma;
  if (!number) throw new InputError(`“${text}” is not a number. Write it like 4.50 or 4,50.`);
  return number;
}

/**
 * The local midnight that lies `days` after the day of `date`. A day may have 23 or 25 hours.
 * @param {Date} date @param {number} days
 */
export const midnight = (date, days = 0) => new Date(date.getFullYear(), date.getMonth(), date.getDate() + days);

/**
 * The local day as YYYY-MM-DD.
 * @param {Date} date
 */
export const dayText = (date) =>
  [date.getFullYear(), date.getMonth() + 1, date.getDate()].map((part) => String(part).padStart(2, "0")).join("-");

/**
 * Returns the local midnight at which a day begins.
 * @param {string} typed YYYY-MM-DD
 * @throws {InputError}
 */
export function parseDay(typed) {
  const date = new Date(`${typed}T00:00`);
  if (date.getFullYear() > 0 && dayText(date) === typed) return date;
  throw new InputError(typed ? `“${typed}” is not a date. Write it like 2026-03-31.` : "Choose a date.");
}
