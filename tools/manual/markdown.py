# SPDX-License-Identifier: Apache-2.0
"""The parts of Markdown that the checks need: pages, fenced blocks and heading anchors."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import TOP

MANUAL: Path = TOP / "Sources/Documentation"
LINK = re.compile(r"\[((?:[^\[\]]|\[\])*)\]\(([^()\s]+)\)")
CODE_SPAN = re.compile(r"`([^`\n]+)`")
_FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Block:
    """A fenced code block. `offset` is where its opening fence starts in the page."""

    language: str
    text: str
    offset: int


def pages(root: Path) -> list[Path]:
    """Return the Markdown files under a folder, without those in hidden folders such as .build."""
    found = list(root.glob("*.md"))
    for folder in root.iterdir():
        if folder.is_dir() and not folder.name.startswith("."):
            found += pages(folder)
    return sorted(found)


def blocks(text: str) -> Iterator[Block]:
    return (Block(match[1], match[2], match.start()) for match in _FENCE.finditer(text))


def line_number(text: str, offset: int) -> int:
    return text.count("\n", 0, offset) + 1


def _blank(match: re.Match[str]) -> str:
    return re.sub(r"[^\n]", " ", match[0])


def without_blocks(text: str) -> str:
    """Replace fenced blocks with spaces, so that offsets stay valid."""
    return _FENCE.sub(_blank, text)


def without_code(text: str) -> str:
    """Replace fenced blocks and code spans with spaces, so that offsets stay valid."""
    return CODE_SPAN.sub(_blank, without_blocks(text))


def slug(heading: str) -> str:
    """Return the anchor that GitHub gives a heading."""
    return re.sub(r"[^\w\- ]", "", LINK.sub(r"\1", heading).lower()).replace(" ", "-")


def anchors(text: str) -> set[str]:
    counts = Counter(map(slug, re.findall(r"^#{1,6} +(.*?) *$", without_blocks(text), re.MULTILINE)))
    return {f"{name}-{repeat}" if repeat else name for name, count in counts.items() for repeat in range(count)}
