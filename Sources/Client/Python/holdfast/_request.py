# SPDX-License-Identifier: Apache-2.0
"""A request as a value that can be sent again, to any server."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote, urlencode

JSON = {"Content-Type": "application/json"}


@dataclass(frozen=True)
class Request:
    method: str
    target: str
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | Path = field(default=b"", repr=False)
    delay: float = 0
    """The server may stay silent on purpose for this many seconds."""
    idempotency_key: str | None = None
    """Every write has a key, and no read has one."""
    may_have_landed: bool = False
    preferred: str = ""
    """The server to try first."""

    def __post_init__(self) -> None:
        for value in (*self.headers.values(), self.idempotency_key or ""):
            check_header(value, repr(value))


def check_header(value: str, description: str) -> None:
    """Reject what httpx would report as a transport error, which looks like an outage."""
    if not (value.isascii() and value.isprintable() and value == value.strip()):
        raise ValueError(f"{description} must be printable ASCII, without spaces at its ends")


def path(route: str, name: str, key: str | None = None) -> str:
    parts = [name, *([] if key is None else key.split("/"))]
    # httpx resolves dot segments, so the request would address another record.
    if any(part in ("", ".", "..") for part in parts):
        raise ValueError(f"{'/'.join(parts)!r} has an empty, '.' or '..' component")
    return f"/v1/{route}/" + "/".join(quote(part, safe="") for part in parts)


def query_string(parameters: Mapping[str, object]) -> str:
    texts = {name: json.dumps(v) if isinstance(v, bool) else v for name, v in given(**parameters).items()}
    return "?" + urlencode(texts, quote_via=quote) if texts else ""


def encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode()


def given(**members: object) -> dict[str, object]:
    return {name: value for name, value in members.items() if value is not None}


def check_condition(members: Mapping[str, object]) -> None:
    """Refuse a missing ETag, as in `if_match=record and record.etag`."""
    if members.get("if_match", "") is None and not members.get("if_absent"):
        raise TypeError("if_match is None, so the write would have no condition")


def bare_etag(etag: str) -> str:
    """A header has quotes, and a proxy that compresses the body also marks the tag as weak."""
    return etag.removeprefix("W/").strip('"')


def raw_body(value: object, content_type: str | None) -> bytes | None:
    """Return None for a value that is stored as JSON."""
    if isinstance(value, str) and content_type is not None and not is_json(content_type):
        return value.encode()
    return value if isinstance(value, bytes) else None


def is_json(content_type: str) -> bool:
    kind = content_type.partition(";")[0].strip().lower()
    return kind == "application/json" or kind.endswith("+json")


def check_options(options: Mapping[str, object], kind: type) -> None:
    """Reject a keyword that the TypedDict `kind` lacks, which Python itself would accept."""
    if unknown := options.keys() - kind.__annotations__.keys():
        raise TypeError(f"unknown option {min(unknown)!r}; the options are {', '.join(kind.__annotations__)}")
