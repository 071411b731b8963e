# SPDX-License-Identifier: Apache-2.0
"""A server never loses a request to stop."""

import signal
import time
import unittest

from harness import Mesh, Sandbox


class SignalTests(unittest.TestCase):
    def test_sigterm_ends_a_server_at_any_moment_of_a_start_or_reload(self):
        server = Mesh(self.enterContext(Sandbox())).join("centre")
        began = time.monotonic()
        server.start()
        start_seconds = time.monotonic() - began
        server.stop()
        for step in range(40):
            is_reload = step % 4 == 0
            server.start(wait=is_reload)
            if is_reload:
                server.process.send_signal(signal.SIGHUP)
            time.sleep(start_seconds * step / 40 * (2 if is_reload else 1))
            server.process.terminate()
            self.assertIn(server.process.wait(20), (0, -signal.SIGTERM))
