# SPDX-License-Identifier: Apache-2.0
"""Dialling and idle links under broken DNS, captive portals, forgetful NATs and changed seeds."""

import json
import socket
import struct
import subprocess
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import BaseRequestHandler

import pytest
from harness import ExitCode, Mesh, Sandbox, Server, eventually, free_port
from harness.namespaces import isolated
from harness.network.nat import forget_idle_connections


class NameServer:
    """Resolves every name to `answer`: an IPv4 address, "nxdomain", or None for no response."""

    def __init__(self, folder):
        self.answer = "127.0.0.1"
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.53", 53))
        (folder / "resolv.conf").write_text("nameserver 127.0.0.53\noptions timeout:3 attempts:1\n")
        subprocess.run(["mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf"], check=True)
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(512)
            question, answer = query[12 : query.index(0, 12) + 5], self.answer
            exists = answer != "nxdomain"
            has_record = exists and question[-4:-2] == b"\0\1"
            if answer:
                reply = query[:2] + struct.pack("!5H", 0x8180 if exists else 0x8183, 1, has_record, 0, 0) + question
                if has_record:
                    reply += struct.pack("!HHHIH", 0xC00C, 1, 1, 60, 4) + socket.inet_aton(answer)
                self.socket.sendto(reply, client)


class QuietHandler(BaseHTTPRequestHandler):
    """Like most web servers, it sends nothing before it has read a whole line."""

    def log_message(self, *_):
        pass


