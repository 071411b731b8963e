# SPDX-License-Identifier: Apache-2.0
"""The operation that issues a delegated token."""

from collections.abc import Sequence
from typing import TypedDict, Unpack

from ._effects import Call
from ._request import JSON, Request, check_options, encode, given
from ._results import Token, with_headers
from ._session import Session


class DelegateOptions(TypedDict, total=False):
    name: str
    allow: Sequence[str]
    ttl: str
    max_bytes: int
    rate: int
    previous: str
    """A guest that presents its earlier token keeps its name."""


def delegate(session: Session, **options: Unpack[DelegateOptions]) -> Call[Token]:
    """Issue a narrower, short-lived token. This one needs the grant `_delegate:w`."""
    check_options(options, DelegateOptions)
    response = yield from session.send(Request("POST", "/v1/tokens/delegated", JSON, encode(given(**options))))
    raw = with_headers(response.json(), response.headers)
    return Token(raw["name"], raw["secret"], raw["allow"], raw["expires_ms"], raw)
