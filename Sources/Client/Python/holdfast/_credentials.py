# SPDX-License-Identifier: Apache-2.0
"""The client's token, which is a text or comes from a function."""

import threading
from collections.abc import Awaitable, Callable, Mapping

from ._effects import Blocking, Call, Sleep
from ._request import check_header

TokenSource = str | Callable[[], str | Awaitable[str]] | None


class Credentials:
    def __init__(self, token: TokenSource) -> None:
        self._function = token if callable(token) else None
        self._lock = threading.Lock()
        self.can_renew = callable(token)
        self.headers: Mapping[str, str] = {} if token is None or callable(token) else _bearer(token)

    def renew(self, stale: Mapping[str, str]) -> Call[None]:
        """Call the function, unless another request has already replaced the headers `stale`."""
        # A blocking wait would stop the event loop on which the function may run.
        while not self._lock.acquire(blocking=False):
            yield Sleep(0.01)
        try:
            if self._function and self.headers is stale:
                self.headers = _bearer((yield Blocking(self._function)))
        finally:
            self._lock.release()


def _bearer(token: object) -> Mapping[str, str]:
    if not isinstance(token, str):
        raise TypeError(f"the token must be a str, not {type(token).__name__}")
    check_header(value := f"Bearer {token.strip()}", "the token")
    return {"Authorization": value}
