# SPDX-License-Identifier: Apache-2.0
"""What a release declares in files: the schema of its fleet file, its alerts, and the codes in its manual."""

import json
import re
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from typing import Any

# Unit tests compare these pages with the programs.
PAGES: dict[str, str] = {"issue": "Issues.md", "log": "Logs.md", "error": "Errors.md"}
CODE_COLUMNS: frozenset[str] = frozenset({"Code", "State", "Status", "Reason"})


def members(schema: Any, path: str, definitions: dict[str, Any]) -> Iterator[str]:
    """Each member that a JSON Schema allows, with its types and values."""
    if not isinstance(schema, dict):
        return
    if "$ref" in schema:
        schema = definitions[schema["$ref"].removeprefix("#/$defs/")]
    types = schema.get("type", [])
    yield path
    yield from (f"{path}: {name}" for name in ([types] if isinstance(types, str) else types))
    yield from (f"{path} = {value}" for value in schema.get("enum", []))
    yield from (f"required {path} {name}" for name in schema.get("required", []))
    for name, member in schema.get("properties", {}).items():
        yield from members(member, f"{path}/{name}", definitions)
    yield from members(schema.get("additionalProperties"), f"{path}/*", definitions)
    yield from members(schema.get("items"), f"{path}[]", definitions)
    for alternative in schema.get("anyOf", []):
        yield from members(alternative, path, definitions)


def _names(cell: str) -> list[str]:
    """The names in a table's cell, without the values that its remarks quote."""
    return re.findall(r"`(\w+)`", re.sub(r"\(.*?\)", "", cell))


def codes(kind: str, page: str) -> Iterator[str]:
    """The codes and states in the tables of a page, and their parameters."""
    for is_table, lines in groupby(page.splitlines(), lambda line: line.startswith("|")):
        header, *rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in lines)
        for row in rows if is_table and header[0] in CODE_COLUMNS else []:
            parameters = _names(row[-1]) if header[-1] == "Parameters" else []
            for code in _names(row[0]) or re.findall(r"^\w+$", row[0]):
                yield f"{kind} {code}"
                yield from (f"{kind} {code} {name}" for name in parameters)


def collect(source: Path) -> set[str]:
    packaging = source / "tools/packaging"
    schema = json.loads((packaging / "fleet.schema.json").read_text())
    lines = set(members(schema, "fleet file", schema["$defs"]))
    lines.update(f"alert {name}" for name in re.findall(r"- alert: (\w+)", (packaging / "alerts.yaml").read_text()))
    for kind, name in PAGES.items():
        lines.update(codes(kind, (source / "Sources/Documentation/Reference" / name).read_text()))
    return lines
