# SPDX-License-Identifier: Apache-2.0
"""Type annotations that tell the reader nothing."""

import re
from collections.abc import Iterator

from .source import Finding, Source

_REPEATED = re.compile(r"\b(?:let|var) \w+: ([A-Z][^=\n]*) =\s+(?:try )?(?:await )?\1(?:\(| \{)")
_TYPE_HEADER = re.compile(r"\b(?:struct|class|enum|actor|extension) [A-Z`](?:[^=]|==)*\Z")


def _is_local(preceding: str) -> bool:
    """Whether the innermost brace that `preceding` leaves open begins code, and not the members of a type."""
    headers, start = [], 0
    for brace in re.finditer(r"[{}]", preceding):
        if brace[0] == "{":
            headers.append(preceding[start : brace.start()])
        elif headers:
            headers.pop()
        start = brace.end()
    return bool(headers) and not _TYPE_HEADER.search(headers[-1])


def repeated_types(source: Source) -> Iterator[Finding]:
    """A property keeps its annotation, because it is part of its type's interface."""
    text = "\n".join(source.code)
    for match in _REPEATED.finditer(text):
        if _is_local(text[: match.start()]):
            yield (
                text.count("\n", 0, match.start()) + 1,
                f"a local variable names '{match[1]}' twice; drop the annotation",
            )
