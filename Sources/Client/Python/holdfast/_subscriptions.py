# SPDX-License-Identifier: Apache-2.0
"""The change feed and live queries, which continue at another server when theirs fails."""

import json
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Unpack

import httpx

from ._effects import Aside, Emit, Read, Sleep, Stream, T
from ._errors import Unreachable
from ._live_result import AmbiguousEdit, LiveResult
from ._reads import QueryOptions, Selector, query_request
from ._request import Request, query_string
from ._results import Checkpoint, Page, Record, read_record
from ._session import BODY_BYTES_MAX, DISCOVERY_SECONDS, Session, log

# A feed may be silent for two heartbeats of 15 s, because it skips the one after an event.
_SILENCE_SECONDS_MAX = 30.0


def changes(
    session: Session,
    *namespaces: str,
    since: str | Checkpoint | None = None,
    prefix: str | None = None,
    site: str | None = None,
    values: bool = True,
) -> Stream[Record | Checkpoint]:
    """Iterate over the current records and then each change. A failover can repeat changes."""
    parameters = {
        "namespace": ",".join(namespaces) or None,
        "since": since.cursor if isinstance(since, Checkpoint) else since,
        "prefix": prefix,
        "site": site,
        "values": None if values else False,
    }

    def request() -> Request:
        return Request("GET", "/v1/changes" + query_string(parameters), {"Accept": "application/x-ndjson"})

    def receive(line: bytes) -> Record | Checkpoint | None:
        if not line:
            return None
        event = json.loads(line)
        if "checkpoint" not in event:
            return read_record(event)
        parameters["since"] = event["checkpoint"]
        return Checkpoint(event["checkpoint"])

    return _follow(session, request, receive)


def live_query(
    session: Session, namespace: str, selector: Selector | None = None, **options: Unpack[QueryOptions]
) -> Stream[Page]:
    """Iterate over the results of a query: the current one, and a new one after each change."""
    query, result = query_request(namespace, selector, options), LiveResult()

    def request() -> Request:
        result.disconnect()
        known = {"Last-Event-ID": result.tag} if result.tag else {}
        return replace(query, headers={**query.headers, "Accept": "text/event-stream", **known})

    return _follow(session, request, result.receive)


def _follow(session: Session, request: Callable[[], Request], receive: Callable[[bytes], T | None]) -> Stream[T]:
    while True:
        try:
            yield from session.discover()
            yield from session.send(replace(request(), delay=_SILENCE_SECONDS_MAX), streams=True)
            discovered_at = time.monotonic()
            rest = b""
            while part := (yield Read()):
                *lines, rest = (rest + part).split(b"\n")
                if len(rest) > BODY_BYTES_MAX:
                    raise Unreachable(f"an event exceeds {BODY_BYTES_MAX} bytes")
                for line in lines:
                    if (item := receive(line)) is not None:
                        yield Emit(item)
                if time.monotonic() > discovered_at + DISCOVERY_SECONDS:
                    yield Aside(session.discover())
                    discovered_at = time.monotonic()
        except (httpx.RequestError, AmbiguousEdit) as error:
            log.debug("a subscription reconnects: %r", error)
        except Unreachable as error:
            log.warning("a subscription is waiting: %s", error)
            yield Sleep(1)
        yield Sleep(0.1)
