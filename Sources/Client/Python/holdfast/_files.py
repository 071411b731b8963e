# SPDX-License-Identifier: Apache-2.0
"""The operations that upload and download files in constant memory."""

import os
import stat
import uuid
from functools import partial
from pathlib import Path
from typing import BinaryIO, Unpack

import httpx

from ._effects import Blocking, Call, Read
from ._errors import Unreachable
from ._request import Request, check_options, path, query_string
from ._results import FileInfo, Written, read_metadata
from ._session import Session
from ._writes import PutOptions, submit, write_request

_INTERRUPTIONS_MAX = 10


def put_file(
    session: Session, namespace: str, key: str, source: bytes | str | os.PathLike[str], **options: Unpack[PutOptions]
) -> Call[Written]:
    """Upload bytes, or the file at a path. A retry reads the file again, so it must not change meanwhile."""
    check_options(options, PutOptions)
    options.setdefault("content_type", "application/octet-stream")
    body = source if isinstance(source, bytes) else Path(source)
    if isinstance(body, Path) and not stat.S_ISREG(body.stat().st_mode):
        raise ValueError(f"{body} is not a regular file, so a retry could not read it again")
    request = write_request("PUT", path("files", namespace, key), body, options)
    return submit(session, request)


def get_file(
    session: Session, namespace: str, key: str, destination: str | os.PathLike[str], *, site: str | None = None
) -> Call[FileInfo]:
    """Download a file, which replaces `destination` only when it is complete."""
    target = path("files", namespace, key) + query_string({"site": site})
    draft = Path(destination).with_name(f".{uuid.uuid4().hex}.part")
    try:
        with draft.open("xb") as file:
            info = yield from _download(session, target, file)
            yield Blocking(file.flush)
            yield Blocking(partial(os.fsync, file))
        draft.replace(destination)
        return info
    finally:
        draft.unlink(missing_ok=True)


def _download(session: Session, target: str, file: BinaryIO) -> Call[FileInfo]:
    resume: dict[str, str] = {}
    for _ in range(_INTERRUPTIONS_MAX):
        response = yield from session.send(Request("GET", target, {"Accept-Encoding": "identity", **resume}), True)
        # A server that holds another version ignores the range.
        if response.status != 206:
            file.truncate(file.seek(0))
        try:
            while part := (yield Read()):
                yield Blocking(partial(file.write, part))
            raw = read_metadata(response.headers)
            return FileInfo(file.tell(), raw["content_type"], raw["etag"], raw)
        except httpx.RequestError as error:
            cause = error
            resume = {"Range": f"bytes={file.tell()}-", "If-Range": response.headers["ETag"]}
    raise Unreachable(f"the download was interrupted {_INTERRUPTIONS_MAX} times") from cause
