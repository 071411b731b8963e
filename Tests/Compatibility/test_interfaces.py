# SPDX-License-Identifier: Apache-2.0
"""Nothing that a release offered has disappeared, and no argument has become required."""

import shutil

import pytest
from harness import BIN, TOP

from .compat import clients, documents, interface, symbols
from .compat.released import COMMITS, RELEASES


def test_every_released_entry_remains_unless_it_is_a_listed_exception(sandbox):
    current = interface.current(sandbox)
    for commit in COMMITS:
        released = interface.read(f"{commit}/interface.txt")
        assert released, commit
        assert set(interface.broken(released, current)) == interface.read(f"{commit}/exceptions.txt"), commit


@pytest.mark.parametrize("source", sorted(RELEASES.glob("*/*.swift")), ids=lambda path: path.stem)
def test_swift_code_for_a_release_compiles(source):
    assert symbols.compiles(source, BIN)


def test_a_renamed_swift_type_needs_an_alias_and_all_its_members():
    released = {"swift M struct Old", "swift M.Old let next: Old", "swift M.Old let size: Int"}
    renamed = {"swift M struct New", "swift M.New let next: New"}
    assert set(interface.broken(released, renamed)) == released
    assert set(interface.broken(released, renamed | {"swift M typealias Old = New"})) == {"swift M.Old let size: Int"}


def test_a_fleet_file_may_gain_only_optional_members():
    def lines(required, **properties):
        return set(documents.members({"properties": properties, "required": required}, "fleet file", {}))

    released = lines([], merge={"enum": ["log", "counter"]}, days={"type": "integer"})
    current = lines(["site"], merge={"enum": ["log", "fields"]}, days={"type": ["integer", "string"]}, site={}, more={})
    assert set(interface.broken(released, current)) == {"fleet file/merge = counter", "required fleet file site"}


def test_the_comparison_reports_breaking_edits_of_the_clients_and_allows_additions(sandbox):
    copy = shutil.copytree(TOP / "Sources/Client", sandbox.path / "Sources/Client")
    shutil.copy(TOP / "package.json", sandbox.path)
    for name, old, new in [
        ("Python/holdfast/__init__.py", '"Write",', ""),
        ("Python/holdfast/_errors.py", "self.idempotency_key =", "self.key ="),
        ("Python/holdfast/_queue.py", "def waiting(self", "def waiting(self, needed, optional=1"),
        ("JavaScript/node/index.js", "{ fileQueue }", "{ fileQueue as folderQueue }"),
        ("JavaScript/types/index.d.ts", "maxBytes?: number", "limit?: number"),
        ("JavaScript/types/index.d.ts", "waiting()", "waiting(needed: string, optional?: number)"),
        ("JavaScript/types/index.d.ts", "{ op: 'delete' }", "{ op: 'delete'; reason: string }"),
        ("JavaScript/types/index.d.ts", "Caveats {\n  etag: string", "Caveats {\n  etag?: string"),
    ]:
        (copy / name).write_text((copy / name).read_text().replace(old, new))
    released = interface.read("b789e0fb/interface.txt") & clients.collect(sandbox, TOP)
    assert set(interface.broken(released, clients.collect(sandbox, sandbox.path))) == {
        "python Write",
        "python OutcomeUnknown.idempotency_key",
        "required python Queue.waiting needed",
        "javascript node fileQueue",
        "typescript fileQueue(2).maxBytes",
        "typescript fileQueue(2).maxBytes: number",
        "required typescript Site.waiting 1",
        "required typescript Site.batch(1)[] reason",
        *(f"typescript {name}.etag is present" for name in ["Value", "ListedRecord", "FeedEvent", "Download"]),
    }
