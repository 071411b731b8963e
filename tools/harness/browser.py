# SPDX-License-Identifier: Apache-2.0
"""Headless Chromium that reaches only loopback."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .sandbox import Sandbox


@contextmanager
def open_page(sandbox: Sandbox, url: str) -> Iterator[Path]:
    """Show a page, and yield the file that receives its console."""
    log = sandbox.path / "browser.log"
    browser = sandbox.spawn(
        "/usr/bin/chromium",
        *"--headless --no-sandbox --disable-gpu --disable-dev-shm-usage --enable-logging=stderr".split(),
        *"--remote-debugging-port=0 --user-data-dir=profile --no-proxy-server".split(),
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        url,
        log=log,
    )
    try:
        yield log
    finally:
        browser.terminate()
        browser.wait(60)
