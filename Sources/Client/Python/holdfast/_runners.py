# SPDX-License-Identifier: Apache-2.0
"""Performs the effects of an operation with httpx, by blocking or on asyncio."""

import asyncio
import ssl
import time
from collections.abc import AsyncGenerator, AsyncIterator, Generator, Iterator
from contextlib import AsyncExitStack, ExitStack, aclosing, closing
from typing import Any, BinaryIO

import httpx

from ._effects import Blocking, Call, Emit, Read, Send, Sleep, Stream, T

_UPLOAD_BYTES = 256 * 1024


def as_stream(call: Call[T]) -> Stream[T]:
    yield Emit((yield from call))


def run(http: httpx.Client, operation: Stream[T]) -> Generator[T, None, None]:
    with closing(operation), ExitStack() as exchange:
        body: Iterator[bytes] = iter(())
        result: object = None
        while effect := _resume(operation, result):
            result = None
            try:
                match effect:
                    case Send(body=source):
                        exchange.close()
                        content = source if isinstance(source, bytes) else exchange.enter_context(source.open("rb"))
                        result = response = exchange.enter_context(http.stream(content=content, **_arguments(effect)))
                        body = response.iter_bytes()
                    case Read():
                        result = next(body, b"")
                    case Sleep(seconds):
                        time.sleep(seconds)
                    case Blocking(function):
                        result = function()
                    case Emit(item):
                        yield item
            except (httpx.RequestError, ssl.SSLError) as error:
                result = error


async def run_async(http: httpx.AsyncClient, operation: Stream[T]) -> AsyncGenerator[T, None]:
    with closing(operation):
        async with AsyncExitStack() as exchange:
            result: object = None
            while effect := _resume(operation, result):
                result = None
                try:
                    match effect:
                        case Send():
                            await exchange.aclose()
                            result = response = await _send(http, effect, exchange)
                            body = response.aiter_bytes()
                        case Read():
                            result = await anext(body, b"")
                        case Sleep(seconds):
                            await asyncio.sleep(seconds)
                        case Blocking(function):
                            result = await asyncio.to_thread(function)
                        case Emit(item):
                            yield item
                except (httpx.RequestError, ssl.SSLError) as error:
                    result = error


def _resume(operation: Stream[T], result: object) -> Send | Read | Sleep | Blocking | Emit[T] | None:
    # httpx does not wrap every TLS error.
    if isinstance(result, ssl.SSLError):
        kind = httpx.ConnectError if isinstance(result, ssl.SSLCertVerificationError) else httpx.NetworkError
        result = kind(str(result))
    try:
        return operation.throw(result) if isinstance(result, httpx.RequestError) else operation.send(result)
    except StopIteration:
        return None


def _arguments(send: Send) -> dict[str, Any]:
    timeout = httpx.Timeout(send.silence_seconds, connect=send.connect_seconds)
    length = {} if isinstance(send.body, bytes) else {"Content-Length": str(send.body.stat().st_size)}
    return {"method": send.method, "url": send.url, "headers": {**send.headers, **length}, "timeout": timeout}


async def _send(http: httpx.AsyncClient, send: Send, exchange: AsyncExitStack) -> httpx.Response:
    content: bytes | AsyncIterator[bytes]
    if isinstance(send.body, bytes):
        content = send.body
    else:
        content = await exchange.enter_async_context(aclosing(_parts(exchange.enter_context(send.body.open("rb")))))
    return await exchange.enter_async_context(http.stream(content=content, **_arguments(send)))


async def _parts(file: BinaryIO) -> AsyncGenerator[bytes, None]:
    while part := await asyncio.to_thread(file.read, _UPLOAD_BYTES):
        yield part
