// SPDX-License-Identifier: Apache-2.0
// A counter: its value, adding and subtracting, and each server's share.
import { h, submit } from "./dom.js";
import { number } from "./format.js";
import { Attempt, addressInputs, bind, caution, checkAddress, confirmWrite, select } from "./record-form.js";
import { isRetry, readVersions, validate } from "./record-store.js";
import { InputError, parseNumber } from "./typed.js";
import { badge, card, facts, field, input } from "./widgets.js";

const OPERATIONS = Object.entries({
  add: "Add",
  floor: "Subtract, but not below zero",
  subtract: "Subtract, even below zero",
});

/** @param {Version[]} versions @returns {number} */
const total = ([current]) => (current?.text ? JSON.parse(current.text).value : 0);

/** @param {string} typed */
function parseAmount(typed) {
  const digits = parseNumber(typed);
  if (digits.startsWith("-")) throw new InputError("Enter the amount without a sign, and choose Subtract.");
  if (!/^[1-9]\d*$/.test(digits)) throw new InputError("The amount must be a whole number above zero.");
  if (Number.isSafeInteger(Number(digits))) return Number(digits);
  throw new InputError(`The amount can be at most ${number(Number.MAX_SAFE_INTEGER)}.`);
}

/** @param {import("./record.js").OpenRecord} record @returns {() => Child} */
export function counter(record) {
  const { policy, isNew, page, holders } = record;
  const attempt = new Attempt(page.update);
  const typed = { address: { ...record.address }, operation: "add", amount: "" };

  async function review() {
    const [address, { operation }] = [{ ...typed.address }, typed];
    if (isNew) checkAddress(address, policy, record.sites);
    const amount = parseAmount(typed.amount);
    const by = operation === "add" ? amount : -amount;
    /** @type {import("./record-store.js").Write} */
    const write = { op: "increment", by, floor: operation === "floor" ? 0 : undefined };
    const isRepeated = isRetry(address, write);
    const warning = await validate(address, write);
    const versions = await readVersions(address);
    const before = total(versions);
    if (operation === "floor" && amount > before && !isRepeated) {
      throw new InputError(`The count is ${number(before)}, so subtracting ${number(amount)} would go below zero.`);
    }
    if (page.hasEnded) return;
    const action = by > 0 ? "Add" : "Subtract";
    confirmWrite(address, policy, {
      title: `${action} ${number(amount)} ${by > 0 ? "to" : "from"} “${address.key}”`,
      action,
      body: isRepeated
        ? "This repeats a change that was not confirmed. It counts only once."
        : [
            isNew && versions.length > 0 && caution("This key exists."),
            h(
              "p",
              null,
              `The count goes from ${number(before)} to ${number(before + by)}. Other servers' changes also count.`,
            ),
          ],
      warning,
      write,
      done: () => record.show(address),
      outdated: record.outdated,
    });
  }

  return () => [
    card(
      "Count",
      h(
        "form.body.stack",
        { key: typed, onsubmit: submit(() => attempt.run(review)) },
        isNew ? addressInputs(typed.address, policy, record.sites) : h("p.total", null, number(total(record.versions))),
        !record.readOnly &&
          h(
            "div.inputs",
            null,
            field("Change", select(OPERATIONS, { name: "operation", ...bind(typed, "operation") })),
            field("Amount", input("by", "", { inputmode: "numeric", ...bind(typed, "amount") })),
            h("button.primary", null, "Apply"),
          ),
        attempt.draw(),
      ),
    ),
    holders.length > 0 &&
      card("Shares", [
        facts(
          holders.map(({ server, rights, reachable, set_aside: isSetAside }) => [
            isSetAside ? `${server} (set aside)` : server,
            [number(rights), " ", reachable === false && badge("bad", "Unreachable")],
          ]),
        ),
        h(
          "footer.note",
          null,
          "When the count must not go below zero, a server that is cut off can sell only its share.",
        ),
      ]),
  ];
}
