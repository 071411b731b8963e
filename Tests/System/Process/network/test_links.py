# SPDX-License-Identifier: Apache-2.0
"""Links between sites through Debian's tinyproxy, and across an emulated WAN."""

import json
import os
import socket
import subprocess
import sys
import unittest

import pytest
from harness import TOP, Mesh, Sandbox, eventually, free_port


class ProxyTests(unittest.TestCase):
    def setUp(self) -> None:
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre, self.site = self.mesh.join("centre"), self.mesh.join("shop", "s1")
        self.port = free_port()
        self.log = self.sandbox.path / "proxy.log"
        config = self.sandbox.path / "proxy.conf"
        allowed = self.centre.address.split(":")[1]
        config.write_text(f"Listen 127.0.0.1\nPort {self.port}\nConnectPort {allowed}\nBasicAuth shop se-cret\n")
        self.sandbox.spawn("/usr/bin/tinyproxy", "-d", "-c", config, log=self.log)
        eventually(lambda: socket.create_connection(("127.0.0.1", self.port)), "tinyproxy").close()

    def test_records_cross_the_proxy_in_both_directions(self) -> None:
        self.centre.start()
        self.mesh.namespace(self.centre, "menu", "register")
        proxy = f"http://shop:se%2Dcret@localhost:{self.port}/"
        self.site.start("--mesh-seeds", self.centre.address, "--mesh-proxy", proxy, "--mesh-metered=true")
        down, up = os.urandom(60_000), os.urandom(60_000)
        self.centre.http("PUT", "/v1/records/menu/down", down)
        eventually(lambda: self.site.http("GET", "/v1/records/menu/down").body == down, "the centre's record")
        self.site.http("PUT", "/v1/records/menu/up", up)
        eventually(lambda: self.centre.http("GET", "/v1/records/menu/up").body == up, "the site's record")
        self.assertIn(f"CONNECT {self.centre.address}", self.log.read_text())

    def assert_reported(self, proxy: str, seed: str, cause: str) -> None:
        self.site.start("--mesh-seeds", seed, "--mesh-proxy", proxy)
        eventually(lambda: cause in self.site.ctl("status", check=False).stdout, cause, 30)
        self.site.stop()

    def test_status_names_the_cause_of_a_refusal(self) -> None:
        proxy, unused = f"127.0.0.1:{self.port}", f"127.0.0.1:{free_port()}"
        self.assert_reported(proxy, self.centre.address, "requires a valid user and password")
        self.assert_reported(f"shop:se-cret@{proxy}", unused, "forbids CONNECT")
        self.assert_reported(unused, self.centre.address, f"proxy {unused}: Connection refused")

    def test_an_invalid_setting_is_refused_without_showing_the_password(self) -> None:
        for value in ("localhost", "socks5://a:hidden@localhost:1", "http://hidden@localhost:1", "localhost:1/a.pac"):
            result = self.sandbox.run("meshd", *self.site.flags, "--mesh-proxy", value, check=False)
            self.assertIn("mesh.proxy: expected", result.stderr)
            self.assertNotIn("hidden", result.stderr)


@pytest.mark.root
class FaultyNetworkTests(unittest.TestCase):
    def test_a_commit_arrives_despite_dns_and_mtu_faults(self) -> None:
        shape = ["--kbit=1000", "--rtt=0.04", "--loss=0", "--seconds=120"]
        command = [sys.executable, "-m", "wan", "mtu-1000", "mtu-576", "dns-dead", "dns-slow", *shape]
        output = subprocess.check_output(
            command, cwd=TOP / "tools/benchmarks", env=os.environ | {"PYTHONPATH": str(TOP / "tools")}
        )
        cases = json.loads(output)["cases"]
        self.assertEqual(cases[0]["packets_dropped"], 0)
        self.assertGreater(cases[1]["packets_dropped"], 0)
        for case in cases:
            self.assertIsNotNone(case["arrived_s"], case)
