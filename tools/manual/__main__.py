# SPDX-License-Identifier: Apache-2.0
"""Check, regenerate or install the manual. Without a command, run links, tables and tutorials."""

import argparse
import sys
from pathlib import Path

from harness import BIN, TOP

from . import issues, links, tables, tutorials


def main() -> int:
    parser = argparse.ArgumentParser(prog="tools/manual/run", description=__doc__)
    commands = parser.add_subparsers(dest="command")
    commands.add_parser("links", help="check the links, anchors and file names in all Markdown; needs no build")
    commands.add_parser("tables", help="check that the generated tables match the programs and issues.toml")
    commands.add_parser("generate", help="rewrite the generated tables")
    commands.add_parser("issues", help="rewrite only what is generated from issues.toml; needs no build")
    commands.add_parser("tutorials", help="run the commands of tutorials").add_argument("pages", nargs="*", type=Path)
    commands.add_parser("install", help="copy the pages for a package").add_argument("folder", type=Path)
    options = parser.parse_args()
    needs_build = options.command not in ("links", "issues", "install")
    if needs_build and not all((BIN / name).exists() for name in ("meshd", "meshctl")):
        parser.error(f"meshd and meshctl are not in {BIN}; run tools/build debug, or set $HOLDFAST_BIN")

    problems: list[str] = []
    if options.command in (None, "links"):
        problems += links.check(TOP) + links.check_file_names(TOP) + links.check_sections(TOP)
    if options.command in (None, "tables", "generate", "issues"):
        problems += issues.update(write=options.command in ("generate", "issues"))
    if options.command in (None, "tables", "generate"):
        problems += tables.update(write=options.command == "generate")
    if options.command in (None, "tutorials"):
        problems += tutorials.check(getattr(options, "pages", []))
    if options.command == "install":
        links.install(TOP, options.folder)
        problems += links.check(options.folder)
    print(*problems, f"manual: {len(problems)} problems", sep="\n")
    return 1 if problems else 0


sys.exit(main())
