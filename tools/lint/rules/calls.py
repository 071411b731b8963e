# SPDX-License-Identifier: Apache-2.0
"""Calls and constructs that some code may not use."""

import re
from collections.abc import Iterator

from .source import Finding, Source

_UNSEEDED = r"\.(?:random|shuffled?|randomElement)\((?!.*using:)|\bSystemRandomNumberGenerator\b"
_CLOCKS = r"\b(?:ContinuousClock|SuspendingClock|clock_gettime)\b"
_IMPURE = re.compile(
    rf"{_UNSEEDED}|{_CLOCKS}|\b(?:async|await|actor|Task|DispatchQueue|Mutex|Atomic|Logger)\b"
    r"|\b(?:Date|UUID)\(\)|\bDate\.now\b|(?<![\w.])(?:print|debugPrint|dump)\("
)
_NONDETERMINISTIC = re.compile(
    rf"{_UNSEEDED}|{_CLOCKS}|\b(?:Task|Thread|DispatchQueue|ObjectIdentifier|Sodium\.random)\b"
)
_HOST_TIME = re.compile(
    rf"{_CLOCKS}|\bSystemClock\b|\bTask\.sleep\b|\bDate\(\)|\b(?:Date|DispatchTime|NIODeadline)\.now\b|\btime\(nil\)"
)
# The clock itself, the choice of a node's clock, and the process's log and unlocking, which precede any node.
_HOST_TIME_FILES = frozenset(
    f"{name}.swift" for name in ("NodeClock", "MeshNode", "LogEntry", "ProcessLog", "ServerLock", "Unlocking")
)
_BANNED = re.compile(r"\btry!|\bas! |\bfatalError\(|@unchecked Sendable|nonisolated\(unsafe\)")
_UNFINISHED = re.compile(r"\b(?:TODO|FIXME)\b")
_FORCE_UNWRAP = re.compile(r"[\w)\]]!(?=[\s.)\],]|$)")
_PROCESS = re.compile(r"\bProcess\(\)")
_FEED_COLUMN = re.compile(r"FeedPosition\(column:|(?:[pP]osition|feed)\??\.column\b")
_FEED_ADAPTERS = (
    "MeshSQLite/Records/",
    "MeshPostgres/Records/",
    "MeshStore/WatermarkStore",
    "MeshRules/Read/FeedPosition",
)
_DISCARDED = re.compile(
    r"try\? (?:await )?(?:[\w$.?]*\b(?:\w*[sS]tore|storage|database|db|pool|directory|files?|FileManager)\b"
    r"|(?:DataDirectory|DatabaseQueue|FileHandle|syncFolder|makeFolder)\b|\w+\(contentsOf)"
)


def purity(source: Source) -> Iterator[Finding]:
    """Protocols and rules are values, so the simulator and the fuzzers can run them."""
    if source.target.layer == "Core" or source.target.name in ("MeshBridgeCore", "MeshOracle", "MeshTable"):
        for number, match in source.matches(_IMPURE):
            # A nonce or a key must not come from a seed.
            if not (source.target.name == "MeshCrypto" and "Sodium.random(" in source.code[number - 1]):
                yield number, f"'{match[0]}' in pure code; take the time, randomness or result as an input"


def determinism(source: Source) -> Iterator[Finding]:
    if source.target.name == "MeshSimulator":
        for number, match in source.matches(_NONDETERMINISTIC):
            yield number, f"'{match[0]}' makes a simulation nondeterministic"


def clocks(source: Source) -> Iterator[Finding]:
    """A service takes its time from the node's clock, so that a test can move it."""
    if source.target.name == "Mesh" and source.path.rpartition("/")[2] not in _HOST_TIME_FILES:
        for number, match in source.matches(_HOST_TIME):
            yield number, f"'{match[0]}' uses the host's time; use the node's NodeClock"


def traps(source: Source) -> Iterator[Finding]:
    if source.target.is_product_code:
        yield from ((number, f"'{match[0].strip()}' is banned") for number, match in source.matches(_BANNED))
        yield from ((number, "a force unwrap") for number, _ in source.matches(_FORCE_UNWRAP))


def unfinished(source: Source) -> Iterator[Finding]:
    for number, line in enumerate(source.without_strings, 1):
        if match := _UNFINISHED.search(line):
            yield number, f"'{match[0]}' belongs in an issue"


def processes(source: Source) -> Iterator[Finding]:
    """Foundation's Process overruns a buffer when many descriptors are open, as in a server or the unit tests."""
    if source.target.layer != "Tools":
        for number, _ in source.matches(_PROCESS):
            yield number, "Foundation's Process; use Subprocess"


def feed_positions(source: Source) -> Iterator[Finding]:
    if source.target.is_product_code and not f"{source.target.name}/{source.path}".startswith(_FEED_ADAPTERS):
        for number, _ in source.matches(_FEED_COLUMN):
            yield number, "a feed position is opaque outside the stores"


def discarded_errors(source: Source) -> Iterator[Finding]:
    """A comment on the line, or just above it, gives the reason. Documentation of a declaration does not count."""
    if source.target.is_product_code:
        for number, _ in source.matches(_DISCARDED):
            above, line = ["", *source.without_strings][number - 1 : number + 1]
            if "//" not in line and not re.match(r"\s*//(?!/)", above):
                yield number, "'try?' hides a failure of the store or a file; handle it, or say why in a comment"
