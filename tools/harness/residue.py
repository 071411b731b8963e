# SPDX-License-Identifier: Apache-2.0
"""Searches data directories for bytes that should be gone, knowing nothing of their formats."""

import re
from collections.abc import Iterable
from pathlib import Path


def find_bytes(directory: Path, needles: Iterable[str | bytes]) -> dict[str, set[bytes]]:
    """Map each file below the directory that contains any of the needles to the needles that it contains."""
    encoded = [needle.encode() if isinstance(needle, str) else needle for needle in needles]
    if not encoded or not directory.is_dir():
        raise ValueError(f"nothing to search for, or no directory at {directory}")
    pattern = re.compile(b"|".join(map(re.escape, encoded)))
    found = {}
    # A checkpoint moves bytes from NAME-wal to NAME, so the other order could miss them in both.
    for path in sorted(directory.rglob("*"), reverse=True):
        try:
            matches = set(pattern.findall(path.read_bytes())) if path.is_file() else set()
        except FileNotFoundError:  # A running server removed it meanwhile.
            continue
        if matches:
            found[str(path.relative_to(directory))] = matches
    return found
