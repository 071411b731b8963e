# SPDX-License-Identifier: Apache-2.0
"""Links between pages, in the repository and in a package. Links to other hosts are not followed."""

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit

from . import markdown

_ARTICLE = re.compile(r"<doc:(\w+)>")
_FILE_NAME = re.compile(r"(?:Sources|Tests|tools|cluster)/[\w./*-]*(?= |$)")


def _local_links(page: Path, text: str) -> Iterator[tuple[re.Match[str], Path, str]]:
    """Yield each link within the tree, with its target and anchor."""
    for match in markdown.LINK.finditer(markdown.without_code(text)):
        url = urlsplit(match[2])
        if not url.scheme:
            yield match, (page.parent / unquote(url.path)).resolve() if url.path else page, url.fragment


def check(root: Path) -> list[str]:
    """Report broken links, and pages of the manual that its contents page omits."""
    root = root.resolve()
    texts = {page: page.read_text() for page in markdown.pages(root)}
    problems = []
    for page, text in texts.items():
        broken = [
            match
            for match, target, anchor in _local_links(page, text)
            if not (target.is_relative_to(root) and target.exists())
            or (anchor and anchor not in markdown.anchors(texts.get(target, "")))
        ]
        for match in _ARTICLE.finditer(markdown.without_code(text)):
            if page.with_name(f"{match[1]}.md") not in texts:
                broken.append(match)
        for match in broken:
            line = markdown.line_number(text, match.start())
            problems.append(f"{page.relative_to(root)}:{line}: broken link {text[match.start() : match.end()]}")

    contents = root / "Sources/Documentation/README.md"
    listed = {contents} | {target for _, target, _ in _local_links(contents, texts[contents])}
    for page in texts.keys() - listed:
        if page.is_relative_to(contents.parent) or page.parent.suffix == ".docc":
            problems.append(f"{page.relative_to(root)}: not listed in {contents.relative_to(root)}")
    return problems


def check_file_names(root: Path) -> list[str]:
    """Report code spans that begin with a path in the repository that does not exist."""
    problems = []
    for page in markdown.pages(root):
        text = page.read_text()
        for span in markdown.CODE_SPAN.finditer(markdown.without_blocks(text)):
            name = _FILE_NAME.match(span[1])
            if name and not any(root.glob(name[0].rstrip("/"))):
                line = markdown.line_number(text, span.start())
                problems.append(f"{page.relative_to(root)}:{line}: there is no {name[0]}")
    return problems


def check_sections(root: Path) -> list[str]:
    """Report sections that a page has twice, as a bad merge leaves them."""
    problems = []
    for page in markdown.pages(root):
        counts = Counter(re.findall(r"^## +(.*)$", markdown.without_blocks(page.read_text()), re.MULTILINE))
        repeated = [title for title, count in counts.items() if count > 1]
        problems += [f"{page.relative_to(root)}: repeated section '{title}'" for title in repeated]
    return problems


def install(root: Path, folder: Path) -> None:
    """Copy every page and its images with their paths. A link to anything else, such as code, becomes plain text."""
    pages = markdown.pages(root)
    for page in pages:
        text = page.read_text()
        for match, target, _ in reversed(list(_local_links(page, text))):
            if target.suffix in (".png", ".webp") and target.exists():
                image = folder / target.relative_to(root)
                image.parent.mkdir(parents=True, exist_ok=True)
                image.write_bytes(target.read_bytes())
            elif target.exists() and target not in pages:
                text = text[: match.start()] + text[match.start(1) : match.end(1)] + text[match.end() :]
        copy = folder / page.relative_to(root)
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_text(text)
