# SPDX-License-Identifier: Apache-2.0
"""A durable queue for writes that can wait until a server is available."""

import json
import math
import os
import threading
import time
from collections.abc import Callable, Sequence
from typing import Self, Unpack

from ._batch import Write
from ._errors import HoldfastError, OutcomeUnknown, Refused
from ._outbox import Outbox, PendingBatch, RefusedBatch
from ._request import Request, check_options
from ._results import Written
from ._session import log
from ._site import Site
from ._writes import WriteOptions, batch_request

# These concern the client or a server, so every later batch would get them too.
_NOT_OF_THE_BATCH = {"unauthorised", "revoked", "host_refused", None}
_RETRY_SECONDS = 1.0
_RECENT_SECONDS = 1.0


class Queue:
    """Keeps batches in a file, and sends them in order from a thread, also after a restart."""

    def __init__(
        self,
        site: Site,
        path: str | os.PathLike[str],
        *,
        max_bytes: int = 64 << 20,
        on_delivered: Callable[[PendingBatch, Written], object] | None = None,
    ) -> None:
        """
        :param on_delivered: The queue's thread calls this with each result, and after a crash may repeat the last.
        """
        if not isinstance(site, Site):
            raise TypeError("a queue sends from its own thread, so it needs a Site, also in an asynchronous program")
        self.trouble: Exception | None = None
        """The first batch is waiting because of this error."""
        self._site = site
        self._on_delivered = on_delivered
        self._in_flight: int | None = None
        self._identity: str | None = None
        self._delivered_at = -math.inf
        self._outbox = Outbox(path, max_bytes)
        self._changed = threading.Condition()
        self._closed = threading.Event()
        self._sender = threading.Thread(target=self._run, name="holdfast queue", daemon=True)
        self._sender.start()

    def add(self, writes: Sequence[Write], **options: Unpack[WriteOptions]) -> int:
        """Return the batch's ID once it is on this machine's disk."""
        check_options(options, WriteOptions)
        writes = list(writes)
        if any(write.get("floor") is not None for write in writes):
            raise ValueError("a write with a floor may be sold out, so it cannot wait in a queue; use Site.batch")
        with self._changed:
            batch = self._outbox.add(batch_request(writes, options))
            self._changed.notify_all()
            return batch

    def waiting(self) -> int:
        with self._changed:
            return self._outbox.count()

    def pending(self) -> list[PendingBatch]:
        """List the waiting batches in order."""
        with self._changed:
            return self._outbox.pending()

    def cancel(self, batch: PendingBatch | int) -> bool:
        """Remove a waiting batch unless it may have been applied. This waits for an attempt in progress."""
        number = batch if isinstance(batch, int) else batch.id
        with self._changed:
            self._changed.wait_for(lambda: self._in_flight != number)
            if not self._outbox.is_unsent(number):
                return False
            self._outbox.remove(number)
            self._changed.notify_all()
            return True

    def flush(self, timeout: float | None = None) -> bool:
        """Wait until every batch is accepted or refused. Return False after the timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: self._outbox.first() is None, timeout)

    def refused(self) -> list[RefusedBatch]:
        """These batches stay in the file until they are requeued or discarded."""
        with self._changed:
            return self._outbox.refused()

    def requeue(self, batch: RefusedBatch) -> None:
        with self._changed:
            self._outbox.requeue(batch.id)
            self._changed.notify_all()

    def discard(self, batch: RefusedBatch) -> None:
        with self._changed:
            self._outbox.remove(batch.id)

    def close(self) -> None:
        """Wait for the call in progress. The remaining batches stay in the file."""
        with self._changed:
            self._closed.set()
            self._changed.notify_all()
        self._sender.join()
        self._outbox.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self) -> None:
        while not self._closed.is_set():
            try:
                self._send_first()
                self.trouble = None
            except Exception as error:
                if str(error) != str(self.trouble):
                    log.warning("the queue is waiting: %s", error)
                self.trouble = error
                self._closed.wait(_RETRY_SECONDS)

    def _send_first(self) -> None:
        with self._changed:
            if not self._outbox.first():
                self.trouble = None
            self._changed.wait_for(lambda: self._closed.is_set() or self._outbox.first())
        if self._closed.is_set():
            return
        # This is also a probe, so the batch stays cancellable while no server responds.
        if time.monotonic() > self._delivered_at + _RECENT_SECONDS:
            self._identity = self._site._identify()
        if not (first := self._claim_first(self._identity)):
            return
        batch, request = first
        try:
            written = self._attempt(batch, request)
        finally:
            with self._changed:
                self._in_flight = None
                self._changed.notify_all()
        if written is not None:
            self._delivered_at = time.monotonic()
            self._finish(batch, request, written)

    def _claim_first(self, identity: str | None) -> tuple[int, Request] | None:
        with self._changed:
            if self._closed.is_set() or not (first := self._outbox.first()):
                return None
            batch, _ = first
            sender = self._outbox.sender(batch)
            if identity and sender and sender != identity:
                self._refuse(batch, True, f"other_identity: {sender} has sent it, so it could count twice")
                return None
            # The process may die before it sees the response.
            self._outbox.mark_sent(batch, identity)
            self._in_flight = batch
            return first

    def _attempt(self, batch: int, request: Request) -> Written | None:
        """Return None if the batch is refused, and raise if it has to wait."""
        try:
            return self._site._submit(request)
        except HoldfastError as error:
            refusal = error if isinstance(error, Refused) else error.__cause__
            may_have_landed = isinstance(error, OutcomeUnknown) and error.may_have_landed
            with self._changed:
                if isinstance(refusal, Refused) and refusal.code not in _NOT_OF_THE_BATCH:
                    self._refuse(batch, may_have_landed, str(refusal))
                    return None
                self._outbox.update(batch, may_have_landed)
            raise

    def _refuse(self, batch: int, may_have_landed: bool, reason: str) -> None:
        self._outbox.update(batch, may_have_landed, reason)
        self._changed.notify_all()
        log.error("queued batch %d was refused: %s", batch, reason)

    def _finish(self, batch: int, request: Request, written: Written) -> None:
        if not written.reached:
            log.warning("queued batch %d has not reached its acknowledgement level: %s", batch, written.durable_on)
        if self._on_delivered is not None:
            assert isinstance(request.body, bytes)
            try:
                self._on_delivered(PendingBatch(batch, json.loads(request.body)["writes"], sent=True), written)
            except Exception:
                log.exception("on_delivered failed for queued batch %d", batch)
        with self._changed:
            self._outbox.remove(batch)
            self._changed.notify_all()
