# SPDX-License-Identifier: Apache-2.0
"""A server restarts by exec, which must not leave a client's connection open."""

import signal
import socket
import subprocess
import unittest

from harness import Mesh, Sandbox


class Restart(unittest.TestCase):
    def test_a_socket_that_no_event_loop_owns_is_closed(self):
        sandbox = self.enterContext(Sandbox())
        server = Mesh(sandbox).join("centre")
        # A connection is in this state between its acceptance and its set-up.
        client, unowned = socket.socketpair()
        self.addCleanup(client.close)
        with unowned, server.log.open("wb") as log:
            command = [sandbox.programs / "meshd", *server.flags]
            process = subprocess.Popen(command, env=sandbox.env, stdout=log, stderr=log, pass_fds=[unowned.fileno()])
        server.process = self.enterContext(process)
        self.addCleanup(process.kill)
        server.wait_for_log("meshd: ready")
        process.send_signal(signal.SIGHUP)
        server.wait_for_log("meshd: ready", 2)
        self.assertEqual(client.recv(1, socket.MSG_DONTWAIT), b"")
