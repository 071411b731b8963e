# SPDX-License-Identifier: Apache-2.0
"""Headless Chromium that reaches only loopback."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .sandbox import Sandbox

FLAGS: tuple[str, ...] = (
    *"--headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-proxy-server".split(),
    # Even a headless browser starts processes to draw its toolbar, and one in reserve.
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,WebUIReloadButton,InitialWebUI,"
    "PreloadTopChromeWebUI,SpareRendererForSitePerProcess",
)


@contextmanager
def open_page(sandbox: Sandbox, url: str) -> Iterator[Path]:
    """Show a page, and yield the file that receives its console."""
    log = sandbox.path / "browser.log"
    browser = sandbox.spawn(
        "/usr/bin/chromium",
        *FLAGS,
        *"--enable-logging=stderr --remote-debugging-port=0 --user-data-dir=profile".split(),
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        url,
        log=log,
    )
    try:
        yield log
    finally:
        browser.terminate()
        browser.wait(60)
