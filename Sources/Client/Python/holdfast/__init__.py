# SPDX-License-Identifier: Apache-2.0
"""A client for the servers of a Holdfast site, with discovery, failover and safe retries."""

from ._batch import Write, delete, increment, patch, put
from ._errors import HoldfastError, OutcomeUnknown, QueueFull, Refused, SoldOut, Unavailable, Unreachable
from ._leases import Lease
from ._outbox import PendingBatch, RefusedBatch
from ._queue import Queue
from ._results import Checkpoint, Event, FileInfo, Number, Page, Record, Records, Table, Token, Written
from ._site import AsyncSite, Site

__all__ = [
    "AsyncSite",
    "Checkpoint",
    "Event",
    "FileInfo",
    "HoldfastError",
    "Lease",
    "Number",
    "OutcomeUnknown",
    "Page",
    "PendingBatch",
    "Queue",
    "QueueFull",
    "Record",
    "Records",
    "Refused",
    "RefusedBatch",
    "Site",
    "SoldOut",
    "Table",
    "Token",
    "Unavailable",
    "Unreachable",
    "Write",
    "Written",
    "delete",
    "increment",
    "patch",
    "put",
]
