// SPDX-License-Identifier: Apache-2.0
// Finds the mistakes that would turn a conditional write into an unconditional one.

/**
 * The word itself, and the word without each of its letters.
 * @param {string} word
 */
const shortenings = word =>
  [word, ...[...word].map((_, n) => word.slice(0, n) + word.slice(n + 1))];

/**
 * Whether an unknown name was probably meant as a condition, such as `ifMacth` or `etag`.
 * @param {string} name
 * @param {boolean} mayHaveFloor
 */
export function resemblesCondition(name, mayHaveFloor) {
  const words = name.replace(/([a-z])([A-Z])/g, '$1 $2').toLowerCase().split(/[^a-z]+/);
  const letters = words.join('');
  if (words.includes('if') || /match|absent|exist|^etags?$/.test(letters)) return true;
  if (/^[bcpw]atch$/.test(letters)) return false;
  const typos =
    ['match', 'ifmatch', 'ifabsent', ...mayHaveFloor ? ['floor'] : []].flatMap(shortenings);
  return words.includes('etag') || shortenings(letters).some(one => typos.includes(one));
}

/**
 * Reports an ETag that is missing, as after `{ ifMatch: record.eTag }`. Up to 0.3.0, a program
 * could leave the released name undefined on purpose, so that one only causes a warning.
 * @param {string} name
 * @param {unknown} etag
 * @param {((message: string) => void) | null} warn null for a name that 0.3.0 did not have
 */
export function checkETag(name, etag, warn) {
  if (etag || (warn && etag === null)) return;
  const message = `'${name}' is ${JSON.stringify(etag)}, so the write would have no condition`;
  if (!warn) throw new TypeError(message);
  warn(message);
}
