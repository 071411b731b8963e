# SPDX-License-Identifier: Apache-2.0
"""Dumps and backups of the store, and servers that find it missing."""

import re
import shlex

from harness import TOP, Server, eventually
from harness.pgcluster import Centre, url_of

from .suite import StoreTest, put

MISSING = "store is missing or incomplete"
MANUAL = (TOP / "Sources/Documentation/Deploy/PostgreSQL.md").read_text()
DUMP, DROP, CREATE, RESTORE = map(shlex.split, re.findall(r"^    ((?:pg_|dropdb|createdb).*)", MANUAL, re.M))


class Restore(StoreTest):
    def assert_waits(self, host):
        def refuses():
            response = host.http("GET", "/readyz")
            return response.status == 503 and b"see the server's log" in response.body

        eventually(refuses, f"{host.name} to wait for its store")
        self.assertIn("create-store.signal", host.log.read_text())
        self.assert_unavailable(host.http("PUT", "/v1/records/menu/tea", 2))
        self.assertEqual(host.http("GET", "/livez").status, 200)

    def test_holder_and_standby_wait_for_the_restore_of_the_manual(self):
        centre, first = self.serve(standbys=1)
        put(first, "menu/soup", 1)
        for command in (DUMP, DROP, CREATE):
            self.database.tool(*command)
        for host in centre.hosts:
            self.assert_waits(host)
        self.assertEqual(self.database.sql("SELECT to_regnamespace('holdfast')"), "")
        self.database.tool(*RESTORE)
        holder = centre.holder()
        self.expect(holder, "menu", [("soup", 1)])

        # A restore is not over until its last index is built.
        put(holder, "menu/later", 2)
        self.database.drop("DROP SCHEMA holdfast CASCADE")
        steps = self.database.tool("pg_restore", "--list", RESTORE[-1])
        (self.sandbox.path / "steps").write_text(re.sub(".*record_share.*", "", steps))
        self.database.tool(*RESTORE, f"--use-list={self.sandbox.path}/steps")
        for host in centre.hosts:
            host.wait_for_log("record_share does not exist")
        self.database.tool(*RESTORE, "--index=record_share")
        self.expect(centre.holder(), "menu", [("soup", 1)])

    def test_a_standby_takes_over_the_time_of_the_last_backup(self):
        centre, first = self.serve(standbys=1)
        sample = b"\nmesh_backup_age_seconds "
        self.assertNotIn(sample, first.http("GET", "/metrics").body)
        first.ctl("backup", "centre.tar")
        first.stop()
        self.assertIn(sample, centre.holder().http("GET", "/metrics").body)

    def test_a_standby_survives_a_restore_with_clean(self):
        centre, first = self.serve(standbys=1)
        standby = centre.hosts[1]
        put(first, "menu/soup", 1)
        self.database.tool(*DUMP)
        first.process.kill()
        script = self.database.tool("pg_restore", "--clean", "--file=-", RESTORE[-1])
        drops, marker, rest = script.partition("CREATE SCHEMA")
        (self.sandbox.path / "rest.sql").write_text(marker + rest.partition("\\unrestrict")[0])
        self.database.drop(drops[drops.index("DROP INDEX") :])
        self.assert_waits(standby)
        self.database.tool("psql", "--set=ON_ERROR_STOP=1", f"--file={self.sandbox.path}/rest.sql", "holdfast")
        self.expect(centre.holder(), "menu", [("soup", 1)])

    def test_an_empty_database_is_used_only_on_request(self):
        centre, hq = self.serve()
        hq.stop()
        self.database.sql("CREATE DATABASE other OWNER holdfast")
        url = centre.url.removesuffix("holdfast") + "other"
        flags = [f"--store-url={url}", f"--store-number={centre.number}"]
        self.assertIn(MISSING, self.sandbox.run("meshd", *hq.flags, "--check", *flags, check=False).stderr)
        centre.launch(hq, url=url)
        self.assert_waits(hq)
        (hq.data / "create-store.signal").touch()
        self.define(centre.holder())
        self.assertFalse((hq.data / "create-store.signal").exists())
        self.database.sql("DELETE FROM holdfast.store", database="other")
        self.assert_waits(hq)

    def test_check_refuses_a_role_that_cannot_create_the_schema(self):
        hq = self.mesh.join("hq")
        self.database.sql("CREATE DATABASE unowned")
        check = ["meshd", *hq.flags, "--check", f"--store-url={url_of(self.database).removesuffix('holdfast')}unowned"]
        self.assertIn("may not create the schema", self.sandbox.run(*check, check=False).stderr)
        self.database.sql("CREATE SCHEMA holdfast AUTHORIZATION holdfast", database="unowned")
        self.sandbox.run(*check)

    def test_meshctl_backs_up_and_restores(self):
        centre, hq = self.serve()
        self.mesh.namespace(hq, "stock", "counter")
        # More than one part of the archive holds.
        menu = [(f"k{index:03}", f"{index:03}" * 10_000) for index in range(150)]
        for start in range(0, 150, 25):
            writes = [{"op": "put", "key": key, "value": value} for key, value in menu[start : start + 25]]
            self.assertEqual(hq.http("POST", "/v1/batch", {"namespace": "menu", "writes": writes}).status, 200)
        delivery = ("POST", "/v1/records/stock/shirt/increment", {"by": 100}, {"Idempotency-Key": "delivery"})
        self.assertEqual(hq.http(*delivery).status, 200)
        file = self.sandbox.path / "backup.tar"
        hq.ctl("backup", file)

        self.assertEqual(hq.http("DELETE", "/v1/records/menu/k001").status, 200)
        put(hq, "menu/k002", "mistake")
        hq.http(*delivery[:2], {"by": -30}, {"Idempotency-Key": "mistake"})
        for namespace, writes in [("menu", "2 writes"), ("stock", "1 write")]:
            self.assertIn(f"with {writes}", hq.ctl("restore", file, f"--namespace={namespace}", "--yes").stdout)
        self.expect(hq, "menu", menu)
        self.assertEqual(hq.http("GET", "/v1/records/stock/shirt").json(), {"value": 100})
        put(hq, "menu/later", 1)
        hq.stop()

        copy = Server(self.sandbox, "copy")
        copy.ctl("restore", file, f"--data={copy.data}")
        rebuilt = Centre(copy, centre.url, centre.number, standbys=0)
        rebuilt.launch(copy)
        self.assertEqual(copy.process.wait(60), 1)
        self.assertIn("must not replace", copy.log.read_text())
        self.database.sql("CREATE DATABASE rebuilt OWNER holdfast")
        rebuilt.url = centre.url.removesuffix("holdfast") + "rebuilt"
        part = copy.data / "restored-tables/table-3"
        aside = part.rename(self.sandbox.path / "aside")
        rebuilt.launch(copy)
        self.assertEqual(copy.process.wait(60), 1)
        self.assertIn("lacks the file table-3", copy.log.read_text())
        aside.rename(part)
        rebuilt.start()
        self.expect(copy, "menu", menu)
        self.assertEqual(copy.http(*delivery).status, 200)
        self.assertEqual(copy.http("GET", "/v1/records/stock/shirt").json(), {"value": 100})
        self.assertFalse(part.parent.exists())
        self.expect(self.shop(rebuilt), "menu", menu)
