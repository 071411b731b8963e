# SPDX-License-Identifier: Apache-2.0
"""Applies the server-sent events of a live query to its result."""

import json
from typing import Any

from ._results import Page, read_page


class AmbiguousEdit(Exception):
    """An edit names a key that several log entries share, so the whole result must be fetched again."""


class LiveResult:
    def __init__(self) -> None:
        self.tag: str | None = None
        self._result: dict[str, Any] = {}
        self._event: dict[bytes, bytes] = {}
        self._edits: list[dict[str, Any]] = []

    def disconnect(self) -> None:
        self._event, self._edits = {}, []

    def receive(self, line: bytes) -> Page | None:
        """Return the new result if the line completes one."""
        if line:
            name, _, value = line.partition(b":")
            self._event[name] = self._event.get(name, b"") + value.removeprefix(b" ")
            return None
        event, self._event = self._event, {}
        match event.get(b"event"):
            case b"answer":
                self._result = json.loads(event[b"data"])
            case b"told":
                self._result = {**self._result, "records": self._edited_records()}
            case b"enter" | b"change" | b"leave":
                self._edits.append(json.loads(event[b"data"]))
                return None
            case _:
                return None
        self.tag, self._edits = event[b"id"].decode(), []
        return read_page(self._result)

    def _edited_records(self) -> list[dict[str, Any]]:
        if any(edit["record"].get("twin") for edit in self._edits):
            raise AmbiguousEdit
        edited = {(edit["record"].get("site"), edit["record"]["key"]) for edit in self._edits}
        records = [one for one in self._result["records"] if (one.get("site"), one["key"]) not in edited]
        for edit in sorted((edit for edit in self._edits if "place" in edit), key=lambda edit: edit["place"]):
            records.insert(edit["place"], edit["record"])
        return records
