// SPDX-License-Identifier: Apache-2.0
// Puts the requests of the audit log into words.

/**
 * Each request without `/v1/`, and its description. `$1` and `$2` are the decoded parts of the path.
 * @type {[RegExp, string][]}
 */
const ACTIONS = [
  [/^PUT records\/([^/]+)\/(.+)$/, "saved “$2” in $1"],
  [/^PATCH records\/([^/]+)\/(.+)$/, "changed fields of “$2” in $1"],
  [/^DELETE records\/([^/]+)\/(.+)$/, "deleted “$2” from $1"],
  [/^POST records\/([^/]+)\/(.+)\/increment$/, "changed the counter “$2” in $1"],
  [/^PUT files\/([^/]+)\/(.+)$/, "uploaded the file “$2” to $1"],
  [/^DELETE files\/([^/]+)\/(.+)$/, "deleted the file “$2” from $1"],
  [/^POST batch$/, "saved a batch of changes"],
  [/^POST content\/rollback\/(.+)$/, "rolled back $1"],
  [/^POST content\/verify\/(.+)$/, "verified the files of $1"],
  [/^POST content\/prune\/(.+)$/, "ran a clean-up of the old releases of $1"],
  [/^POST content\/begin$/, "began to upload a release"],
  [/^POST content\/chunks\//, "uploaded part of a release"],
  [/^POST content\/commit$/, "published a release"],
  [/^POST pairings$/, "created a pairing link"],
  [/^POST pair$/, "signed in with a pairing link"],
  [/^DELETE pairings\/(.+)$/, "ended the access of $1"],
  [/^POST sync$/, "started a sync with the other servers"],
  [/^POST ask\/(.+)$/, "asked $1 for a diagnosis"],
  [/^POST rights-resumption$/, "let this server sell before it had caught up"],
  [/^POST rights-releases\/(.+)$/, "released the stock that $1 held"],
  [/^PUT namespaces\/(.+)$/, "set the policy of $1"],
  [/^POST enrolments$/, "approved a server"],
  [/^POST revocations$/, "revoked a server"],
  [/^POST fleet-changes$/, "changed the fleet's settings"],
  [/^PUT root$/, "updated the mesh's keys"],
];

/** @param {string} part */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // A key need not be UTF-8.
  }
}

/** @param {string} request such as `PUT /v1/records/menu/soup?site=york` @param {string} by such as `token/ops` */
export function auditSentence(request, by) {
  const who = by === "local" ? "Someone on the server itself" : by.replace(/^token\//, "");
  const [target, site] = request.replace(" /v1/", " ").split("?site=");
  for (const [pattern, words] of ACTIONS) {
    const parts = target.match(pattern);
    if (!parts) continue;
    const action = words.replace(/\$(\d)/g, (_, index) => decode(parts[index]));
    return `${who} ${action}${site ? ` at ${site}` : ""}`;
  }
  return `${who} sent the request ${request}`;
}
