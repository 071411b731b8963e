# SPDX-License-Identifier: Apache-2.0
"""The source map's list of features names the folders of the largest targets and of the process tests."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

_PARENTS = ("Sources/Server/Mesh", "Sources/Server/MeshHTTP", "Sources/CLI/MeshCLI", "Tests/System/Process")
_TABLE = re.compile(r"^\| Feature \|.*\n(?:\|.*\n)*", re.MULTILINE)
_ROW = re.compile(r"^\| `(\w+)`", re.MULTILINE)


def folders_with_code(top: Path) -> list[Path]:
    """Running the tests leaves folders that hold only compiled Python, so those do not count."""
    children = (child for parent in _PARENTS for child in (top / parent).iterdir() if child.is_dir())
    return sorted(c.relative_to(top) for c in children if any(f.suffix in (".swift", ".py") for f in c.rglob("*")))


def check(source_map: str, folders: Iterable[Path]) -> Iterator[str]:
    """Under Tests a folder is a Python package, so `FleetFile` is spelt `fleet_file` there."""
    features = {name for table in _TABLE.findall(source_map) for name in _ROW.findall(table)}
    packages = {re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower() for name in features}
    for folder in folders:
        if folder.name not in (packages if folder.is_relative_to("Tests") else features):
            yield f"{folder}: Sources/README.md lists no such feature"
