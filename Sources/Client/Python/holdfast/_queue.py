# SPDX-License-Identifier: Apache-2.0
"""A durable queue for writes that can wait until a server is available."""

import os
import threading
from collections.abc import Sequence
from typing import Self, Unpack

from ._batch import Write
from ._errors import HoldfastError, OutcomeUnknown, Refused
from ._outbox import Outbox, RefusedBatch
from ._request import check_options
from ._session import log
from ._site import Site
from ._writes import WriteOptions, batch_request

# These concern the client or a server, so every later batch would get them too.
_NOT_OF_THE_BATCH = {"unauthorised", "revoked", "host_refused", None}
_RETRY_SECONDS = 1.0


class Queue:
    """Keeps batches in a file, and sends them in order from a thread, also after a restart."""

    def __init__(self, site: Site, path: str | os.PathLike[str], *, max_bytes: int = 64 << 20) -> None:
        if not isinstance(site, Site):
            raise TypeError("a queue sends from its own thread, so it needs a Site, also in an asynchronous program")
        self.trouble: Exception | None = None
        """The first batch is waiting because of this error."""
        self._site = site
        self._outbox = Outbox(path, max_bytes)
        self._changed = threading.Condition()
        self._closed = threading.Event()
        self._sender = threading.Thread(target=self._run, name="holdfast queue", daemon=True)
        self._sender.start()

    def add(self, writes: Sequence[Write], **options: Unpack[WriteOptions]) -> None:
        """Return once the batch is on this machine's disk."""
        check_options(options, WriteOptions)
        writes = list(writes)
        if any(write.get("floor") is not None for write in writes):
            raise ValueError("a write with a floor may be sold out, so it cannot wait in a queue; use Site.batch")
        with self._changed:
            self._outbox.add(batch_request(writes, options))
            self._changed.notify_all()

    def waiting(self) -> int:
        with self._changed:
            return self._outbox.count()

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
            self._changed.wait_for(lambda: self._closed.is_set() or self._outbox.first())
            if self._closed.is_set() or not (first := self._outbox.first()):
                return
            batch, request = first
            # The process may die before it sees the response.
            self._outbox.update(batch, may_have_landed=True)
        try:
            written = self._site._submit(request)
        except HoldfastError as error:
            refusal = error if isinstance(error, Refused) else error.__cause__
            is_refused = isinstance(refusal, Refused) and refusal.code not in _NOT_OF_THE_BATCH
            with self._changed:
                self._outbox.update(batch, isinstance(error, OutcomeUnknown), str(refusal) if is_refused else None)
                self._changed.notify_all()
            if not is_refused:
                raise
            log.error("queued batch %d was refused: %s", batch, refusal)
            return
        if not written.reached:
            log.warning("queued batch %d has not reached its acknowledgement level: %s", batch, written.durable_on)
        with self._changed:
            self._outbox.remove(batch)
            self._changed.notify_all()
