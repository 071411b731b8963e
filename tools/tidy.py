#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The code's own rules, which the compiler does not hold: imports, banned calls, lengths, labels, arithmetic.

Every finding is a line 'FILE:LINE: what'; any finding is exit 1.
"""
import pathlib
import re
import subprocess
import sys

import arithmetic

TOP = pathlib.Path(__file__).resolve().parent.parent
PURE = {
    "MeshCore": set(),
    "MeshCrypto": {"CSodium", "MeshCore"},
    "MeshTrust": {"MeshCore", "MeshCrypto"},
    "MeshBackup": {"MeshCore", "MeshCrypto"},
    "MeshReplication": {"MeshCore", "MeshCrypto", "MeshTrust"},
    "MeshRules": {"MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshContent"},
    "MeshQuery": {"CRE2", "MeshCore"},
    "MeshOracle": set(),
    "MeshTable": {"MeshCore"},
    "MeshHealth": {"MeshCore", "MeshDiscovery", "MeshMembership", "MeshEngine", "MeshContent"},
    "MeshLink": {"CZstd", "MeshCore", "MeshCrypto", "MeshTrust"},
    "MeshDiscovery": {"MeshCore", "MeshCrypto"},
    "MeshMembership": {"MeshCore", "MeshCrypto"},
    "MeshContent": {"MeshCore", "MeshCrypto", "MeshTrust"},
    "MeshEngine": {
        "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshLink", "MeshDiscovery",
        "MeshMembership",
    },
}
ABOVE_STORAGE = {"NIOCore", "NIOPosix", "MeshEngine", "MeshLink", "MeshDiscovery", "MeshMembership", "Logging"}
DATABASE = {"GRDB", "GRDBSQLite"}
# Only meshbridge may link these, so that the server builds and runs without them.
BROKER_LIBRARIES = {"CLibPQ", "CNATS", "CRabbitMQ", "CRdKafka"}
# Only these files may name the SQLite backend.
CHOOSES_BACKEND = re.compile(r"Sources/(Mesh/DefaultStorage|meshd/|MeshSimulator/|MeshSchema4/|meshctl/Backup/)")
# Above the line a target may import the system; these are what it may not.
FORBIDDEN = {
    "MeshProcess": ABOVE_STORAGE | DATABASE | {"MeshStore"},
    "MeshIdentity": ABOVE_STORAGE | DATABASE | {"MeshStore", "MeshReplication", "MeshRules"},
    "MeshStore": ABOVE_STORAGE | DATABASE,
    "MeshSQLite": ABOVE_STORAGE,
    "MeshPostgres": ABOVE_STORAGE | DATABASE,
    "MeshContentStore": ABOVE_STORAGE | DATABASE,
    "MeshTransport": {"GRDB", "MeshStore", "MeshReplication", "MeshEngine", "MeshDiscovery", "MeshMembership"},
    "MeshIndex": {"NIOCore", "Mesh", "MeshEngine", "Logging"},
    "Mesh": {"ArgumentParser", "GRDB"},
    "MeshSimulator": {"NIOCore", "NIOPosix", "MeshTransport", "Foundation"},
    "MeshSetup": {"NIOCore", "GRDB", "Mesh", "MeshStore", "ArgumentParser"},
    "MeshAPI": {"NIOCore", "GRDB", "Mesh", "MeshCore"},
    "MeshHTTP": DATABASE | {
        "MeshStore", "MeshRules", "MeshEngine", "MeshIndex", "MeshContentStore", "MeshIdentity",
        "MeshTransport", "MeshLink", "ArgumentParser",
    },
    "MeshClient": {"Mesh", "MeshCore", "MeshStore", "GRDB", "Glibc"},
    "MeshBridgeCore": {"NIOCore", "MeshClient", "Dispatch", "Synchronization", "Mesh", "MeshStore"},
    "meshbridge": DATABASE | {"Mesh", "MeshStore", "MeshEngine", "MeshTransport"},
    "meshd": {"GRDB", "MeshEngine", "MeshTransport"},
    "meshctl": {"GRDB", "Mesh", "MeshEngine", "MeshTransport"},
}
# Below the line: no time, no chance, no log, no concurrency. Everywhere: nothing that traps on outside data.
IMPURE = re.compile(
    r"(?:\b(?:async|await|actor|Task|Date\(|ContinuousClock|SuspendingClock|SystemRandomNumberGenerator|"
    r"print\(|DispatchQueue|Mutex|Logger)|\.random\(|\.shuffled\(|\.randomElement\()(?!\w)"
)
# The simulator may wait and print, but a seed must fix its run: no real clock, no threads, no system randomness.
NONDETERMINISTIC = re.compile(
    r"\b(?:Task|Thread|DispatchQueue|ContinuousClock|SuspendingClock|SystemRandomNumberGenerator|ObjectIdentifier|"
    r"clock_gettime|Sodium\.random)\b|\.(?:random|shuffled?|randomElement)\((?!.*using:)"
)
BANNED = re.compile(r"\btry!|\bas! |\bfatalError\(|@unchecked Sendable|\bTODO\b|\bFIXME\b|nonisolated\(unsafe\)")
FORCE = re.compile(r"[\w\)\]]!(?=[\s\.\)\],]|$)")
FUNCTION = re.compile(r"^(\s*)(?:@\w+(?:\(.*\))?\s+)*(?:[\w\(\)]+\s+)*(?:func|init|deinit)\b")
LINE_MAX, FUNCTION_MAX, FILE_MAX = 100, 70, 400

OUTSIDE = arithmetic.fields(path.read_text() for path in TOP.glob("Sources/**/*.swift"))
# Who stores positions of the feed. For all others they are opaque.
ADAPTERS = re.compile(r"MeshSQLite/Records/|MeshPostgres/Records/|MeshStore/MachineMemory|MeshRules/Read/FeedPosition")

findings = []


def find(path, number, what):
    findings.append(f"{path.relative_to(TOP)}:{number}: {what}")


def code_of(line):
    """The line without strings and comments."""
    line = re.sub(r'"(?:\\.|[^"\\])*"', '""', line)
    return line.split("//")[0]


def check_imports(path, target, lines):
    for number, line in enumerate(lines, 1):
        match = re.match(r"\s*(?:@\w+ )?(?:public |package |internal )?import (?:\w+ )?(\w+)", line)
        if not match:
            continue
        name = match[1]
        if target in PURE and name not in PURE[target]:
            find(path, number, f"{target} is below the line and may not import {name}")
        if name == "MeshSQLite" and not CHOOSES_BACKEND.search(str(path)):
            find(path, number, "use the interfaces of MeshStore instead of MeshSQLite")
        if name == "MeshPostgres" and path != TOP / "Sources/meshd/StoreChoice.swift":
            find(path, number, "only StoreChoice may import MeshPostgres, behind the trait Postgres")
        if target == "MeshHTTPServer" and name.startswith("Mesh"):
            find(path, number, f"{target} is generic and may not import {name}")
        if name in BROKER_LIBRARIES and target != "meshbridge" and (name, target) != ("CLibPQ", "MeshPostgres"):
            find(path, number, f"only meshbridge may import {name}")
        if name in FORBIDDEN.get(target, ()):
            find(path, number, f"{target} may not import {name}")


def check_lengths(path, lines):
    if len(lines) > FILE_MAX:
        find(path, len(lines), f"{len(lines)} lines; at most {FILE_MAX}")
    start, indent = None, ""
    for number, line in enumerate(lines, 1):
        match = FUNCTION.match(line)
        if match and start is None:
            start, indent = number, match[1]
        elif start is not None and line.startswith(indent + "}") and len(line.rstrip()) == len(indent) + 1:
            if number - start + 1 > FUNCTION_MAX:
                find(path, start, f"a function of {number - start + 1} lines; at most {FUNCTION_MAX}")
            start = None
        elif start is not None and re.match(rf"^{indent}(?:package |public |private )?(?:func|init|var|let|struct|enum)\b", line):
            start = number if match else None


def check_labels(path, lines):
    text = "\n".join(map(code_of, lines))
    for match in re.finditer(r"(?:\bfunc |(?<![.\w])(?=init\b))(\w+)((?:(?!\bfunc |\binit\b)[^{])*)", text):
        if len(re.findall(r"\b_ \w+:", match[2])) > 2:
            find(path, text.count("\n", 0, match.start()) + 1, f"{match[1]} has more than two arguments without labels")


def check(path):
    lines = path.read_text().splitlines()
    relative = path.relative_to(TOP)
    if not lines or not re.match(r"// (SPDX-License-Identifier: Apache-2.0|swift-tools-version)", lines[0]):
        find(path, 1, "the licence line is missing")
    in_text = False
    for number, line in enumerate(lines, 1):
        # A sentence for a person stays in one piece, however long; code does not.
        bare = re.sub(r'"(?:\\.|[^"\\])*"', '""', line)
        if len(bare) > LINE_MAX and not in_text and relative.parts[0] == "Sources":
            find(path, number, f"{len(line)} columns; at most {LINE_MAX}")
        in_text ^= line.count('"""') % 2 == 1
    check_lengths(path, lines)
    if relative.parts[1] not in ("ProgramTests", "meshctl"):
        # Foundation's Process ends its own process where very many descriptors are open, as a server or its tests have.
        for number, line in enumerate(lines, 1):
            if re.search(r"\bProcess\(\)", code_of(line)):
                find(path, number, "Foundation's Process; use posix_spawn, or test it in ProgramTests")
    if relative.parts[0] != "Sources":
        return
    target = relative.parts[1]
    check_imports(path, target, lines)
    if "Deprecated" not in str(relative):  # Released signatures cannot change.
        check_labels(path, lines)
    if target not in ("MeshSimulator", "MeshOracle"):
        for number in arithmetic.unchecked(lines, OUTSIDE):
            find(path, number, "arithmetic on a peer's number may trap; see tools/arithmetic.py")
    for number, line in enumerate(lines, 1):
        code = code_of(line)
        if BANNED.search(code):
            find(path, number, f"'{BANNED.search(code)[0].strip()}' is banned")
        if re.search(r"FeedPosition\(column:|(?:[pP]osition|feed)\??\.column\b", code) and not ADAPTERS.search(str(relative)):
            find(path, number, "a position of the feed is opaque outside the adapters of the port")
        if FORCE.search(code) and "import" not in code:
            find(path, number, "a force unwrap")
        if target == "MeshSimulator" and NONDETERMINISTIC.search(code):
            find(path, number, f"'{NONDETERMINISTIC.search(code)[0]}' makes a simulation nondeterministic")
        if (target in PURE or target == "MeshBridgeCore") and IMPURE.search(code):
            find(path, number, f"'{IMPURE.search(code)[0]}' below the line")


for path in sorted(TOP.glob("Sources/**/*.swift")) + sorted(TOP.glob("Tests/**/*.swift")):
    check(path)
for patch in sorted((TOP / "tools/mutants").glob("*.patch")):
    # Each is planted by tools/mutants/run, seldom: it must not go stale with the code.
    if subprocess.run(["git", "apply", "--check", str(patch)], cwd=TOP, capture_output=True).returncode:
        find(patch, 1, "does not apply any more")
fits = subprocess.run([TOP / "tools/enemy/prove", "--fits"], capture_output=True, text=True)
for line in fits.stderr.splitlines():
    find(TOP / "tools/enemy/prove", 1, line)
for line in findings:
    print(line)
print(f"tidy: {len(findings)} findings")
sys.exit(1 if findings else 0)
