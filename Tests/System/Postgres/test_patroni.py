# SPDX-License-Identifier: Apache-2.0
"""A failover of a three-node Patroni cluster with synchronous replication, while the centre takes writes."""

import json
import os
import re
import signal
import sys
import time
from pathlib import Path

import pytest
from harness import eventually, free_port, request
from harness.pgcluster import url_of

from .suite import StoreTest, put

# Patroni's Raft port binds every interface.
pytestmark = [pytest.mark.release, pytest.mark.root]

PROGRAMS = max(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name))


class Member:
    def __init__(self, sandbox, name):
        self.sandbox, self.name = sandbox, name
        self.port, self.api, self.raft = free_port(), free_port(), f"127.0.0.1:{free_port()}"
        self.folder = sandbox.path / name
        self.folder.mkdir()

    def start(self, members):
        api, address = f"127.0.0.1:{self.api}", f"127.0.0.1:{self.port}"
        partners = [other.raft for other in members if other is not self]
        settings = {
            "scope": "test",
            "name": self.name,
            "restapi": {"listen": api, "connect_address": api},
            "raft": {"data_dir": str(self.folder / "raft"), "self_addr": self.raft, "partner_addrs": partners},
            "bootstrap": {
                "dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 8, "synchronous_mode": True},
                "initdb": [{"auth": "trust"}, {"encoding": "UTF8"}, {"locale": "C"}],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(self.folder / "data"),
                "bin_dir": str(PROGRAMS),
                "pgpass": str(self.folder / "pgpass"),
                "parameters": {"unix_socket_directories": ""},
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "postgres"}},
            },
        }
        file = self.folder / "patroni.yml"
        file.write_text(json.dumps(settings))
        user = ["--map-user=65534", "--map-group=65534"]
        self.process = self.sandbox.spawn("/usr/bin/unshare", *user, "/usr/bin/patroni", file, log=self.folder / "log")

    def has_role(self, role):
        return self.process.poll() is None and request(self.api, "GET", f"/{role}").status == 200

    def sql(self, statement):
        self.sandbox.run("/usr/bin/psql", "-X", f"postgresql://postgres@127.0.0.1:{self.port}", "-c", statement)

    def crash(self):
        self.process.kill()
        self.process.wait()
        os.kill(int((self.folder / "data/postmaster.pid").read_text().split()[0]), signal.SIGQUIT)


class Patroni(StoreTest):
    def test_no_acknowledged_write_is_lost_in_a_failover(self):
        members = [Member(self.sandbox, f"pg{index}") for index in range(3)]
        for member in members:
            member.start(members)

        def find(role):
            return eventually(lambda: next((each for each in members if each.has_role(role)), None), role, 180)

        find("synchronous")
        primary = find("primary")
        primary.sql("CREATE ROLE holdfast LOGIN")
        primary.sql("CREATE DATABASE holdfast OWNER holdfast")
        centre, hq = self.serve(url_of(*members))
        shop = self.shop(centre)
        for index in range(20):
            if index == 10:
                primary.crash()
                crashed = time.monotonic()
            put(hq, f"orders/{index}", index)
            if index == 10:
                print(f"writes resumed {time.monotonic() - crashed:.1f} s after the crash", file=sys.stderr)
                # Before the shop can send anything again.
                self.expect(hq, "orders", [(str(each), each) for each in range(11)])
            put(shop, f"orders/{index}", index, "?ack=central")
        self.assertIsNot(find("primary"), primary)
        for query in ("", "?site=s1"):
            self.expect(hq, "orders", [(str(index), index) for index in range(20)], query)
        # The crash can cut off the response to a background commit, and the failover outlasts the wait for it.
        restarts = re.findall(r"lease_lost: (.*)", hq.log.read_text())
        self.assertIn(restarts, ([], ["Restarting because a transaction that was reported as failed has committed"]))
