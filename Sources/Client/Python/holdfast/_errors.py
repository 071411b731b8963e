# SPDX-License-Identifier: Apache-2.0
"""The errors of a call. Each class says whether a write can have taken effect."""

import json
from typing import Any

from ._request import Request


class HoldfastError(Exception):
    """The base class of this package's errors."""


class Refused(HoldfastError):
    """A server rejected the request, which has no effect."""

    def __init__(self, status: int, problem: dict[str, Any]) -> None:
        super().__init__(status, problem)
        self.status = status
        self.code: str | None = problem.get("code")
        self.problem = problem

    def __str__(self) -> str:
        return f"{self.code or self.status}: {self.problem.get('detail')}"


class SoldOut(Refused):
    """A decrement with a floor exceeds what is left."""


class Unreachable(HoldfastError):
    """No server could serve the request in time, and it has no effect."""


class OutcomeUnknown(HoldfastError):
    """The write may have taken effect, or may still. `Site.retry` repeats it safely."""

    def __init__(self, reason: str, request: Request) -> None:
        super().__init__(reason, request)
        self.request = request
        self.idempotency_key = request.idempotency_key
        self.may_have_landed = request.may_have_landed
        """This is false if every attempt got a response. The stock was then out of reach, and giving up is safe."""

    def __str__(self) -> str:
        return str(self.args[0])


class QueueFull(HoldfastError):
    """The queue has reached its size limit, and did not store the batch."""


def refusal(status: int, body: bytes) -> Refused:
    """Read an error response. One from a proxy has no problem document, and so no code."""
    try:
        problem = json.loads(body)
    except ValueError:
        problem = None
    if not isinstance(problem, dict):
        problem = {"detail": "the response is not from a Holdfast server"}
    return (SoldOut if problem.get("code") == "floor" else Refused)(status, problem)
