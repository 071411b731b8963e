# SPDX-License-Identifier: Apache-2.0
"""Random regular expressions, with the verdicts of Node.js, in the format of the official suite."""

import json
import random
import subprocess

ATOMS = r"a b é . \. \d \D \s \S \w \W \n \u00e9 \u{1F600} \p{Letter} \P{Ll} [ab] [^a] [\.-9] [\S] [^\s\d] [^]".split()
QUANTIFIERS = ["", "", "", "*", "+", "?", "*?", "{2}", "{0,2}", "{1,}"]
CHARACTERS = "aaabbéÉ.4 \n\r\u00a0\u2028😀"
# Node.js also tries a match inside a surrogate pair, which ECMA-262 does not, so the start is spelt out.
ORACLE = """
const cases = JSON.parse(require("fs").readFileSync(0));
console.log(JSON.stringify(cases.map(([p, texts]) => texts.map(t => new RegExp(`^[^]*(?:${p})`, "u").test(t)))));
"""
chance = random.Random(1)


def term(depth):
    roll = chance.random()
    if roll < 0.15:
        return chance.choice(["^", "$", r"\b", r"\B"])
    if roll < 0.27 and depth < 2:
        return f"({chance.choice(['?=', '?!'])}{expression(2)})"
    if roll < 0.4 and depth == 0:
        inside = expression(1)
        return f"({inside})" + ("" if "(?" in inside else chance.choice(QUANTIFIERS))
    return chance.choice(ATOMS) + chance.choice(QUANTIFIERS)


def expression(depth):
    options = range(chance.choice([1, 1, 2]))
    return "|".join("".join(term(depth) for _ in range(chance.randint(1, 4))) for _ in options)


def texts():
    return ["".join(chance.choices(CHARACTERS, k=chance.randint(0, 5))) for _ in range(10)]


def groups():
    cases = [(expression(0), texts()) for _ in range(600)]
    output = subprocess.check_output(["node", "-e", ORACLE], input=json.dumps(cases), text=True)
    for (pattern, values), verdicts in zip(cases, json.loads(output), strict=True):
        tests = [{"data": value, "valid": verdict} for value, verdict in zip(values, verdicts, strict=True)]
        yield {"description": pattern, "schema": {"pattern": pattern}, "tests": tests}
