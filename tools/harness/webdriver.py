# SPDX-License-Identifier: Apache-2.0
"""Debian's Chromium, headless, driven through WebDriver. It needs chromium-driver and python3-selenium."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from selenium import webdriver  # type: ignore[import-not-found]

from .browser import FLAGS
from .sandbox import Sandbox

# A name for loopback that the browser does not treat as a secure context, like an address on a LAN.
LAN_HOST = "shop.test"


@contextmanager
def chromium(sandbox: Sandbox) -> Iterator[Any]:
    """A browser that reaches only loopback, and keeps its profile and downloads in the sandbox."""
    options = webdriver.ChromeOptions()
    options.binary_location = "/usr/bin/chromium"
    for argument in (
        *FLAGS,
        "--hide-scrollbars",
        f"--host-resolver-rules=MAP {LAN_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        f"--user-data-dir={sandbox.path / 'profile'}",
        "--window-size=1280,900",
    ):
        options.add_argument(argument)
    options.add_experimental_option("prefs", {"download.default_directory": str(sandbox.path / "downloads")})
    options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
    # By default, a command that gets no response waits for ever.
    webdriver.remote.remote_connection.RemoteConnection.set_timeout(120)
    driver = webdriver.Chrome(service=webdriver.chrome.service.Service("/usr/bin/chromedriver"), options=options)
    try:
        yield driver
    finally:
        driver.quit()
