# SPDX-License-Identifier: Apache-2.0
"""meshd under the package's systemd unit, without systemd running. Needs systemd-analyze and libseccomp."""

import signal
import socket
import unittest

from harness import BIN, TOP, ExitCode, Mesh, Sandbox

CONFINE = TOP / "tools/packaging/tests/confine.py"
UNIT = TOP / "tools/packaging/holdfast.service"


class UnitTests(unittest.TestCase):
    def setUp(self) -> None:
        self.sandbox = self.enterContext(Sandbox())

    def test_filter_denies_resource_calls(self) -> None:
        ionice = ["-c", "ionice -c 3 true"]
        self.sandbox.run("/bin/sh", *ionice)
        self.sandbox.env["LC_ALL"] = "C"
        denied = self.sandbox.run(CONFINE, UNIT, "/bin/sh", *ionice, check=False)
        self.assertIn("Operation not permitted", denied.stderr)

    def test_server_works_under_the_filter(self) -> None:
        mesh = Mesh(self.sandbox)
        server = mesh.join("centre")
        meshd = [UNIT, BIN / "meshd", *server.flags]
        self.sandbox.env["LIBDISPATCH_LOG"] = "stderr"  # syslog by default
        server.process = self.sandbox.spawn(CONFINE, *meshd, log=server.log)
        server.wait_for_log("meshd: ready")

        mesh.namespace(server, "menu", "register")
        server.ctl("index", "create", "menu", "cents:number")
        for key, cents in (("soup", 450), ("steak", 1900)):
            self.assertEqual(server.http("PUT", f"/v1/records/menu/{key}", {"cents": cents}).status, 201)
        self.assertEqual(server.ctl("query", "menu", "cents=lt.500", "-o", "name").stdout.split(), ["soup"])
        self.assertIn("2350", server.ctl("sql", "SELECT sum(cents) FROM menu").stdout)

        # The unit's two ExecReload commands.
        self.sandbox.run(CONFINE, *meshd, "--check")
        server.process.send_signal(signal.SIGHUP)
        server.wait_for_log("meshd: ready", count=2)
        self.assertEqual(server.http("GET", "/v1/records/menu/soup").json(), {"cents": 450})
        self.assertEqual(server.stop(), ExitCode.SUCCESS)
        self.assertNotRegex(server.log.read_text(), r"errno=1\b|not permitted")

    def test_locked_server_completes_its_start_and_feeds_the_watchdog(self) -> None:
        server = Mesh(self.sandbox).join("till-1", site="shop", sealed=True)
        manager = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        manager.bind(str(self.sandbox.path / "notify"))
        manager.settimeout(60)
        self.sandbox.env |= {"NOTIFY_SOCKET": manager.getsockname(), "WATCHDOG_USEC": "300000"}
        server.start(wait=False)
        self.assertRegex(manager.recv(256), b"^STATUS=locked")
        self.assertEqual([manager.recv(256) for _ in range(3)], [b"READY=1", b"WATCHDOG=1", b"WATCHDOG=1"])
