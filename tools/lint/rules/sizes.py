# SPDX-License-Identifier: Apache-2.0
"""Limits on lines, functions, argument lists and types."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator

from .source import Finding, Source

COLUMNS_MAX: int = 100
FUNCTION_LINES_MAX: int = 70
TYPE_LINES_MAX: int = 400

_MODIFIERS = r"(?:@\w+(?:\(.*\))?\s+)*(?:[\w()]+\s+)*"
_FUNCTION = re.compile(rf"^(\s*){_MODIFIERS}(?:func|init|deinit)\b")
_DECLARATION = re.compile(r"(?:package |public |private )?(?:func|init|var|let|struct|enum)\b")
_TYPE = re.compile(rf"^{_MODIFIERS}(?:struct|class|enum|actor|extension) ([A-Z][\w.]*)")
_SIGNATURE = re.compile(r"(?:\bfunc |(?<![.\w])(?=init\b))(\w+)((?:(?!\bfunc |\binit\b)[^{])*)")


def columns(source: Source) -> Iterator[Finding]:
    """A message stays in one piece, however long."""
    if source.target.is_product_code:
        for number, line in enumerate(source.without_strings, 1):
            if len(line) > COLUMNS_MAX:
                yield number, f"{len(line)} columns; at most {COLUMNS_MAX}"


def functions(source: Source) -> Iterator[Finding]:
    if source.target.layer == "Tools":
        return
    start, indent = 0, ""
    for number, line in enumerate(source.lines, 1):
        match = _FUNCTION.match(line)
        if not start:
            start, indent = (number, match[1]) if match else (0, "")
        elif line == f"{indent}}}":
            if number - start >= FUNCTION_LINES_MAX:
                yield start, f"a function of {number - start + 1} lines; at most {FUNCTION_LINES_MAX}"
            start = 0
        elif line.startswith(indent) and _DECLARATION.match(line, len(indent)):
            start = number if match else 0


def labels(source: Source) -> Iterator[Finding]:
    # Released signatures cannot change.
    if source.target.is_product_code and "Deprecated" not in source.path:
        text = "\n".join(source.code)
        for match in _SIGNATURE.finditer(text):
            if len(re.findall(r"\b_ \w+:", match[2])) > 2:
                yield text.count("\n", 0, match.start()) + 1, f"{match[1]} has more than two arguments without labels"


def type_sizes(sources: Iterable[Source]) -> Counter[str]:
    """Count the lines of code of each `Target.Type`, with its extensions in that target."""
    sizes: Counter[str] = Counter()
    for source in sources:
        name = None
        for line in source.code:
            if match := _TYPE.match(line):
                name = f"{source.target.name}.{match[1]}"
            if name and line.strip():
                sizes[name] += 1
            if line == "}" or (match and line.endswith("}")):
                name = None
    return sizes
