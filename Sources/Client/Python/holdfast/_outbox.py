# SPDX-License-Identifier: Apache-2.0
"""Stores the batches of a queue in SQLite. The caller serializes access."""

import json
import os
import sqlite3
import uuid
from dataclasses import dataclass

from ._batch import Write
from ._errors import HoldfastError, QueueFull
from ._request import JSON, Request

# The exclusive lock keeps a second process from sending the same batches in another order.
_SCHEMA = """
PRAGMA locking_mode = EXCLUSIVE;
PRAGMA synchronous = FULL;
PRAGMA secure_delete = ON;
BEGIN EXCLUSIVE;
CREATE TABLE IF NOT EXISTS batches (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    target TEXT NOT NULL,
    body BLOB NOT NULL,
    delay REAL NOT NULL,
    idempotency_key TEXT NOT NULL,
    may_have_landed INTEGER NOT NULL,
    reason TEXT
);
COMMIT;
"""


@dataclass(frozen=True)
class RefusedBatch:
    id: int
    writes: list[Write]
    reason: str
    may_have_landed: bool
    """This is true if an attempt before the refused one got no response."""


class Outbox:
    def __init__(self, path: str | os.PathLike[str], max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._database = sqlite3.connect(path, timeout=0, isolation_level=None, check_same_thread=False)
        try:
            self._database.executescript(_SCHEMA)
            self._bytes: float = self._database.execute("SELECT total(length(body)) FROM batches").fetchone()[0]
        except sqlite3.Error as error:
            self.close()
            raise HoldfastError(f"cannot open the queue {path}: {error}") from error

    def close(self) -> None:
        self._database.close()

    def add(self, request: Request) -> None:
        assert isinstance(request.body, bytes)
        if self._bytes + len(request.body) > self._max_bytes:
            raise QueueFull(f"the waiting and refused batches would exceed {self._max_bytes} bytes")
        row = (request.target, request.body, request.delay, request.idempotency_key, request.may_have_landed)
        self._database.execute("INSERT INTO batches VALUES (NULL, ?, ?, ?, ?, ?, NULL)", row)
        self._bytes += len(request.body)

    def first(self) -> tuple[int, Request] | None:
        row = self._database.execute("SELECT * FROM batches WHERE reason IS NULL ORDER BY id LIMIT 1").fetchone()
        if row is None:
            return None
        batch, target, body, delay, key, may_have_landed, _ = row
        return batch, Request("POST", target, JSON, body, delay, key, bool(may_have_landed))

    def count(self) -> int:
        return int(self._database.execute("SELECT count(*) FROM batches WHERE reason IS NULL").fetchone()[0])

    def update(self, batch: int, may_have_landed: bool, reason: str | None = None) -> None:
        """A batch with a reason is refused, and one without waits."""
        statement = "UPDATE batches SET may_have_landed = ?, reason = ? WHERE id = ?"
        self._database.execute(statement, (may_have_landed, reason, batch))

    def requeue(self, batch: int) -> None:
        """A key stays refused after a final refusal, so the batch then gets a new one."""
        statement = """UPDATE batches SET reason = NULL, idempotency_key = iif(may_have_landed, idempotency_key, ?)
            WHERE id = ? AND reason IS NOT NULL"""
        self._database.execute(statement, (uuid.uuid4().hex, batch))

    def remove(self, batch: int) -> None:
        size = self._database.execute("SELECT total(length(body)) FROM batches WHERE id = ?", (batch,)).fetchone()[0]
        self._database.execute("DELETE FROM batches WHERE id = ?", (batch,))
        self._bytes -= size

    def refused(self) -> list[RefusedBatch]:
        statement = "SELECT id, body, reason, may_have_landed FROM batches WHERE reason IS NOT NULL ORDER BY id"
        return [
            RefusedBatch(batch, json.loads(body)["writes"], reason, bool(may_have_landed))
            for batch, body, reason, may_have_landed in self._database.execute(statement)
        ]
