# SPDX-License-Identifier: Apache-2.0
"""A server restarts by exec, which closes its clients' connections and is invisible to its parent."""

import signal
import socket
import subprocess
import time
import unittest

from harness import Mesh, Sandbox

# This library moves an inherited socket to a new descriptor during the start, so that it counts as the server's own.
ADOPT = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static int adopted = -1;
__attribute__((constructor)) static void start(void) {
    if (getenv("ADOPT")) adopted = atoi(getenv("ADOPT"));
    unsetenv("ADOPT");
}
int listen(int socket, int backlog) {
    int old = __atomic_exchange_n(&adopted, -1, __ATOMIC_SEQ_CST);
    if (old >= 0 && dup(old) >= 0) close(old);
    return syscall(SYS_listen, socket, backlog);
}
"""


class Restart(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.server = Mesh(self.sandbox).join("centre")
        self.ours, self.theirs = map(self.enterContext, socket.socketpair())

    def start(self, **variables):
        with self.theirs, self.server.log.open("wb") as log:
            process = subprocess.Popen(
                [self.sandbox.programs / "meshd", *self.server.flags],
                env=self.sandbox.env | variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[self.theirs.fileno()],
            )
        self.server.process = self.enterContext(process)
        self.addCleanup(process.kill)
        self.server.wait_for_log("meshd: ready")

    def reload(self):
        self.server.process.send_signal(signal.SIGHUP)
        self.server.wait_for_log("meshd: ready", 2)

    def is_open(self):
        try:
            return self.ours.recv(1, socket.MSG_DONTWAIT) != b""
        except BlockingIOError:
            return True

    def test_a_socket_that_no_event_loop_owns_is_closed(self):
        """A connection is in this state between its acceptance and its set-up."""
        library = self.sandbox.path / "adopt.so"
        subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-o", library, "-"], input=ADOPT, text=True, check=True)
        self.start(LD_PRELOAD=str(library), ADOPT=str(self.theirs.fileno()))
        self.assertTrue(self.is_open())
        self.reload()
        self.assertFalse(self.is_open())

    def test_a_socket_of_the_parent_stays_open(self):
        self.start()
        self.reload()
        self.assertTrue(self.is_open())

    def test_a_reload_during_a_restart_does_not_end_the_server(self):
        self.start()
        deadline = time.monotonic() + 120
        while self.server.log.read_text().count("meshd: ready") <= 10:
            self.assertIsNone(self.server.process.poll(), self.server.log.read_text())
            self.assertLess(time.monotonic(), deadline, self.server.log.read_text())
            self.server.process.send_signal(signal.SIGHUP)
            time.sleep(0.002)
        # Another restart may be under way, and a new process has no handler yet.
        self.assertIn(self.server.stop(), (0, -signal.SIGTERM))
