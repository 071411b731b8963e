# SPDX-License-Identifier: Apache-2.0
"""Failures of the database under a running server."""

import os
import subprocess

from harness import eventually
from harness.pgcluster import Database, Fault, Replica, url_of

from .suite import StoreTest, put

ORDERS = "scope = 'orders@site/hq'"
# Fails two of every three transactions that insert a record. A sequence is not rolled back.
CONFLICTS = """
CREATE SEQUENCE attempts; GRANT ALL ON attempts TO holdfast;
CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    CASE nextval('public.attempts') % 3 WHEN 1 THEN RAISE serialization_failure;
    WHEN 2 THEN RAISE deadlock_detected; ELSE RETURN NULL; END CASE;
END $$;
CREATE CONSTRAINT TRIGGER conflict AFTER INSERT ON holdfast.record {timing} FOR EACH ROW
    WHEN (NEW.scope = 'orders@site/hq') EXECUTE FUNCTION conflict();
"""


class Faults(StoreTest):
    def assert_never_restarted(self, server):
        self.assertEqual(server.log.read_text().count("meshd: ready"), 1, server.log.read_text())

    def test_serialization_failures_and_deadlocks_are_retried(self):
        centre, hq = self.serve()
        for key, timing in enumerate(["NOT DEFERRABLE", "INITIALLY DEFERRED"]):
            self.database.sql(CONFLICTS.format(timing=timing))
            status = hq.http("PUT", f"/v1/records/orders/{key}", key).status
            attempts = self.database.sql("SELECT last_value FROM attempts")
            self.database.sql("DROP FUNCTION conflict CASCADE; DROP SEQUENCE attempts")
            self.assertEqual((status, attempts), (201, "3"))
        self.assertEqual(self.rows(centre, ORDERS), 2)

    def test_a_write_counts_once_if_the_connection_is_lost_at_commit(self):
        proxy = self.proxy()
        centre, hq = self.serve(url_of(proxy))
        shop = self.shop(centre)
        faults = [Fault.LOSE_REQUEST, Fault.LOSE_RESPONSE]
        for index, fault in enumerate(faults):
            proxy.arm(fault.name.encode(), fault)
            self.assertEqual(hq.http("PUT", f"/v1/records/menu/{index}", fault.name).status, 201)
            self.assertTrue(proxy.triggered.is_set())
            self.assertEqual(self.rows(centre, "scope = 'menu@all'"), index + 1)
        self.expect(shop, "menu", [(str(index), fault.name) for index, fault in enumerate(faults)])
        self.assert_never_restarted(hq)

    def test_a_commit_that_is_discovered_late_restarts_the_server(self):
        proxy = self.proxy()
        centre, hq = self.serve(url_of(proxy))
        proxy.arm(b"late soup", Fault.LOSE_RESPONSE_AND_DISCONNECT)
        headers = {"Idempotency-Key": "orders/1=late soup"}
        self.assert_unavailable(hq.http("PUT", "/v1/records/orders/1", "late soup", headers))
        proxy.reconnect()
        hq.wait_for_log("reported as failed has committed")
        put(hq, "orders/1", "late soup")
        self.assertEqual(self.rows(centre, ORDERS), 1)

    def test_the_server_responds_503_until_the_database_has_restarted(self):
        centre, hq = self.serve(standbys=1)
        shop = self.shop(centre)
        put(hq, "menu/soup", 1)
        self.assertEqual(hq.http("GET", "/v1/records/menu/soup").status, 200)
        self.expect(shop, "orders", [])
        self.database.stop_between_commits()
        try:
            self.assert_unavailable(hq.http("PUT", "/v1/records/menu/tea", 2))
            eventually(lambda: hq.http("GET", "/v1/records/menu/soup").status == 503, "the cached value to go")
            self.assertEqual([hq.http("GET", path).status for path in ("/readyz", "/livez")], [503, 200])
            self.assert_unavailable(hq.http("GET", "/v1/changes?follow=false"))
            self.assert_unavailable(hq.http("POST", "/v1/changes", {"follow": False}))
            put(shop, "orders/1", "soup")
            eventually(lambda: shop.http("GET", "/v1/status").json()["linked"] == 0, "the lease to expire")
        finally:
            self.database.start()
        put(hq, "menu/tea", 2)
        self.expect(hq, "orders", [("1", "soup")], "?site=s1")
        self.expect(shop, "menu", [("soup", 1), ("tea", 2)])
        self.assert_never_restarted(hq)

    def test_a_read_only_database_serves_reads(self):
        _, hq = self.serve()
        put(hq, "menu/soup", 1)
        self.database.configure("default_transaction_read_only", "on")
        try:
            hq.wait_for_log("read-only transaction")
            self.assert_unavailable(hq.http("PUT", "/v1/records/menu/tea", 2))
            self.expect(hq, "menu", [("soup", 1)])
        finally:
            self.database.configure("default_transaction_read_only", "off")
        put(hq, "menu/tea", 2)
        self.assert_never_restarted(hq)

    def test_a_full_database_refuses_writes_until_it_has_space(self):
        centre, hq = self.serve()
        disk = self.sandbox.path / "disk"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m,mode=700", "none", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", disk], check=True)
        self.database.sql(f"CREATE TABLESPACE small LOCATION '{disk}'")
        self.addCleanup(self.database.sql, "DROP TABLESPACE small")
        self.database.sql("ALTER TABLE holdfast.record SET TABLESPACE small")
        self.addCleanup(self.database.sql, "ALTER TABLE holdfast.record SET TABLESPACE pg_default")
        put(hq, "menu/soup", 1)
        with (disk / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, os.statvfs(disk).f_bavail * os.statvfs(disk).f_frsize)
        large = ("PUT", "/v1/records/orders/1", os.urandom(20_000).hex())
        self.assertEqual(hq.http(*large).json()["code"], "disk_full")
        self.expect(hq, "menu", [("soup", 1)])
        (disk / "ballast").unlink()
        self.assertEqual(hq.http(*large).status, 201)
        self.assertEqual(self.rows(centre, ORDERS), 1)
        self.assert_never_restarted(hq)

    def test_sites_refill_a_lagging_replica_after_its_promotion(self):
        primary = Database(self.sandbox)
        primary.start()
        replica = Replica(primary)
        replica.start()
        self.addCleanup(replica.stop)
        centre, hq = self.serve(url_of(primary, replica))
        shop = self.shop(centre)
        put(shop, "orders/0", 0, "?ack=central")
        put(hq, "menu/before", 0)
        replica.catch_up()
        replica.detach()
        for index in range(1, 5):
            put(shop, f"orders/{index}", index, "?ack=central")
        put(hq, "menu/lost", 1)
        self.expect(shop, "menu", [("before", 0), ("lost", 1)])
        primary.stop()
        self.assertEqual(self.rows(centre, "scope = 'orders@site/s1'", replica), 1)

        replica.promote()
        hq.wait_for_log("promotion of a lagging replica")
        put(hq, "menu/after", 2)
        self.expect(hq, "orders", [(str(index), index) for index in range(5)], "?site=s1")
        for server in (hq, shop):
            self.expect(server, "menu", [("before", 0), ("lost", 1), ("after", 2)])
            self.assertIn(b"store_forks_total 0\n", server.http("GET", "/metrics").body)
        self.assertEqual(self.rows(centre, "scope = 'orders@site/s1'", replica), 5)
