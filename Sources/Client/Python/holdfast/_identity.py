# SPDX-License-Identifier: Apache-2.0
"""Asks who the client is to the servers, which keep idempotency keys for each identity."""

from ._effects import Call
from ._errors import Refused
from ._request import Request
from ._session import Session


def identify(session: Session) -> Call[str | None]:
    """Return None if the route is missing, as in release 0.1.0, or if a proxy hides it."""
    try:
        caller = (yield from session.send(Request("GET", "/v1/whoami"))).json()
    except Refused as refusal:
        if refusal.status in (403, 404):
            return None
        raise
    # Servers up to 0.3.0 report only the parts.
    owner = f"token/{caller['token']['name']}" if "token" in caller else caller["kind"]
    return str(caller.get("identity", f"{caller['mesh']}/{caller['site']}/{owner}"))
