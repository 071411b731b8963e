# SPDX-License-Identifier: Apache-2.0
"""The operations that write records."""

import re
import uuid
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Literal, TypedDict, Unpack

from ._batch import Write
from ._effects import Call
from ._errors import OutcomeUnknown
from ._request import (
    JSON,
    Request,
    bare_etag,
    check_condition,
    check_options,
    encode,
    given,
    path,
    query_string,
    raw_body,
)
from ._results import Written, read_written, with_headers
from ._session import Session


class WriteOptions(TypedDict, total=False):
    ack: str
    wait: str
    site: str
    idempotency_key: str
    retry: bool
    """Whether the write may have been sent before. This is assumed if a key is given."""


class BatchOptions(WriteOptions, total=False):
    skip_unchanged: bool
    origin: str


class IncrementOptions(WriteOptions, total=False):
    if_match: str | None
    """None raises TypeError, unless `if_absent` is true."""
    if_absent: bool


class DeleteOptions(IncrementOptions, total=False):
    origin: str


class PatchOptions(DeleteOptions, total=False):
    ttl: str


class PutOptions(PatchOptions, total=False):
    series: str
    content_type: str


def put(session: Session, namespace: str, key: str, value: object, **options: Unpack[PutOptions]) -> Call[Written]:
    """Store a value as JSON, except for bytes and for a str with another `content_type`."""
    check_options(options, PutOptions)
    options.setdefault("content_type", "application/octet-stream" if isinstance(value, bytes) else "application/json")
    raw = raw_body(value, options["content_type"])
    body = encode(value) if raw is None else raw
    return submit(session, write_request("PUT", path("records", namespace, key), body, options))


def patch(
    session: Session, namespace: str, key: str, fields: Mapping[str, object], **options: Unpack[PatchOptions]
) -> Call[Written]:
    """Apply a JSON merge patch in a `fields` namespace."""
    check_options(options, PatchOptions)
    typed = {**options, "content_type": "application/merge-patch+json"}
    return submit(session, write_request("PATCH", path("records", namespace, key), encode(dict(fields)), typed))


def delete(session: Session, namespace: str, key: str, **options: Unpack[DeleteOptions]) -> Call[Written]:
    """Delete a record or a file."""
    check_options(options, DeleteOptions)
    return submit(session, write_request("DELETE", path("records", namespace, key), b"", options))


def increment(
    session: Session,
    namespace: str,
    key: str,
    by: int,
    *,
    floor: Literal[0] | None = None,
    holder: str | None = None,
    rights: int | None = None,
    **options: Unpack[IncrementOptions],
) -> Call[Written]:
    """Add to a counter. With `floor=0`, raise SoldOut instead of taking more than is left.

    At the centre, `holder` gives the new units to "central" or "site". An increment of 0 moves `rights` units, or all.
    """
    check_options(options, IncrementOptions)
    body = encode({"by": by, **given(floor=floor, holder=holder, rights=rights)})
    return submit(session, write_request("POST", path("records", namespace, key) + "/increment", body, options))


def batch(session: Session, writes: Iterable[Write], **options: Unpack[BatchOptions]) -> Call[Written]:
    """Apply all writes or none."""
    check_options(options, BatchOptions)
    return submit(session, batch_request(writes, options))


def retry(session: Session, error: OutcomeUnknown) -> Call[Written]:
    """Repeat a write whose outcome is unknown. It takes effect at most once."""
    return submit(session, error.request)


def submit(session: Session, request: Request) -> Call[Written]:
    response = yield from session.send(request)
    return read_written(with_headers(response.json(), response.headers))


def batch_request(writes: Iterable[Write], options: WriteOptions) -> Request:
    members = list(map(dict, writes))
    for write in members:
        check_condition(write)
    return write_request("POST", "/v1/batch", encode({"writes": members}), options)


def write_request(method: str, target: str, body: bytes | Path, options: Mapping[str, Any]) -> Request:
    headers = dict(JSON) if body else {}
    if "content_type" in options:
        headers["Content-Type"] = options["content_type"]
    if options.get("origin"):
        headers["Mesh-Origin"] = options["origin"]
    check_condition(options)
    if (etag := options.get("if_match")) is not None:
        headers["If-Match"] = "*" if etag == "*" else f'"{bare_etag(etag)}"'
    if options.get("if_absent"):
        headers["If-None-Match"] = "*"
    if options.get("skip_unchanged"):
        headers["Prefer"] = "skip-unchanged"
    target += query_string({name: options.get(name) for name in ("ack", "wait", "site", "ttl", "series")})
    # A caller supplies a key in order to repeat a request, so an earlier attempt may exist.
    key = options.get("idempotency_key")
    is_retry = key is not None if options.get("retry") is None else options["retry"]
    delay = _seconds(options.get("wait", "500ms"))
    return Request(method, target, headers, body, delay, uuid.uuid4().hex if key is None else key, is_retry)


def _seconds(wait: str) -> float:
    if not (match := re.fullmatch(r"(\d+)(ms|s)", str(wait))):
        raise ValueError(f"wait must be a duration such as '500ms' or '2s', not {wait!r}")
    return int(match[1]) / (1000 if match[2] == "ms" else 1)
