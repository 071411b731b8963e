# SPDX-License-Identifier: Apache-2.0
"""Planted faults, which every run checks first. A rule without one fails the run."""

from collections.abc import Iterator
from pathlib import Path

from . import features
from .review import review, rules
from .source import Source, Target

_HEADER = "// SPDX-License-Identifier: Apache-2.0\n\n"
_LAYERS = {
    "MeshCore": "Core",
    "MeshCrypto": "Core",
    "MeshEngine": "Core",
    "MeshStore": "Storage",
    "MeshSQLite": "Storage",
    "MeshClient": "Client",
    "Mesh": "Server",
    "MeshHTTP": "Server",
    "meshctl": "CLI",
    "MeshTable": "CLI",
    "MeshSimulator": "Simulation",
    "MeshOracle": "Simulation",
    "CNATS": "System",
    "MeshSQL": "System",
    "MeshNew": "Unsorted",
}
_DECLARED = frozenset(_LAYERS) - {"MeshCrypto"} | {"NIOCore"}
_HALF_A_TYPE = "    let a = 1\n" * 200 + "}\n"
_FACADE = "struct Big {\n    let handle: Handle\n" + "    var a: Int { handle.a }\n" * 400 + "}\n"

# The rule that must object, the target, and the code. The rule "" stands for code that must pass.
_EXAMPLES: tuple[tuple[str, str, str], ...] = (
    ("imports", "MeshEngine", "import FoundationEssentials"),
    ("imports", "MeshEngine", "internal import MeshStore"),
    ("imports", "MeshEngine", "import MeshCrypto"),
    ("imports", "MeshStore", "package import NIOCore"),
    ("imports", "MeshStore", "import MeshEngine"),
    ("imports", "MeshStore", "import MeshSQL"),
    ("imports", "MeshClient", "import MeshCore"),
    ("imports", "MeshTable", "import FoundationEssentials"),
    ("imports", "meshctl", "import Mesh"),
    ("imports", "MeshHTTP", "import struct MeshStore.StoreError"),
    ("imports", "Mesh", "import MeshSQLite"),
    ("imports", "Mesh", "import CNATS"),
    ("imports", "MeshOracle", "import MeshCore"),
    ("imports", "MeshNew", "import MeshCore"),
    ("imports", "Mesh", "import Foundation"),
    ("", "Mesh", "import FoundationEssentials\nimport MeshStore\nimport NIOCore"),
    ("purity", "MeshEngine", "let n = Int.random(in: 0..<3)"),
    ("purity", "MeshEngine", "let n = Sodium.random(8)"),
    ("purity", "MeshEngine", "peers.shuffle()"),
    ("purity", "MeshEngine", "print(value)"),
    ("purity", "MeshEngine", "func step() async {}"),
    ("purity", "MeshCrypto", "let now = ContinuousClock.now"),
    ("", "MeshEngine", 'let n = Int.random(in: 0..<3, using: &entropy) + fingerprint("print(x)")'),
    ("determinism", "MeshSimulator", "let peer = peers.randomElement()"),
    ("clocks", "Mesh", "let deadline = ContinuousClock.now + timeout"),
    ("clocks", "Mesh", "try await Task.sleep(for: interval)"),
    ("clocks", "Mesh", "let now = SystemClock().wallMilliseconds"),
    ("", "Mesh", "try await clock.sleep(for: deadline - clock.uptime)"),
    ("traps", "Mesh", "let a = try! load()"),
    ("traps", "Mesh", "let a = list.first!"),
    ("unfinished", "Mesh", "// TODO: check the size"),
    ("processes", "Mesh", "let child = Process()"),
    ("feed-positions", "Mesh", "let next = position.column"),
    ("discarded-errors", "Mesh", "let all = (try? node.store.revocations()) ?? []"),
    ("discarded-errors", "Mesh", "/// Removes it.\nfunc remove() { try? FileManager.default.removeItem(at: url) }"),
    ("", "Mesh", "// The next start removes it otherwise.\ntry? FileManager.default.removeItem(at: url)"),
    ("arithmetic", "MeshEngine", "lack += entry.frontier"),
    ("columns", "Mesh", "let a = " + "b + " * 25 + "c"),
    ("functions", "Mesh", "func long() {\n" + "    step()\n" * 69 + "}"),
    ("labels", "Mesh", "func move(_ a: Int, _ b: Int, _ c: Int) {}"),
    ("repeated-types", "Mesh", "func step() {\n    let dot: Dot = Dot(author, 1)\n}"),
    (
        "repeated-types",
        "Mesh",
        "struct A {\n    init() {\n        var dot: Dot =\n            try Dot(bytes)\n    }\n}",
    ),
    ("", "Mesh", "struct A {\n    func step() {}\n    let dot: Dot = Dot(author, 1)\n}"),
    ("", "Mesh", "extension Array where Element == Dot {\n    static let dot: Dot = Dot(author, 1)\n}"),
    ("", "Mesh", "func step() {\n    var dot: Dot? = Dot(author, 1)\n}"),
    ("types", "Mesh", f"struct Big {{\n{_HALF_A_TYPE}extension Big {{\n{_HALF_A_TYPE}"),
    ("", "Mesh", f"struct One {{\n{_HALF_A_TYPE}struct Other {{\n{_HALF_A_TYPE}"),
    ("", "Mesh", _FACADE),
    ("types", "Mesh", _FACADE.replace("struct", "final class")),
    ("types", "Mesh", _FACADE.replace("Handle\n", "Handle\n    private var b = 0\n    let c: Int\n")),
    ("types", "Mesh", _FACADE + "extension Big {\n    package mutating func step() {}\n}"),
    ("types", "Mesh", _FACADE + "extension Big {\n    func step() { handle.withLock { $0 += 1 } }\n}"),
)

