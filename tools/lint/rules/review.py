# SPDX-License-Identifier: Apache-2.0
"""Applies every rule to a set of files, less what the baseline allows."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial

from . import annotations, arithmetic, calls, imports, sizes
from .source import Finding, Source

Rule = Callable[[Source], Iterator[Finding]]
# The rule's name, the file or type, the line or 0, and the message.
Problem = tuple[str, Source | str, int, str]


def _licence(source: Source) -> Iterator[Finding]:
    if not source.text.startswith("// SPDX-License-Identifier: Apache-2.0\n"):
        yield 1, "the licence line is missing"


def _arithmetic(source: Source, fields: set[str]) -> Iterator[Finding]:
    if source.target.is_product_code and source.target.layer != "Simulation":
        for number in arithmetic.unchecked(source.lines, fields):  # type: ignore[no-untyped-call]
            yield number, "arithmetic on a peer's number may trap; see tools/lint/rules/arithmetic.py"


def rules(sources: Sequence[Source], layers: Mapping[str, str]) -> dict[str, Rule]:
    texts = (source.text for source in sources if source.target.is_product_code)
    return {
        "licence": _licence,
        "imports": partial(imports.check, layers=layers),
        "purity": calls.purity,
        "determinism": calls.determinism,
        "clocks": calls.clocks,
        "traps": calls.traps,
        "unfinished": calls.unfinished,
        "processes": calls.processes,
        "feed-positions": calls.feed_positions,
        "discarded-errors": calls.discarded_errors,
        "arithmetic": partial(_arithmetic, fields=arithmetic.fields(texts)),  # type: ignore[no-untyped-call]
        "columns": sizes.columns,
        "functions": sizes.functions,
        "labels": sizes.labels,
        "repeated-types": annotations.repeated_types,
    }


def review(
    sources: Sequence[Source], layers: Mapping[str, str], baseline: Mapping[tuple[str, str], int]
) -> Iterator[Problem]:
    """`baseline` has the findings that a rule tolerates in `Target/path`, and the lines that a large type may have.

    An entry must be exact, so that what was gained cannot be spent again.
    """
    actual: dict[tuple[str, str], int] = {}
    for name, rule in rules(sources, layers).items():
        for source in sources:
            key, findings = (name, f"{source.target.name}/{source.path}"), list(rule(source))
            actual[key] = len(findings)
            if len(findings) > baseline.get(key, 0):
                yield from ((name, source, number, message) for number, message in findings)
    for type_name, size in sizes.type_sizes(source for source in sources if source.target.layer != "Tools").items():
        limit = baseline.get(("types", type_name), sizes.TYPE_LINES_MAX)
        actual["types", type_name] = size if size > sizes.TYPE_LINES_MAX else 0
        if size > limit:
            yield "types", type_name, 0, f"{size} lines with its extensions; at most {limit}. Split off a type"
    for (name, subject), allowed in baseline.items():
        if (count := actual.get((name, subject), 0)) < allowed:
            yield (
                "baseline",
                subject,
                0,
                f"{f'lower to {count}' if count else 'remove'} its entry '{name}' in baseline.txt",
            )
