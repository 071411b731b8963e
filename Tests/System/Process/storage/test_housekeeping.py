# SPDX-License-Identifier: Apache-2.0
"""Files shrink after records are removed, and lists stay correct behind tombstones."""

import os
import signal
import sqlite3
import unittest
from contextlib import closing

from harness import Mesh, Sandbox, eventually

MIB = 1 << 20


class Housekeeping(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = cls.mesh.join("centre")
        cls.server.start()

    def write(self, namespace, writes, step):
        for start in range(0, len(writes), step):
            batch = {"namespace": namespace, "writes": writes[start : start + step]}
            self.assertLess(self.server.http("POST", "/v1/batch", batch).status, 300)

    def size(self, name):
        """The bytes of a database and its write-ahead log."""
        return sum((self.server.data / (name + suffix)).stat().st_size for suffix in ("", "-wal"))

    def test_database_shrinks_to_the_history_that_is_kept(self):
        self.mesh.namespace(self.server, "images", "register")
        self.write("images", [{"op": "put", "key": f"k{n}", "text": "x" * 60_000} for n in range(700)], 10)
        self.assertGreater(self.size("mesh.sqlite"), 40 * MIB)
        self.write("images", [{"op": "delete", "key": f"k{n}"} for n in range(1, 700)], 100)
        # A server keeps 16 MiB of its own superseded records, and trims after a later write.
        self.write("images", [{"op": "put", "key": "last", "text": "y"}], 1)
        eventually(lambda: self.size("mesh.sqlite") < 20 * MIB, "the database to shrink")
        self.server.stop(signal.SIGKILL)
        self.server.start()
        records = self.server.http("GET", "/v1/records/images").json()["records"]
        self.assertEqual([(one["key"], len(one["text"])) for one in records], [("k0", 60_000), ("last", 1)])
        self.assertNotIn("Rebuilding", self.server.log.read_text())

    def test_index_shrinks_after_deletions(self):
        self.mesh.namespace(self.server, "notes", "register")
        self.server.ctl("index", "create", "notes", "title")
        keys = [f"k{n:04}" for n in range(1000)]
        self.write("notes", [{"op": "put", "key": key, "value": {"title": os.urandom(200).hex()}} for key in keys], 500)

        def found():
            response = self.server.http("POST", "/v1/query/notes", {"sort": ["title"], "limit": 5})
            return response.status == 200 and [one["key"] for one in response.json()["records"]]

        eventually(found, "the index")
        full = (self.server.data / "index.sqlite").stat
        eventually(lambda: full().st_size > MIB // 2, "the index to be checkpointed")
        before = full().st_size
        self.write("notes", [{"op": "delete", "key": key} for key in keys[:-1]], 500)
        self.assertEqual(found(), keys[-1:])
        eventually(lambda: self.size("index.sqlite") < before // 4, "the index to shrink")
        self.assertEqual(found(), keys[-1:])

    def test_authors_without_records_are_deleted(self):
        def writers():
            with closing(sqlite3.connect(f"file:{self.server.data}/mesh.sqlite?mode=ro", uri=True)) as db:
                return db.execute("SELECT count(DISTINCT node) FROM author").fetchone()[0]

        self.mesh.namespace(self.server, "prices", "register")
        shops = [self.mesh.join(name, name) for name in ("stolen", "honest")]
        for shop in shops:
            shop.start("--mesh-seeds", self.server.address)
            path = f"/v1/records/prices/{shop.name}"
            eventually(lambda s=shop, p=path: s.http("PUT", p, b"1").status == 201, "the namespace")
            eventually(lambda p=path: self.server.http("GET", p).status == 200, "the price")
            shop.stop()
        self.assertEqual(writers(), 3)
        discard = ["--since=2020-01-01T00:00:00Z", "--erase", "--confirm=stolen"]
        self.server.ctl("revoke", "stolen/stolen", f"--keys={self.mesh.keys}", *discard)
        self.server.ctl("digest")
        self.server.stop()
        self.server.start()
        eventually(lambda: writers() == 2, "the author to be deleted")
        self.assertEqual(self.server.http("GET", "/v1/records/prices/honest").status, 200)
