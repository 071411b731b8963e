# SPDX-License-Identifier: Apache-2.0
"""Print each finding as 'FILE:LINE: message', and exit 1 if there is any."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from . import examples, features
from .review import review
from .source import Source, read_targets

TOP: Path = Path(__file__).resolve().parents[3]


def _baseline() -> dict[tuple[str, str], int]:
    lines = Path(__file__).with_name("baseline.txt").read_text().splitlines()
    rows = (line.split() for line in lines if line and not line.startswith("#"))
    return {(rule, subject): int(count) for rule, subject, count in rows}


def _swift_findings() -> Iterator[str]:
    targets = read_targets(TOP)
    files = {
        path: Source(target, str(path.relative_to(folder)), path.read_text())
        for folder, target in targets.items()
        for path in sorted(folder.rglob("*.swift"))
    }
    for path in sorted(set(TOP.glob("Sources/**/*.swift")) - files.keys()):
        yield f"{path.relative_to(TOP)}: belongs to no target, so no rule checks it"
    paths = {source: path.relative_to(TOP) for path, source in files.items()}
    layers = {target.name: target.layer for target in targets.values()}
    for _, subject, number, message in review(list(files.values()), layers, _baseline()):
        yield f"{subject}: {message}" if isinstance(subject, str) else f"{paths[subject]}:{number}: {message}"


def _stale_faults() -> Iterator[str]:
    """The mutants and the attacks' planted faults run seldom, and must not go stale meanwhile."""
    for patch in sorted(TOP.glob("Tests/Simulation/mutants/*.patch")):
        if subprocess.run(["git", "apply", "--check", patch], cwd=TOP, capture_output=True, check=False).returncode:
            yield f"{patch.relative_to(TOP)}: no longer applies"
    prove = subprocess.run([TOP / "Tests/System/Attacks/prove", "--fits"], capture_output=True, text=True, check=False)
    yield from prove.stderr.splitlines()


def main() -> int:
    folders = features.check((TOP / "Sources/README.md").read_text(), features.folders_with_code(TOP))
    findings = [*examples.check(), *_swift_findings(), *folders, *_stale_faults()]
    print(*findings, f"rules: {len(findings)} findings", sep="\n")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
