# SPDX-License-Identifier: Apache-2.0
"""Builds the writes of a batch."""

import base64
from collections.abc import Mapping
from types import EllipsisType
from typing import Literal

from ._request import check_condition, given, raw_body

Write = Mapping[str, object]


def put(
    namespace: str,
    key: str,
    value: object,
    *,
    content_type: str | None = None,
    if_match: str | EllipsisType | None = ...,
    if_absent: bool | None = None,
    ttl: str | None = None,
    series: str | None = None,
) -> Write:
    """Store a value as JSON, except for bytes and for a str with another `content_type`."""
    raw = raw_body(value, content_type)
    body = {"value": value} if raw is None else {"base64": base64.b64encode(raw).decode()}
    options = given(content_type=content_type, **_conditions(if_match, if_absent), ttl=ttl, series=series)
    return {"op": "put", "namespace": namespace, "key": key, **body, **options}


def patch(
    namespace: str,
    key: str,
    fields: Mapping[str, object],
    *,
    if_match: str | EllipsisType | None = ...,
    if_absent: bool | None = None,
    ttl: str | None = None,
) -> Write:
    options = given(**_conditions(if_match, if_absent), ttl=ttl)
    return given(op="patch", namespace=namespace, key=key, value=dict(fields), **options)


def delete(
    namespace: str, key: str, *, if_match: str | EllipsisType | None = ..., if_absent: bool | None = None
) -> Write:
    return given(op="delete", namespace=namespace, key=key, **_conditions(if_match, if_absent))


def increment(
    namespace: str,
    key: str,
    by: int,
    *,
    floor: Literal[0] | None = None,
    holder: str | None = None,
    rights: int | None = None,
    if_match: str | EllipsisType | None = ...,
    if_absent: bool | None = None,
) -> Write:
    options = given(floor=floor, holder=holder, rights=rights, **_conditions(if_match, if_absent))
    return given(op="increment", namespace=namespace, key=key, by=by, **options)


def _conditions(if_match: str | EllipsisType | None, if_absent: bool | None) -> dict[str, object]:
    members: dict[str, object] = {"if_absent": if_absent}
    if if_match is not ...:
        members = {"if_match": if_match, **members}
    check_condition(members)
    return members
