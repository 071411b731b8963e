// SPDX-License-Identifier: Apache-2.0
// Passes all that a response says on to the caller, including members that this release lacks.

/** @type {Record<string, (text: string) => unknown>} */
const headerDecoders = {
  numbers: JSON.parse,
  replayed: text => text === 'true',
  writes: text => Object.fromEntries(
    [...text.matchAll(/(\w+)=(\d+)/g)].map(([, name, count]) => [name, Number(count)])),
};

/**
 * Adds each header `Mesh-X` to a body's members as `x`. `Mesh-Warning` joins their `warnings`.
 * @param {Reply} reply
 * @param {any} members
 * @returns {any}
 */
export function resultOf({ headers }, members) {
  const result = { ...members };
  for (const [header, text] of headers) {
    const [, name] = /^mesh-(\w+)$/.exec(header) ?? [];
    if (name === 'warning') {
      result.warnings = [...result.warnings ?? [], { code: 'response', message: text }];
    } else if (name) {
      result[name] ??= (headerDecoders[name] ?? String)(text);
    }
  }
  return result;
}

/**
 * The metadata of a response whose body is a value or a file.
 * @param {Reply} reply
 * @returns {Api.Metadata}
 */
export const metadataOf = reply => resultOf(reply, {
  // A proxy that compresses the body marks its tag as weak, and a weak tag meets no condition.
  etag: reply.headers.get('ETag')?.replace(/^W\//, '') ?? '',
  content_type: reply.headers.get('Content-Type') ?? '',
  siblings: Number(reply.headers.get('Mesh-Siblings')),
});
