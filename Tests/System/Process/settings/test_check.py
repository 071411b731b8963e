# SPDX-License-Identifier: Apache-2.0
"""meshd --check agrees with a real start, and a reload never stops a working server."""

import signal
import socket
import unittest
from pathlib import Path

from harness import ExitCode, Mesh, Sandbox


class Check(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.server = Mesh(self.sandbox).join("centre")

    def taken(self, kind=socket.SOCK_STREAM):
        holder = self.enterContext(socket.socket(type=kind))
        holder.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{holder.getsockname()[1]}"

    def assert_both_fail(self, cause, *flags):
        with self.subTest(cause=cause, flags=flags):
            check = self.sandbox.run("meshd", "--check", *self.server.flags, *flags, check=False)
            self.assertNotEqual(check.returncode, ExitCode.SUCCESS)
            self.assertIn(cause, check.stderr)
            start = self.sandbox.run("meshd", *self.server.flags, *flags, check=False)
            self.assertEqual(start.returncode, check.returncode, start.stderr)

    def test_settings_that_stop_a_start(self):
        self.assert_both_fail("http.tls", "--http-tls-certificate=no.crt", "--http-tls-key=no.key")
        for name in ("http", "mesh", "content", "metrics"):
            self.assert_both_fail(f"{name}.listen", f"--{name}-listen={self.taken()}")
        self.assert_both_fail("mesh.listen", f"--mesh-listen={self.taken(socket.SOCK_DGRAM)}")
        self.assert_both_fail("both use port", f"--metrics-listen={self.server.address}")
        self.assert_both_fail("content.directory", "--content-directory=keys/root/content")
        self.assert_both_fail("content.directory", "--content-directory=/proc/content")
        self.assert_both_fail("no server has joined", "--data=nothing")
        self.assert_both_fail("admin socket", "--data=" + "d" * 100)
        self.assert_both_fail("join.ticket", "--data=nothing", "--join-ticket=keys/root")
        self.assert_both_fail("join.ticket: cannot read keys: Is a directory", "--data=nothing", "--join-ticket=keys")

    def test_files_that_stop_a_start(self):
        self.server.data.chmod(0o755)
        self.assert_both_fail("chmod")
        self.server.data.chmod(0o700)
        (self.server.data / "node.key").unlink()
        self.assert_both_fail("node.key")

    def test_reload(self):
        settings = self.sandbox.path / "mesh.yaml"
        settings.write_text("http:\n  loopback: open\n")
        self.sandbox.use_default_loopback()
        self.server.start(f"--config={settings}")
        self.sandbox.run("meshd", "--check", *self.server.flags)
        bad = ["http:\n  tls:\n    certificate: no.crt\n    key: no.key\n", f"metrics:\n  listen: {self.taken()}\n"]
        for count, text in enumerate(bad, 1):
            settings.write_text(text)
            self.server.process.send_signal(signal.SIGHUP)
            self.server.wait_for_log("settings_wrong", count)
            self.assertEqual(self.server.http("GET", "/readyz").status, 200)
        self.assertEqual(self.server.http("GET", "/v1/status").status, 200)
        settings.write_text("http:\n  loopback: token\n")
        self.server.process.send_signal(signal.SIGHUP)
        self.server.wait_for_log("meshd: ready", 2)
        self.assertEqual(self.server.http("GET", "/v1/status").status, 401)
        self.assertEqual(Path(f"/proc/{self.server.process.pid}/comm").read_text(), "meshd\n")
