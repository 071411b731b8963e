# SPDX-License-Identifier: Apache-2.0
"""What must still hold in the release build, which is one executable without full Foundation."""

import shutil
import signal
import unittest

from harness import Mesh, Sandbox


class Linking(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.server = Mesh(self.sandbox).join("centre")

    def test_renamed_copies_work(self):
        sandbox, server = self.sandbox, self.server
        daemon = shutil.copy(sandbox.programs / "meshd", sandbox.path / "holdfast")
        client = shutil.copy(sandbox.programs / "meshctl", sandbox.path / "meshd-client")
        server.process = sandbox.spawn(daemon, *server.flags, log=server.log)
        server.wait_for_log("meshd: ready")
        server.process.send_signal(signal.SIGHUP)
        server.wait_for_log("meshd: ready", 2)
        self.assertIn("centre", sandbox.run(client, "status", "--data", server.data, check=False).stdout)
        self.assertIn("USAGE: meshctl", sandbox.run(client.rename(sandbox.path / "hfctl"), "--help").stdout)

    def test_a_file_error_is_logged_in_words(self):
        self.sandbox.run("meshctl", "site", "certificate", "hq", "--host=hq.example", "--keys=keys")
        (self.server.data / "tls-renewal.der").mkdir()
        self.server.start("--http-tls-certificate=hq.crt", "--http-tls-key=hq.key")
        self.server.wait_for_log("Ignoring")
        self.assertIn("renewal.der: Is a directory", self.server.log.read_text())
