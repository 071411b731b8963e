# SPDX-License-Identifier: Apache-2.0
"""What only the Python package has: its installation, the manual's till, and the checks of its arguments and queue."""

import os
import re
import signal
import subprocess
import sys
import unittest
from pathlib import Path

import pytest
from harness import TOP, Sandbox

from .shop import Shop, url, write

pytestmark = pytest.mark.online

PACKAGE = "Sources/Client/Python"


class Python(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.shop = Shop(cls.sandbox)
        cls.python = cls.sandbox.path / "venv/bin/python"
        subprocess.run([sys.executable, "-m", "venv", cls.sandbox.path / "venv"], check=True)

    def setUp(self):
        self.shop.revive()

    def install(self, source):
        self.pip("install", source)
        self.addCleanup(self.pip, "uninstall", "--yes", "holdfast-client")

    def pip(self, *arguments):
        subprocess.run([self.python, "-m", "pip", "--quiet", "--disable-pip-version-check", *arguments], check=True)

    def start(self, code):
        env = os.environ | {"SERVERS": url(self.shop.a), "TOKEN": self.shop.token}
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        command = [self.python, "-Iu", "-c", code]
        return self.enterContext(subprocess.Popen(command, cwd=self.sandbox.path, env=env, **pipes))

    def test_the_till_of_the_manual_fails_over_with_the_package_from_git(self):
        self.install(f"git+file://{TOP}#subdirectory={PACKAGE}")
        page = (TOP / "Sources/Documentation/Applications/Python.md").read_text()
        [code] = re.findall(r"<!-- file: till.py -->\n```python\n(.*?)```", page, re.DOTALL)
        self.assertLessEqual(len(code.splitlines()), 15)
        self.shop.batch(self.shop.a, [write("increment", "stock/soup", by=10)])
        till = self.start(code)
        print("soup", file=till.stdin, flush=True)
        self.assertRegex(till.stdout.readline(), "^receipt 1 of receipt/s1/a/")
        self.shop.a.stop(signal.SIGKILL)
        self.assertRegex(till.communicate("soup\ntea\n")[0], "^receipt 1 of receipt/s1/b/.*\ntea is sold out\n$")
        self.assertEqual(self.shop.value(self.shop.b, "stock/soup"), {"value": 8})

    def test_a_tls_failure_causes_a_failover_with_the_httpx_of_debian(self):
        servers = [url(self.shop.a).replace("http:", "https:"), url(self.shop.b)]
        read = f"holdfast.AsyncSite({servers}, {self.shop.token!r}).get('carts', 'marker')"
        code = f"import asyncio, holdfast; print(asyncio.run({read}).value)"
        self.assertEqual(subprocess.check_output(["/usr/bin/python3", "-c", code], cwd=TOP / PACKAGE), b"1\n")

    def test_details_with_the_package_from_a_wheel(self):
        self.pip("wheel", "--no-deps", f"--wheel-dir={self.sandbox.path}", TOP / PACKAGE)
        self.install(*self.sandbox.path.glob("*.whl"))
        self.assertEqual(self.start(Path(__file__).with_name("python_details.py").read_text()).wait(120), 0)