class Shop(unittest.TestCase):
    def enrol(self, sealed=False):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre, self.shop = self.mesh.join("centre"), self.mesh.join("shop", "s1", sealed=sealed)
        self.port = int(self.centre.address.split(":")[1])

    def web_server(self, host, port, handler=QuietHandler):
        server = self.enterContext(ThreadingHTTPServer((host, port), handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)

    def why(self, subject, code, text=""):
        """Wait until the shop gives this diagnosis, and return all that it says."""

        def probe():
            output = self.shop.ctl("why", subject, "-o", "json", check=False).stdout
            return output and json.loads(output)["code"] == code and text in output and output

        return eventually(probe, f"{code} for {subject}", 30)


class Names(Shop):
    def link_by_name(self, sealed=False):
        self.enrol(sealed)
        self.dns = NameServer(self.sandbox.path)
        self.seed = f"centre.test:{self.port}"
        self.centre.start()
        self.shop.start("--mesh-seeds", self.seed)
        self.shop.wait_for_log("Link up")
        self.wait_until_address_is_saved()

    def wait_until_address_is_saved(self):
        """The shop saves the address independently of logging the link."""
        file = self.shop.data / "addresses"
        eventually(lambda: file.exists() and self.centre.address in file.read_text(), "the saved address")

    def restart(self, answer, wait=True):
        self.shop.stop()
        self.dns.answer = answer
        self.shop.start("--mesh-seeds", self.seed, wait=wait)

    @pytest.mark.root
    @isolated()
    def test_a_restarted_shop_finds_the_centre_whatever_dns_says(self):
        self.link_by_name()
        self.web_server("127.0.0.2", self.port)
        for answer in (None, "0.0.0.0", "127.0.0.3", "127.0.0.2"):
            self.restart(answer)
            self.shop.wait_for_log("Link up")
        self.centre.stop()
        self.why("centre", "web_server", f"last working address ({self.centre.address})")
        self.dns.answer = "nxdomain"
        self.why("centre", "dns_failed", "cannot resolve 'centre.test'")

        self.dns.answer = "127.0.0.4"
        self.centre.address = f"127.0.0.4:{self.port}"
        self.centre.start()
        self.shop.wait_for_log("Link up", 2)
        self.wait_until_address_is_saved()
        self.restart(None)
        self.shop.wait_for_log("Link up")

    @pytest.mark.root
    @isolated()
    def test_a_corrupt_file_is_reported_and_replaced(self):
        self.link_by_name()
        self.shop.stop()
        file = self.shop.data / "addresses"
        file.write_bytes(b"\xff\0 garbage")
        self.restart(None)
        self.shop.wait_for_log("address_cache_failed")
        self.why(self.seed, "dns_failed", "no DNS server answers")
        self.dns.answer = "127.0.0.1"
        eventually(lambda: file.read_bytes() == f"{self.seed} {self.centre.address}\n".encode(), "the new file")

    @pytest.mark.root
    @isolated()
    def test_an_encrypted_server_asks_for_its_key_without_dns(self):
        self.link_by_name(sealed=True)
        eventually((self.shop.data / "keepers").exists, "the centre to hold the key")
        self.shop.stop()
        (self.shop.data / "keepers").unlink(missing_ok=True)
        self.restart(None, wait=False)
        self.shop.wait_for_log("meshctl unlock s1/shop")


class Diagnoses(Shop):
    def test_a_web_server_is_named(self):
        self.enrol()
        self.centre.start()
        port = free_port()
        self.web_server("127.0.0.1", port)
        seeds = [f"127.0.0.1:{self.centre.http_port}", f"127.0.0.1:{port}"]
        self.shop.start("--mesh-seeds", ",".join(seeds))
        for seed in seeds:
            self.assertIn("captive portal", self.why(seed, "web_server"))

    def test_a_closed_connection_explains_the_centre_after_a_restart(self):
        self.enrol()
        self.centre.start()
        self.shop.start("--mesh-seeds", self.centre.address)
        self.why("centre", "in_step")
        self.shop.stop()
        self.centre.stop()
        self.web_server("127.0.0.1", self.port, BaseRequestHandler)
        self.shop.start("--mesh-seeds", self.centre.address)
        self.assertIn(self.centre.address, self.why("centre", "unreachable", "closed without a response"))

    def test_the_advice_after_too_many_secret_rotations_works(self):
        self.enrol()
        self.centre.start()
        for count in range(2, 10):
            self.centre.ctl("keys", "rotate", "secret", f"--keys={self.mesh.keys}", "--confirm=test")
            self.centre.wait_for_log("meshd: ready", count)
        self.shop.start("--mesh-seeds", self.centre.address)
        self.assertIn("meshctl keys send", self.why(self.centre.address, "wrong_mesh"))
        self.shop.ctl("keys", "send", f"--keys={self.mesh.keys}")
        self.shop.wait_for_log("Link up")

    @pytest.mark.root
    @isolated()
    def test_ipv6_addresses_have_brackets(self):
        self.enrol()
        self.centre.address = self.shop.address = f"[::1]:{self.port}"
        self.centre.start()
        self.assertIn(self.centre.address, self.sandbox.run("meshd", *self.shop.flags, check=False).stderr)
        self.shop.address = f"[::1]:{free_port()}"
        self.shop.start("--mesh-seeds", self.centre.address)
        peers = ("peers", "-o", "wide")
        eventually(lambda: self.centre.address in self.shop.ctl(*peers, check=False).stdout, "the address", 10)


class Nat(Shop):
    @pytest.mark.root
    @isolated()
    def test_a_metered_link_that_a_nat_forgets_returns_with_more_frequent_pings(self):
        """KeepAliveTests.swift shows in virtual time that the new interval is used, and keeps the link open."""
        self.enrol()
        self.centre.start()
        self.mesh.namespace(self.centre, "prices", "register")
        forget_idle_connections(7, reset=True)
        self.shop.start("--mesh-seeds", self.centre.address, "--mesh-metered=true", "--mesh-keepalive=8")
        self.shop.wait_for_log("pinging every 4 s")
        self.shop.wait_for_log("Link up", 2)
        self.centre.http("PUT", "/v1/records/prices/tea", {"cents": 250})
        eventually(lambda: self.shop.http("GET", "/v1/records/prices/tea").status == 200, "the price")


class CentralSeeds(Shop):
    def setUp(self):
        self.enrol()
        self.centre.start()
        place = ["--site=hq", "--node=second", "--central", f"--seed={self.centre.address}"]
        self.centre.ctl("ticket", "create", *place, "--out=second.ticket")
        self.second = Server(self.sandbox, "second")
        self.second.ctl("join", "second.ticket", f"--data={self.second.data}")
        self.second.start()
        self.second.wait_for_log("Link up")

    def seeds_become(self, expected):
        def seeds():
            addresses = json.loads(self.second.ctl("discovery", "-o", "json", check=False).stdout)["addresses"]
            return {row["address"] for row in addresses if row["rung"] == "seed"}

        eventually(lambda: seeds() == expected, f"the seeds {expected}", 20)

    def test_its_own_address_replaces_the_previous_seeds(self):
        self.second.ctl("seeds", "set", self.second.address)
        self.seeds_become({self.second.address})

    def test_the_only_survivor_does_not_dial_the_revoked_centre(self):
        eventually(lambda: self.second.http("GET", "/readyz").status == 200, "the first fill")
        self.centre.stop()
        self.second.ctl("revoke", "hq/centre", "--confirm=centre", "--erase")
        self.second.ctl("seeds", "set", self.second.address)
        self.seeds_become(set())
        self.second.stop()
        self.second.start()
        self.seeds_become(set())
        eventually(lambda: self.second.ctl("check", check=False).returncode == ExitCode.SUCCESS, "a healthy centre")

    def test_a_revocation_after_the_change_also_ends_the_dialling(self):
        public = f"127.0.0.1:{free_port()}"
        self.second.ctl("seeds", "set", public, "--yes")
        self.seeds_become({self.centre.address, public})
        self.centre.stop()
        self.second.ctl("revoke", "hq/centre", "--confirm=centre", "--erase")
        self.seeds_become(set())
