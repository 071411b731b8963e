# SPDX-License-Identifier: Apache-2.0
"""A rule: arithmetic on a number that a peer chose must not trap.

Such numbers are the 64-bit fields of files that decode, what a reader returns, and the counts derived from logs.
A '+', '-', '*' or narrowing conversion of one needs a comment 'Bounded: why' in the three lines above it. Or it is
written so that it cannot trap: '&+', 'clamping:', 'exactly:', 'a - min(a, b)'. A sequence has room for '+ 1' and '+ 2'.

The rule reads names, not types. It does not follow a number into a variable of another name.
"""
import re

DERIVED = {"behind", "frontier", "lacked", "signedThrough", "sequence", "through"}
# Everywhere else these name sizes and indexes of our own.
COMMON = {"byteCount", "count", "index", "position", "recordCount", "written"}
READ = r"(?:try\?? )?\w+\.(?:u64|varint|signed|sequence)\(\)"
CONVERSION = r"\b(?:Int|Int64|U?Int(?:8|16|32))\("


def fields(texts):
    """The names of all fields that may hold a peer's number."""
    declared = r"(?:package|public) (?:private\(set\) )?(?:let|var) (\w+): U?Int64\b"
    return {name for text in texts if "WireReader" in text for name in re.findall(declared, text)} - COMMON | DERIVED


def unchecked(lines, names):
    """The numbers of the lines, from 1, that may trap."""
    read = set()
    for number, line in enumerate(lines, 1):
        code = line.split("//")[0]
        if re.search(r"\b(?:func |init\??\()", code):
            read = set()
        read |= set(re.findall(rf"(?:let|var) (\w+) = {READ}", code))
        value = rf"(?:[\w$.?]*\.(?:{'|'.join(sorted(names))})\b(?![.(?])|(?<![\w.])(?:{'|'.join(sorted(DERIVED | read))})\b(?![.(:])|{READ})"
        traps = rf"{CONVERSION}{value}|{value} (?:[-+]=? (?![12]\b|min\()|\*)| [-+*]=? {value}"
        if re.search(r" [-+*]=? |Int", code) and re.search(traps, code):
            if not any("// Bounded: " in above for above in lines[max(0, number - 4):number]):
                yield number


# The rule must find faults of the kind that once ended the centre.
for planted in ("lack += entry.frontier", "Int(peer.behind)", "all.reduce(0) { $0 + $1.through }",
                "Int(try reader.u64())", "let size = try reader.varint()\nreturn size * 8"):
    assert list(unchecked(planted.splitlines(), DERIVED)), planted
