# SPDX-License-Identifier: Apache-2.0
"""Performs the effects of an operation with httpx, by blocking or on asyncio."""

import asyncio
import inspect
import ssl
import time
from collections.abc import AsyncGenerator, Generator
from contextlib import AsyncExitStack, ExitStack, closing

import httpx

from ._effects import Aside, Blocking, Call, Effect, Emit, Read, Send, Sleep, Stream, T
from ._exchanges import exchange, exchange_async
from ._watchdog import Watchdog


def as_stream(call: Call[T]) -> Stream[T]:
    yield Emit((yield from call))


def run(http: httpx.Client, watchdog: Watchdog, operation: Stream[T]) -> Generator[T, None, None]:
    with closing(operation), ExitStack() as stack:
        result: object = None
        while effect := _resume(operation, result):
            result = None
            try:
                match effect:
                    case Send():
                        stack.close()
                        result, read = exchange(http, watchdog, effect, stack)
                    case Read():
                        result = read()
                    case Aside(call):
                        [result] = run(http, watchdog, as_stream(call))
                    case Sleep(seconds):
                        time.sleep(seconds)
                    case Blocking(function):
                        result = function()
                    case Emit(item):
                        yield item
            except Exception as error:
                result = error


async def run_async(http: httpx.AsyncClient, watchdog: Watchdog, operation: Stream[T]) -> AsyncGenerator[T, None]:
    with closing(operation):
        async with AsyncExitStack() as stack:
            result: object = None
            while effect := _resume(operation, result):
                result = None
                try:
                    match effect:
                        case Send():
                            await stack.aclose()
                            result, read = await exchange_async(http, watchdog, effect, stack)
                        case Read():
                            result = await read()
                        case Aside(call):
                            [result] = [one async for one in run_async(http, watchdog, as_stream(call))]
                        case Sleep(seconds):
                            await asyncio.sleep(seconds)
                        case Blocking(function):
                            result = await asyncio.to_thread(function)
                            if inspect.isawaitable(result):
                                result = await result
                        case Emit(item):
                            yield item
                except Exception as error:
                    result = error


def _resume(operation: Stream[T], result: object) -> Effect | Emit[T] | None:
    # httpx does not wrap every TLS error.
    if isinstance(result, ssl.SSLError):
        kind = httpx.ConnectError if isinstance(result, ssl.SSLCertVerificationError) else httpx.NetworkError
        result = kind(str(result))
    try:
        return operation.throw(result) if isinstance(result, Exception) else operation.send(result)
    except StopIteration:
        return None
