// SPDX-License-Identifier: Apache-2.0
// Health issues in plain words. The server's own message and advice follow them, for the technician.
import { h } from "./dom.js";
import { sentence } from "./format.js";
import { WORDS } from "./issue-words.js";
import { card, icon } from "./widgets.js";

const SUPPORT = "Pass this message on to your support team.";

/** @param {Issue} issue */
export function explain(issue) {
  const [tone, title, next = SUPPORT] = WORDS[issue.code] ?? ["warn", "% needs attention", SUPPORT];
  return { tone, title: title.replace("%", () => issue.subject.replace(/^.*\//, "")), next };
}

/**
 * The worst first, without duplicates and without the consequences of an outage.
 * @param {Issue[]} issues
 */
export function ranked(issues) {
  const isOffline = issues.some(({ code }) => code === "centre_unreachable");
  const unique = new Map(issues.map((issue) => [`${issue.code} ${issue.subject}`, issue]));
  const rank = (/** @type {Issue} */ issue) => (explain(issue).tone === "bad" ? 0 : 1);
  return [...unique.values()]
    .filter(({ code }) => !(isOffline && ["unsent", "seed_silent"].includes(code)))
    .sort((a, b) => rank(a) - rank(b));
}

/** @param {{tone: Tone, title: string, cause: Child, next: Child, technical?: Child}} problem */
export const problem = ({ tone, title, cause, next, technical }) =>
  h(
    "li.problem",
    null,
    icon(tone),
    h(
      "div",
      null,
      h("h3", null, title),
      h(
        "dl",
        null,
        h("dt", null, "Cause"),
        h("dd", null, cause),
        next && [h("dt", null, "Next step"), h("dd", null, next)],
        technical && [h("dt", null, "For support"), h("dd.muted", null, technical)],
      ),
    ),
  );

/**
 * Leaves out a next step that the reader has just seen.
 * @param {Issue[]} issues @param {string} [headline] the text above the first issue
 */
export const issueProblems = (issues, headline = "") =>
  issues.map((issue, index) => {
    const { tone, title, next } = explain(issue);
    const isRepeat = (index > 0 ? explain(issues[index - 1]).next : headline).includes(next);
    const technical = issue.advice && sentence(issue.advice);
    return problem({ tone, title, cause: sentence(issue.message), next: !isRepeat && next, technical });
  });

/** @param {VNode[]} problems */
export const problemCard = (problems) => problems.length > 0 && card("Needs attention", h("ul.rows", null, problems));
