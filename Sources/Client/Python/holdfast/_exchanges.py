# SPDX-License-Identifier: Apache-2.0
"""Sends one watched request, and returns the response with a function that reads the next part of its body."""

import asyncio
import contextvars
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator
from contextlib import AsyncExitStack, ExitStack, aclosing, closing, suppress
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any, BinaryIO

import httpx

from ._effects import Send, T
from ._watchdog import Watch, Watchdog, start_thread

Part = httpx.Response | bytes

_UPLOAD_BYTES = 256 * 1024
_GONE = "the server does not respond"


def exchange(http: httpx.Client, watchdog: Watchdog, send: Send, stack: ExitStack) -> tuple[Part, Callable[[], Part]]:
    """A blocked call of httpx can be neither interrupted nor resumed, so it runs on a thread that can be abandoned."""
    demands: SimpleQueue[bool] = SimpleQueue()
    results: SimpleQueue[Part | BaseException] = SimpleQueue()

    def work(parts: Generator[Part, None, None]) -> None:
        try:
            with closing(parts):
                while demands.get():
                    results.put(next(parts, b""))
        except BaseException as error:
            results.put(error)

    def read() -> Part:
        demands.put(True)
        if isinstance(result := _next_result(results, watch), BaseException):
            raise result
        watch.heard()
        return result

    watch = stack.enter_context(watchdog.watch(send, _size(send)))
    # Closing the file also ends an abandoned upload.
    content = send.body if isinstance(send.body, bytes) else stack.enter_context(send.body.open("rb"))
    stack.callback(demands.put, False)
    parts = _receive(http, send, content, watch)
    if start_thread(partial(contextvars.copy_context().run, work, parts)):
        return read(), read
    # Without a thread, only the timeouts of httpx end the request.
    stack.callback(parts.close)
    return next(parts), lambda: next(parts, b"")


def _next_result(results: SimpleQueue[Part | BaseException], watch: Watch) -> Part | BaseException:
    for pause in watch.pauses():
        with suppress(Empty):
            return results.get(timeout=pause)
    return httpx.ReadTimeout(_GONE)


def _receive(http: httpx.Client, send: Send, content: bytes | BinaryIO, watch: Watch) -> Generator[Part, None, None]:
    while True:
        try:
            with http.stream(content=content, extensions={"trace": watch.trace}, **_arguments(send, watch)) as response:
                yield response
                yield from response.iter_bytes()
                return
        except httpx.ConnectTimeout:
            if not watch.may_reconnect:
                raise


async def exchange_async(
    http: httpx.AsyncClient, watchdog: Watchdog, send: Send, stack: AsyncExitStack
) -> tuple[Part, Callable[[], Awaitable[Part]]]:
    watch = stack.enter_context(watchdog.watch(send, _size(send)))
    response = await _watched(_send(http, send, watch, stack), watch)
    body = response.aiter_bytes()
    return response, lambda: _watched(anext(body, b""), watch)


async def _watched(step: Awaitable[T], watch: Watch) -> T:
    # In Python 3.11.2, asyncio.timeout lets its cancellation escape from a task that anyio has cancelled before.
    task = asyncio.ensure_future(step)
    try:
        for pause in watch.pauses():
            await asyncio.wait([task], timeout=pause)
            if task.done():
                result = task.result()
                watch.heard()
                return result
        raise httpx.ReadTimeout(_GONE)
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def _send(http: httpx.AsyncClient, send: Send, watch: Watch, stack: AsyncExitStack) -> httpx.Response:
    async def trace(event: str, details: object) -> None:
        watch.trace(event, details)

    content: bytes | AsyncIterator[bytes]
    if isinstance(send.body, bytes):
        content = send.body
    else:
        content = await stack.enter_async_context(aclosing(_parts(stack.enter_context(send.body.open("rb")))))
    while True:
        try:
            stream = http.stream(content=content, extensions={"trace": trace}, **_arguments(send, watch))
            return await stack.enter_async_context(stream)
        except httpx.ConnectTimeout:
            if not watch.may_reconnect:
                raise


async def _parts(file: BinaryIO) -> AsyncGenerator[bytes, None]:
    while part := await asyncio.to_thread(file.read, _UPLOAD_BYTES):
        yield part


def _size(send: Send) -> int:
    return len(send.body) if isinstance(send.body, bytes) else send.body.stat().st_size


def _arguments(send: Send, watch: Watch) -> dict[str, Any]:
    length = {} if isinstance(send.body, bytes) else {"Content-Length": str(_size(send))}
    headers = {**send.headers, **length}
    return {"method": send.method, "url": send.server + send.target, "headers": headers, "timeout": watch.timeout}
