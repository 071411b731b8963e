# SPDX-License-Identifier: Apache-2.0
"""The I/O that an operation asks for.

An operation is a generator that yields effects and receives their results, so the synchronous and the asynchronous
client share all their logic. A runner throws the error of a failed effect into the generator.
"""

from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Generic, TypeVar

T = TypeVar("T")


@dataclass(frozen=True)
class Send:
    """Closes the previous response, and returns the next one with its body unread."""

    method: str
    server: str
    target: str
    headers: Mapping[str, str]
    body: bytes | Path = b""
    delay: float = 0


class Read:
    """Returns the next part of the response's body, which is empty at the end."""


@dataclass(frozen=True)
class Sleep:
    seconds: float


@dataclass(frozen=True)
class Blocking:
    """Returns the result of a function that may block. On asyncio, it may also be a coroutine function."""

    function: Callable[[], object]


@dataclass(frozen=True)
class Aside:
    """Runs another operation, while the current response stays open."""

    call: "Call[None]"


@dataclass(frozen=True)
class Emit(Generic[T]):
    """Gives the caller the next item of a stream."""

    item: T


Effect = Send | Read | Sleep | Blocking | Aside
Call = Generator[Effect, Any, T]
Stream = Generator[Effect | Emit[T], Any, None]
