# SPDX-License-Identifier: Apache-2.0
"""What the console's tests share: a browser, and the steps that a user takes in it."""

import base64
import functools
import os
import unittest
from pathlib import Path

from harness import Mesh, Sandbox, eventually
from harness.webdriver import chromium
from selenium.common.exceptions import WebDriverException
from selenium.webdriver.common.by import By

OPERATOR = ["_operator:w", "*:w", "_sql"]
SCREENS = {"desktop": (1200, 800), "phone": (390, 800)}


def origin(server, host="127.0.0.1"):
    return f"http://{host}:{server.http_port}"


def token(server, name, allow, **more):
    response = server.admin("POST", "/v1/tokens", {"name": name, "allow": allow, **more})
    assert response.status == 201, response.body
    return response.json()["secret"]


def publish(centre, channel, files, *options):
    directory = centre.sandbox.path / f"channel-{channel}"
    directory.mkdir(exist_ok=True)
    for name, text in files.items():
        (directory / name).write_text(text)
    centre.ctl("content", "publish", channel, directory, "--keys=keys", *options)


def start_with_clock_offset(server, days, *flags):
    # Under libfaketime a Swift program does not see its arguments, so all settings are variables.
    settings = {
        "LD_PRELOAD": next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")),
        "FAKETIME": f"{days:+}d",
        "FAKETIME_DONT_FAKE_MONOTONIC": 1,
        "NO_FAKE_STAT": 1,
    }
    for flag in [*server.flags, *flags]:
        name, value = flag.removeprefix("--").split("=", 1)
        settings[f"MESH_{name.upper().replace('-', '_')}"] = value
    server.wrapper = [f"{name}={value}" for name, value in settings.items()]
    server.start()
    server.wrapper = ()


def on_every_screen(task):
    """Decorate a test so that it runs once at each width. `self.screen` names the current one."""

    @functools.wraps(task)
    def test(self):
        self.addCleanup(self.resize, None)
        for screen in SCREENS:
            with self.subTest(screen):
                self.screen = screen
                self.resize(screen)
                task(self)

    return test


class ConsoleTest(unittest.TestCase):
    """One mesh and one browser for all tests of a class."""

    screen = None

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.mesh = Mesh(cls.sandbox)
        cls.browser = cls.enterClassContext(chromium(cls.sandbox))

    def tearDown(self):
        # A tab that is left open would hide the next test's console, which then stops polling.
        first, *others = self.browser.window_handles
        for window in others:
            self.browser.switch_to.window(window)
            self.browser.close()
        self.browser.switch_to.window(first)
        # Chromium also logs every failed request, and the tests cause those.
        entries = self.browser.get_log("browser")
        self.assertEqual([entry["message"] for entry in entries if entry["source"] != "network"], [])

    def open(self, server, secret=None, host="127.0.0.1"):
        if secret:
            # A new server responds 503 until it has all revocations, and the console signs in only once.
            bearer = {"Authorization": f"Bearer {secret}"}
            eventually(lambda: server.http("GET", "/v1/whoami", headers=bearer).status != 503, "tokens to be accepted")
        self.browser.get("about:blank")
        self.browser.get(f"{origin(server, host)}/ui" + (f"#token={secret}" if secret else ""))
        self.find("//h1")

    def visit(self, address):
        self.browser.execute_script("location.hash = arguments[0]", address)

    def text(self, selector="body"):
        return self.browser.execute_script("return document.querySelector(arguments[0])?.innerText ?? ''", selector)

    def see(self, *texts, within="body"):
        try:
            eventually(lambda: all(text in self.text(within) for text in texts), f"{texts} in {within}")
        except AssertionError as error:
            raise AssertionError(f"{error}; the page shows:\n{self.text()}") from None

    def find(self, xpath):
        return eventually(lambda: self.browser.find_elements(By.XPATH, xpath), xpath)[0]

    def click(self, label, within=""):
        def attempt():
            try:
                self.find(f"{within}//*[self::a or self::button][normalize-space()='{label}']").click()
            except WebDriverException:  # The view was redrawn.
                return False
            return True

        eventually(attempt, f"a click on {label}")

    def confirm(self, label):
        self.click(label, within="//dialog[@open]")
        eventually(lambda: not self.browser.find_elements(By.XPATH, "//dialog[@open]"), "the dialog to close")

    def control(self, name):
        return self.find(f"//*[@name='{name}'][not(self::meta)]")

    def type(self, name, *keys):
        control = self.control(name)
        control.clear()
        control.send_keys(*keys)

    def resize(self, screen, height=None):
        """Emulate one of SCREENS in the current tab, or none."""
        if screen is None:
            self.browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
            return
        width, full = SCREENS[screen]
        metrics = {"width": width, "height": height or full, "deviceScaleFactor": 1, "mobile": False}
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    def look(self, name):
        """Check that the view fits the current screen, or else every screen, and save it if $SCREENSHOTS is set."""
        command = self.browser.execute_cdp_cmd
        for screen in [self.screen] if self.screen else SCREENS:
            self.resize(screen)
            size = self.browser.execute_script(
                "const e = document.documentElement; return [e.scrollWidth, e.scrollHeight]"
            )
            self.assertLessEqual(size[0], SCREENS[screen][0], f"{name} is wider than a {screen}")
            for scheme in ("light", "dark") if "SCREENSHOTS" in os.environ else ():
                self.resize(screen, height=size[1])
                command("Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]})
                image = base64.b64decode(command("Page.captureScreenshot", {})["data"])
                Path(os.environ["SCREENSHOTS"], f"{name}-{screen}-{scheme}.png").write_bytes(image)
        self.resize(self.screen)
