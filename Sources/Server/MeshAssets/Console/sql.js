// SPDX-License-Identifier: Apache-2.0
// Read-only SQL over the indexed fields, with a CSV download.
import { ApiError, get, request, text } from "./api.js";
import { dataHeading } from "./data.js";
import { h, submit } from "./dom.js";
import { saveFile } from "./download.js";
import { count } from "./format.js";
import { grantsOn } from "./session.js";
import { cellText, parseExact } from "./values.js";
import { badge, button, card, command, empty, failure, field, input, loaded, muted, table } from "./widgets.js";

const ROWS_SHOWN = 500;
const SECONDS = 10;

/** @param {string} sql @param {string} type @param {string | undefined} partition */
const run = (sql, type, partition) =>
  request("POST", ["sql"], {
    body: JSON.stringify({ sql, seconds: SECONDS }),
    headers: { "Content-Type": "application/json", Accept: type, ...(partition && { "Mesh-Partition": partition }) },
    timeout: 3 * SECONDS,
  });

/** @param {string} sql @param {string | undefined} partition */
async function download(sql, partition) {
  saveFile("result.csv", [await (await run(sql, "text/csv", partition)).blob()]);
}

/** @type {View} */
export function sqlView(page) {
  if (grantsOn("_sql").length === 0) {
    return () => [
      dataHeading("sql"),
      card(
        "SQL",
        empty(
          "SQL needs a token with the grant _sql.",
          "This command opens the console with one:",
          command("meshctl ui"),
        ),
      ),
    ];
  }
  /** @type {Polled<{indexes: {namespace: string, fields: string[]}[]}>} */
  const indexes = page.poll(0, () => get(["indexes"]));
  /**
   * @type {{sql: string, partition?: string, columns: string[], rows: unknown[][], cut: boolean,
   *   stale?: {total: number, sites: {site: string}[]}} | undefined}
   */
  let result;
  /** @type {ApiError | undefined} */
  let error;
  let isBusy = false;
  let isPartitioned = false;

  /** @param {() => Promise<unknown>} work */
  async function attempt(work) {
    [isBusy, error] = [true, undefined];
    page.update();
    await work().catch((thrown) => (error = ApiError.from(thrown)));
    isBusy = false;
    isPartitioned ||= /** @type {ApiError | undefined} */ (error)?.code === "partition_required";
    page.update();
  }
  const onsubmit = submit(({ sql, partition }) =>
    attempt(async () => {
      result = undefined;
      page.setQuery({ q: sql, partition });
      result = { ...parseExact(await text(await run(sql, "application/json", partition))), sql, partition };
    }),
  );
  const onkeydown = (/** @type {KeyboardEvent & {target: HTMLTextAreaElement}} */ event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) event.target.form?.requestSubmit();
  };

  /** @param {NonNullable<typeof result>} result */
  const results = ({ sql, partition, columns, rows, cut, stale }) =>
    card(
      "Result",
      rows.length > 0
        ? table(
            columns,
            rows.slice(0, ROWS_SHOWN).map((row) => row.map((cell) => (cell === null ? muted("NULL") : cellText(cell)))),
          )
        : empty("The statement returned no rows."),
      cut && badge("warn", "The server cut this result short"),
      partition && badge("warn", `Only shard ${partition}`),
      stale && badge("warn", `The latest records of ${count(stale.total, "site")} may be missing`),
      stale && muted(stale.sites.map(({ site }) => site).join(", ")),
      muted(
        rows.length > ROWS_SHOWN
          ? `the first ${ROWS_SHOWN} of ${count(rows.length, "row")}`
          : count(rows.length, "row"),
      ),
      button("Download CSV", () => attempt(() => download(sql, partition))),
    );

  return () => [
    dataHeading("sql"),
    card(
      "SQL",
      h(
        "form.body.stack",
        { onsubmit },
        field(
          "One SELECT statement",
          h("textarea", { name: "sql", rows: 5, required: true, spellcheck: "false", value: page.query.q, onkeydown }),
        ),
        (isPartitioned || page.query.partition) && field("Partition", input("partition", page.query.partition)),
        h(
          "div.actions",
          null,
          h("button.primary", { disabled: isBusy }, isBusy ? "Running…" : "Run"),
          muted("Ctrl+Enter"),
        ),
      ),
    ),
    error && failure(error),
    result && results(result),
    card(
      "Tables",
      loaded(indexes, (list) =>
        list.indexes.length > 0
          ? table(
              ["Table", "Indexed fields"],
              list.indexes.map(({ namespace, fields }) => [
                h("span.name", null, namespace),
                h("code", null, fields.join(", ")),
              ]),
            )
          : empty(
              "Each indexed namespace is a table, and there is none yet.",
              command("meshctl index create NAMESPACE FIELD"),
            ),
      ),
    ),
  ];
}
