# SPDX-License-Identifier: Apache-2.0
"""A naive evaluator of the rules in both Queries.md pages. It shares no code with the server."""

import json
import operator
import re
import unicodedata
from decimal import Decimal

MISSING = object()
INVALID = object()
RANGES = {"lt": operator.lt, "lte": operator.le, "gt": operator.gt, "gte": operator.ge}
BOOLEANS = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
ALPHABET = " _-,.%0123456789abcdefghijklmnopqrstuvwxyz"


def type_of(value):
    return {bool: "boolean", int: "number", float: "number", str: "text"}.get(type(value))


def parse_number(text):
    if not re.fullmatch(r" *-?\d+(\.\d+)? *", text):
        return INVALID
    exact = Decimal(text)
    if exact != int(exact):
        return float(exact)
    return int(exact) if -(2**63) <= exact < 2**63 else INVALID


def convert(value, kind):
    """The value as a field of the declared type holds it."""
    if not type_of(value):
        return value
    text = value if isinstance(value, str) else json.dumps(value)
    if kind == "text":
        return text
    if kind == "any":
        return parse_number(text) if type_of(value) == "number" else value
    if not text.strip():
        return None
    return parse_number(text) if kind == "number" else BOOLEANS.get(text.strip().lower(), INVALID)


def rank(value):
    """The sort key: null, numbers and booleans, then text by letters, accents and case."""
    if not type_of(value):
        return (0,)
    if not isinstance(value, str):
        return (1, value)
    letters = [unicodedata.normalize("NFD", letter) for letter in value]
    primary = [ALPHABET.index(letter[0].lower()) for letter in letters]
    return (2, primary, [letter[1:] for letter in letters], [letter[0].isupper() for letter in letters])


def values(record, name, kind):
    """A list stands for each of its elements."""
    value = record.get(name, MISSING)
    return [convert(one, kind) for one in (value if isinstance(value, list) else [value])]


def scalar(record, name, kind):
    """The value for sorting and SQL."""
    value = convert(record.get(name), kind)
    return value if type_of(value) else None


def compare(test, value, operand):
    if operand is None and test == "eq":
        return value is None or value is INVALID
    if not type_of(value) or type_of(value) != type_of(operand):
        return False
    if test == "eq":
        return value == operand
    return type_of(value) != "boolean" and RANGES[test](rank(value), rank(operand))


def selects(selector, record, kinds):
    """Evaluate a selector with one member."""
    ((name, body),) = selector.items()
    if name == "$not":
        return not selects(body, record, kinds)
    if name in ("$and", "$or", "$nor"):
        found = [selects(part, record, kinds) for part in body]
        return {"$and": all(found), "$or": any(found), "$nor": not any(found)}[name]
    ((test, operand),) = body.items()
    if test == "$elemMatch":
        inner = {path.split("[].")[1]: kind for path, kind in kinds.items() if "[]." in path}
        return any(selects(operand, element, inner) for element in record.get(name, []))
    if test == "$exists":
        return (name in record) == operand
    if test in ("$ne", "$nin"):
        return not selects({name: {"$eq" if test == "$ne" else "$in": operand}}, record, kinds)
    held = values(record, name, kinds[name])
    if test == "$beginsWith":
        return any(isinstance(value, str) and value.startswith(operand) for value in held)
    test, operands = ("eq", operand) if test == "$in" else (test[1:], [operand])
    return any(compare(test, value, convert(one, kinds[name])) for value in held for one in operands)


def passes(record, name, kind, test, word):
    """Evaluate the URL filter name=test.word."""
    held = values(record, name, kind)
    if test == "is":
        if word == "invalid":
            return any(value is INVALID for value in held)
        value = convert(record.get(name), kind)
        return value is None or value is INVALID
    if test in ("like", "ilike"):
        pattern = "".join({"*": ".*", "%": ".*", "_": "."}.get(letter, re.escape(letter)) for letter in word)
        flags = re.IGNORECASE if test == "ilike" else 0
        return any(re.fullmatch(pattern, str(one), flags) for one in held if type_of(one) in ("text", "number"))
    if kind != "any":
        return any(compare(test, value, convert(word, kind)) for value in held)
    number = parse_number(word)
    if test == "eq":
        meanings = [word, number, {"true": True, "false": False}.get(word, INVALID)]
        return any(compare(test, value, meaning) for value in held for meaning in meanings)
    if number is INVALID:
        return any(compare(test, value, word) for value in held)
    return any(compare(test, parse_number(value) if isinstance(value, str) else value, number) for value in held)


def ordered(records, order, kinds):
    """The keys, sorted by (name, descends) pairs and then by key."""
    keys = sorted(records)
    for name, descends in reversed(order):
        ranks = {key: rank(scalar(records[key], name, kinds[name])) for key in keys}
        keys.sort(key=ranks.get, reverse=descends)
    return keys
