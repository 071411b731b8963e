# SPDX-License-Identifier: Apache-2.0
"""The manual passes its checks, and they detect what they are meant to."""

import tempfile
import unittest
from pathlib import Path

import pytest
from manual import issues, links, tutorials


@pytest.mark.parametrize("check", ["links", "tables", pytest.param("tutorials", marks=pytest.mark.root)])
def test_the_manual_passes(command, check):
    command("tools/manual/run", check)


DISK_LOW = 'disk_low = {meaning = "Low", message = "low"}\n'
ISSUE_MISTAKES = {
    "a code in two sections": (f"[a]\n{DISK_LOW}[b]\n{DISK_LOW}", "", "disk_low is declared twice"),
    "an unknown tone": (
        '[a.hot]\nmeaning = "Hot"\nmessage = "hot"\nstaff = ["red", "% is hot"]',
        "",
        "hot has the unknown tone 'red'",
    ),
    "an alert for an unknown code": (
        f"[a]\n{DISK_LOW}",
        'mesh_site_issues{code=~"disk_low|disk_gone"}',
        "an alert names disk_gone, which is not declared",
    ),
}


@pytest.mark.parametrize(("declarations", "alerts", "problem"), ISSUE_MISTAKES.values(), ids=list(ISSUE_MISTAKES))
def test_a_mistake_about_a_health_issue_is_reported(declarations, alerts, problem):
    assert list(issues.check(issues.read(declarations), alerts)) == [problem]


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
