# SPDX-License-Identifier: Apache-2.0
"""What calls return, and how it is read from a server's JSON."""

import base64
import json
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from ._request import is_json


@dataclass(frozen=True)
class Number:
    """A receipt number, which is unique together with its series."""

    series: str
    number: int


@dataclass(frozen=True)
class Record:
    key: str
    value: Any
    """JSON is parsed, a `text/*` type in UTF-8 is a str, and anything else is bytes."""
    etag: str
    siblings: int = 0
    deleted: bool = False
    expires: datetime | None = None
    numbers: list[Number] = field(default_factory=list)
    raw: dict[str, Any] = field(default_factory=dict, repr=False)
    """The server's JSON has further members, such as `written_ms`, `removal` and `joined`."""


@dataclass(frozen=True)
class Checkpoint:
    """Passing `cursor` as `since` resumes the feed here, at any server of the site."""

    cursor: str


@dataclass(frozen=True)
class Page:
    records: list[Record]
    next: str | None
    """The option `page` takes this token. The last page has none."""
    total: int | None
    facets: Any
    raw: dict[str, Any] = field(repr=False)


@dataclass(frozen=True)
class Table:
    columns: list[str]
    rows: list[list[Any]]


@dataclass(frozen=True)
class FileInfo:
    size: int
    content_type: str
    etag: str


@dataclass(frozen=True)
class Written:
    """A request that took effect. `etags`, `values` and `numbers` have one item for each write."""

    reached: bool
    """This is false if fewer servers had the write than `ack` asked for when `wait` ended."""
    durable_on: list[str]
    etags: list[str]
    values: list[int | None]
    numbers: list[Number | None]
    raw: dict[str, Any] = field(repr=False)


def read_value(body: bytes, content_type: str) -> Any:
    try:
        if is_json(content_type):
            return json.loads(body)
        return body.decode() if content_type.lower().startswith("text/") else body
    except ValueError:
        return body


def read_time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def read_record(raw: dict[str, Any]) -> Record:
    value = raw.get("value")
    if "value" not in raw and not raw.get("deleted") and raw.keys() & {"text", "base64"}:
        body = raw["text"].encode() if "text" in raw else base64.b64decode(raw["base64"])
        value = read_value(body, raw.get("content_type", "text/plain"))
    return Record(
        key=raw["key"],
        value=value,
        etag=raw["etag"],
        siblings=raw.get("siblings", 0),
        deleted=raw.get("deleted", False),
        expires=read_time(raw.get("expires")),
        numbers=[Number(one["series"], one["number"]) for one in raw.get("numbers", [])],
        raw=raw,
    )


def read_page(raw: dict[str, Any]) -> Page:
    return Page(list(map(read_record, raw["records"])), raw.get("page"), raw.get("total"), raw.get("facets"), raw)


def read_written(raw: dict[str, Any]) -> Written:
    nothing = [None] * len(raw["etags"])
    numbers = [Number(one["series"], one["number"]) if one else None for one in raw.get("numbers", nothing)]
    return Written(raw["reached"], raw["durable_on"], raw["etags"], raw.get("values", nothing), numbers, raw)