_SOURCE_MAP = "| Feature | Covers |\n|---|---|\n| `FleetFile` | |\n\n| Target | |\n|---|---|\n| `Fleet` | |\n"
# A folder, and whether that source map allows it.
_FOLDERS: tuple[tuple[str, bool], ...] = (
    ("Sources/Server/Mesh/FleetFile", True),
    ("Sources/Server/Mesh/Fleet", False),
    ("Sources/Server/Mesh/fleet_file", False),
    ("Tests/System/Process/fleet_file", True),
    ("Tests/System/Process/fleet", False),
)


def _objections(target: str, text: str, baseline: dict[tuple[str, str], int]) -> set[str]:
    source = Source(Target(target, _LAYERS[target], _DECLARED), "Example.swift", text)
    return {rule for rule, *_ in review([source], _LAYERS, baseline)}


def check() -> Iterator[str]:
    """Yield each way in which the rules fail their examples."""
    cases: list[tuple[str, str, str, dict[tuple[str, str], int]]] = [
        *((rule, target, _HEADER + text, {}) for rule, target, text in _EXAMPLES),
        ("licence", "Mesh", "let a = 1", {}),
        ("baseline", "Mesh", _HEADER, {("types", "Mesh.Gone"): 500}),
        (
            "types",
            "Mesh",
            f"{_HEADER}enum Big {{\n{_HALF_A_TYPE}extension Big {{\n{_HALF_A_TYPE}",
            {("types", "Mesh.Big"): 403},
        ),
    ]
    for rule, target, text, baseline in cases:
        if (found := _objections(target, text, baseline)) != {rule} - {""}:
            example = text.removeprefix(_HEADER)[:60]
            yield f"the example {example!r} should break {rule or 'nothing'}, not {sorted(found)}"
    for rule in sorted(rules([], _LAYERS).keys() - {rule for rule, *_ in cases}):
        yield f"the rule {rule} has no example"
    for folder, is_allowed in _FOLDERS:
        if any(features.check(_SOURCE_MAP, [Path(folder)])) == is_allowed:
            yield f"the example folder {folder} should be {'allowed' if is_allowed else 'refused'}"
