# SPDX-License-Identifier: Apache-2.0
"""meshd --dev, used as its own output suggests."""

import os
import re
import signal
import subprocess
import unittest
from pathlib import Path

from harness import ExitCode, Mesh, Sandbox, Server, eventually, request


class DevMesh(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.sandbox.use_default_loopback()

    def start(self, *flags, name="dev"):
        dev = Server(self.sandbox, name)
        dev.process = self.sandbox.spawn(
            "meshd", "--dev", f"--http-listen=127.0.0.1:{dev.http_port}", *flags, log=dev.log
        )
        self.addCleanup(dev.stop)
        dev.wait_for_log("meshd: ready")
        dev.banner = dev.log.read_text()
        dev.data = Path(re.search(r"Data +(\S+)", dev.banner)[1])
        return dev

    def ctl(self, *arguments, **options):
        return self.sandbox.run("meshctl", *arguments, **options)

    def test_printed_commands_work_and_data_is_removed(self):
        dev = self.start()
        self.assertIn(f"http://127.0.0.1:{dev.http_port}/ui", dev.banner)
        commands = "\n".join(re.findall(r"curl .*", dev.banner))
        self.assertTrue(subprocess.run(commands, shell=True, capture_output=True).stdout.endswith(b'{"cents":450}'))
        merges = {one["name"]: one["merge"] for one in dev.http("GET", "/v1/namespaces").json()["namespaces"]}
        self.assertEqual(merges, {"menu": "register", "orders": "log", "stock": "counter", "products": "fields"})
        self.assertRegex(self.ctl("check").stdout, "^OK")
        self.ctl("namespace", "create", "carts", "--audience=site", "--writers=site", "--merge=register")
        self.assertEqual(dev.http("PUT", "/v1/records/carts/1", 1).status, 201)
        self.assertIn("used by", self.ctl("ticket", "list").stdout)
        dev.process.send_signal(signal.SIGHUP)
        dev.wait_for_log("meshd: ready", 2)
        self.assertEqual(self.ctl("get", "carts", "1").stdout, "1")
        self.assertEqual(dev.stop(signal.SIGINT), ExitCode.SUCCESS)
        self.assertFalse(dev.data.exists())

    def test_named_directory_survives_and_temporary_data_of_a_killed_mesh_does_not(self):
        killed = self.start()
        killed.stop(signal.SIGKILL)
        (self.sandbox.path / "kept").mkdir(0o755)
        for how in (signal.SIGKILL, signal.SIGTERM):
            dev = self.start("--data=kept")
            self.ctl("increment", "stock", "shirt", "5")
            dev.stop(how)
        self.assertFalse(killed.data.exists())
        self.assertEqual(self.start("--data=kept").http("GET", "/v1/records/stock/shirt").json(), {"value": 10})

    def test_refuses_the_directory_of_a_real_server(self):
        real = Mesh(self.sandbox).join("real")
        before = sorted(real.data.iterdir())
        result = self.sandbox.run("meshd", "--dev", *real.flags, check=False)
        self.assertEqual(result.returncode, ExitCode.ERROR)
        self.assertIn("no complete development mesh", result.stderr)
        self.assertEqual(sorted(real.data.iterdir()), before)

    def test_reports_a_directory_that_it_cannot_list(self):
        (self.sandbox.path / "loop").symlink_to("loop")
        result = self.sandbox.run("meshd", "--dev", "--data=loop", check=False)
        self.assertEqual(result.returncode, ExitCode.ERROR)
        self.assertRegex(result.stderr, "cannot list .*loop: Too many levels of symbolic links")

    def test_never_takes_commands_meant_for_another_server(self):
        real = Mesh(self.sandbox).join("real")
        real.start("--http-loopback=open")
        self.start()
        self.ctl("context", "add", "hq", f"--url=http://127.0.0.1:{real.http_port}")
        self.ctl("context", "use", "hq")
        result = self.ctl("check")
        self.assertIn("hq/real", result.stdout)
        self.assertIn("--context dev", result.stderr)
        self.assertIn("dev/dev-1", self.ctl("check", "--context=dev").stdout)
        self.start(name="second")
        self.assertIn("several", self.ctl("status", "--context=dev", check=False).stderr)

    def test_three_nodes_fail_over_and_end_with_their_parent(self):
        dev = self.start("--nodes=3")
        ports = [int(port) for port in re.findall(r"dev-\d +http://127.0.0.1:(\d+)", dev.banner)]
        self.assertEqual(len(self.ctl("peers", "--state=alive", "-o", "name").stdout.split()), 2)
        self.assertEqual(len(dev.http("GET", "/v1/servers").json()["servers"]), 3)
        self.assertEqual(dev.http("PUT", "/v1/records/orders/1?ack=site:3&wait=30s", 1).status, 201)
        os.kill(int(re.search(r"kill (\d+) +# stop dev-1", dev.banner)[1]), signal.SIGKILL)
        dev.wait_for_log("dev-1 stopped")
        self.assertEqual(request(ports[2], "GET", "/v1/records/orders/1").json(), 1)
        self.ctl("put", "orders", "2", "2")
        dev.process.send_signal(signal.SIGUSR1)
        eventually(lambda: dev.http("GET", "/v1/records/orders/2").status == 200, "dev-1 to catch up")
        dev.stop(signal.SIGKILL)
        eventually(lambda: "unknown context" in self.ctl("status", "--context=dev", check=False).stderr, "the shutdown")
