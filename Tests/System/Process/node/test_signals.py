# SPDX-License-Identifier: Apache-2.0
"""A server never loses a request to stop or to reload."""

import os
import signal
import time
import unittest
from contextlib import suppress
from pathlib import Path

from harness import Mesh, Sandbox


def has_signal_source(pid):
    with suppress(FileNotFoundError):
        return any("signalfd" in os.readlink(entry.path) for entry in list(os.scandir(f"/proc/{pid}/fd")))
    return False


class SignalTests(unittest.TestCase):
    def setUp(self):
        self.server = Mesh(self.enterContext(Sandbox())).join("centre")

    def assert_sigterm_ends_it(self):
        self.server.process.terminate()
        self.assertIn(self.server.process.wait(20), (0, -signal.SIGTERM))

    def test_sigterm_ends_a_server_that_is_setting_up_its_signal_handling(self):
        for _ in range(20):
            self.server.start(wait=False)
            process = self.server.process
            while not has_signal_source(process.pid) and process.poll() is None:
                pass
            self.assert_sigterm_ends_it()

    def test_a_reload_during_a_start_is_not_lost(self):
        self.server.start(wait=False)
        process = self.server.process
        # The server sets its umask right after it has taken charge of SIGHUP, and then reads its settings.
        while "Umask:\t0077" not in Path(f"/proc/{process.pid}/status").read_text():
            self.assertIsNone(process.poll(), self.server.log.read_text())
        process.send_signal(signal.SIGHUP)
        self.server.wait_for_log("meshd: ready", 2)

    def test_sigterm_ends_a_server_at_any_moment_of_a_reload(self):
        for step in range(10):
            self.server.start()
            self.server.process.send_signal(signal.SIGHUP)
            time.sleep(step * 0.02)  # Chooses the moment of the reload.
            self.assert_sigterm_ends_it()
