# SPDX-License-Identifier: Apache-2.0
"""The manual passes its checks, and they detect what they are meant to."""

import tempfile
import unittest
from pathlib import Path

import pytest
from manual import links, tutorials


@pytest.mark.parametrize("check", ["links", "tables", pytest.param("tutorials", marks=pytest.mark.root)])
def test_the_manual_passes(command, check):
    command("tools/manual/run", check)


class ManualChecks(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.write("Sources/Documentation/README.md", "# Manual\n\n## The `ack` option\n")

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def test_missing_pages_anchors_and_contents_entries_are_reported(self):
        self.write(
            "Sources/Documentation/Page.md",
            "[good](README.md#the-ack-option) [remote](https://example.org/x) `[code](Gone.md)`\n"
            "[`page`](Gone.md)\n[anchor](README.md#gone)\n<doc:Gone>\n",
        )
        self.assertEqual(
            [problem.removeprefix("Sources/Documentation/Page.md") for problem in links.check(self.root)],
            [
                ":2: broken link [`page`](Gone.md)",
                ":3: broken link [anchor](README.md#gone)",
                ":4: broken link <doc:Gone>",
                ": not listed in Sources/Documentation/README.md",
            ],
        )

    def test_a_stale_file_name_is_reported(self):
        self.write("README.md", "`Sources/Documentation/` and `tools/gone --flag`\n")
        self.assertEqual(links.check_file_names(self.root), ["README.md:1: there is no tools/gone"])

    def test_a_repeated_section_is_reported(self):
        self.write("README.md", "## One\n### Limits\n## Two\n### Limits\n## One\n")
        self.assertEqual(links.check_sections(self.root), ["README.md: repeated section 'One'"])

    def test_installed_pages_keep_links_to_pages_only(self):
        self.write("Sources/Main.swift", "")
        self.write("README.md", "[manual](Sources/Documentation/README.md), [`Main`](Sources/Main.swift)\n")
        links.install(self.root, self.root / ".package")
        installed = (self.root / ".package/README.md").read_text()
        self.assertEqual(installed, "[manual](Sources/Documentation/README.md), `Main`\n")

    def test_a_tutorial_fails_at_a_wrong_status_or_output(self):
        good = "$ word=two\n$ echo one $word in 12ms\none … in 3s\n$ false  # exits 1\n"
        for bad in ["$ false\n", "$ echo one\ntwo\n", "$ seq 2\n2\n1\n"]:
            with self.subTest(bad):
                [problem] = tutorials.check([self.write("Page.md", f"```console\n{good}{bad}```\n")])
                self.assertTrue(problem.startswith("Page.md:6: "), problem)
