# SPDX-License-Identifier: Apache-2.0
"""Knows the servers of a site, and sends a request to one after another."""

import json
import logging
import math
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import httpx

from ._attempts import Attempts
from ._credentials import Credentials, TokenSource
from ._effects import Call, Read, Send, Sleep
from ._errors import OutcomeUnknown, Unreachable, refusal
from ._request import Request

log = logging.getLogger("holdfast")

BODY_BYTES_MAX = 128 << 20
DISCOVERY_SECONDS = 30.0
_DISCOVERED_MAX = 64
_WARNING_SECONDS = 3600.0
_WARNINGS_MAX = 256
_NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)


@dataclass(frozen=True)
class Response:
    status: int
    headers: Mapping[str, str]
    body: bytes
    server: str

    def json(self) -> Any:
        return json.loads(self.body)


class Session:
    """Threads may share a session, because it only ever replaces its collections whole."""

    def __init__(self, servers: Sequence[str], token: TokenSource, patience: float, timeout: float) -> None:
        if not servers or not all(map(_is_url, servers)):
            raise ValueError(f"servers must be URLs such as https://10.1.2.3:7373, not {servers!r}")
        if not (patience > 0 and timeout >= 0):
            raise ValueError("patience must be positive, and timeout must not be negative")
        self._credentials = Credentials(token)
        self.servers = self._seeds = [server.rstrip("/") for server in servers]
        self.timeout = timeout
        self._discovered_at = -math.inf
        self._warned_at: dict[str, float] = {}

    def warn(self, text: str, context: str = "") -> None:
        """Log a warning unless it was logged recently, because a server repeats it in every response."""
        now = time.monotonic()
        if now > self._warned_at.get(text, -math.inf) + _WARNING_SECONDS:
            self._warned_at = dict([*self._warned_at.items(), (text, now)][-_WARNINGS_MAX:])
            log.warning("%s%s", context, text)

    def discover(self) -> Call[None]:
        """Learn the site's servers from the first that responds, and prefer that one or a filled neighbour."""
        for server in self.servers:
            try:
                yield Send("GET", server, "/v1/servers", {})
                site = json.loads((yield from _read_body()))
                urls = [url for one in site["servers"] for url in one["urls"]]
            except (httpx.RequestError, ValueError, LookupError, TypeError) as error:
                log.debug("%s does not list the servers: %r", server, error)
                continue
            # A token that was meant for TLS is never sent without it.
            schemes = ("https://",) if server.startswith("https://") else ("https://", "http://")
            urls = [url.rstrip("/") for url in urls if _is_url(url) and url.startswith(schemes)][:_DISCOVERED_MAX]
            self.servers = list(dict.fromkeys([server, *urls, *self._seeds]))
            self._discovered_at = time.monotonic()
            if site.get("filled") is False:
                alive = [one for one in site["servers"] if one.get("state") == "alive" and not one.get("here")]
                yield from self._prefer_filled([url for url in urls if any(url in one["urls"] for one in alive)])
            return

    def _prefer_filled(self, neighbours: list[str]) -> Call[None]:
        for server in neighbours:
            try:
                yield Send("GET", server, "/v1/servers", {})
                if json.loads((yield from _read_body()))["filled"] is True:
                    self.servers = sorted(self.servers, key=server.__ne__)
                    return
            except (httpx.RequestError, ValueError, LookupError, TypeError) as error:
                log.debug("%s does not say whether it is filled: %r", server, error)

    def send(self, request: Request, streams: bool = False, repeats: bool = True) -> Call[Response]:
        """Return the first successful response. With `streams`, the caller reads its body."""
        deadline = time.monotonic() + (self.timeout if repeats else 0)
        attempts = Attempts(request)
        may_renew = self._credentials.can_renew
        if may_renew and not (absent := self._credentials.headers):
            yield from self._renew(absent, request)
        backoff = 0.05
        while True:
            if time.monotonic() > self._discovered_at + DISCOVERY_SECONDS:
                yield from self.discover()
            pause = backoff = min(2 * backoff, 1)
            order = sorted(self.servers, key=request.preferred.__ne__)
            for server in order:
                try:
                    authorization = self._credentials.headers
                    response = yield from self._attempt(server, attempts, streams)
                    if response.status == 401 and may_renew:
                        may_renew = False
                        yield from self._renew(authorization, attempts.request)
                        response = yield from self._attempt(server, attempts, streams)
                except httpx.RequestError as error:
                    attempts.lost(server, error, was_sent=not isinstance(error, _NOT_SENT))
                    self.servers = sorted(self.servers, key=server.__eq__)
                    continue
                if response.status < 300:
                    # A slow response must not undo a move to a filled neighbour.
                    if server != order[0]:
                        self.servers = sorted(self.servers, key=server.__ne__)
                    return response
                attempts.refused(server, refusal(response.status, response.body))
                if (seconds := response.headers.get("Retry-After", "")).isdecimal():
                    pause = max(pause, int(seconds))
            if attempts.is_hopeless or time.monotonic() + pause > deadline:
                raise attempts.error()
            yield Sleep(pause)

    def _renew(self, stale: Mapping[str, str], request: Request) -> Call[None]:
        try:
            yield from self._credentials.renew(stale)
        except Exception as error:
            # The function's own error could pass for a refusal of this request.
            reason = f"the token function has failed: {error!r}"
            raise (OutcomeUnknown(reason, request) if request.may_have_landed else Unreachable(reason)) from None

    def _attempt(self, server: str, attempts: Attempts, streams: bool) -> Call[Response]:
        request, headers = attempts.request, {**attempts.headers, **self._credentials.headers}
        head: httpx.Response = yield Send(request.method, server, request.target, headers, request.body, request.delay)
        for name in ("Mesh-Warning", "Mesh-Partial"):
            if name in head.headers:
                self.warn(head.headers[name], f"{request.method} {request.target}: {name}: ")
        body = b"" if streams and head.is_success else (yield from _read_body())
        return Response(head.status_code, head.headers, body, server)


def _is_url(text: object) -> bool:
    try:
        return isinstance(text, str) and text.startswith(("http://", "https://")) and bool(httpx.URL(text).host)
    except (httpx.InvalidURL, ValueError):
        return False


def _read_body() -> Call[bytes]:
    body = bytearray()
    while part := (yield Read()):
        body += part
        if len(body) > BODY_BYTES_MAX:
            raise httpx.DecodingError(f"the response exceeds {BODY_BYTES_MAX} bytes")
    return bytes(body)
