# SPDX-License-Identifier: Apache-2.0
"""Synchronous replication, and failover behind a pooler."""

from concurrent.futures import ThreadPoolExecutor

from harness import eventually
from harness.pgcluster import Database, PgBouncer, Replica, url_of

from .suite import StoreTest, put

WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
BLOCKED = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'"


class Replicas(StoreTest):
    def lose_synchronous_replica(self):
        self.database.configure("synchronous_standby_names", "absent")
        self.addCleanup(self.database.configure, "synchronous_standby_names", "")

    def test_a_cancelled_wait_for_a_replica_confirms_nothing(self):
        # Not every session sees warnings by default.
        self.database.configure("client_min_messages", "error")
        self.addCleanup(self.database.configure, "client_min_messages", "notice")
        centre = self.centre()
        centre.lease = 300
        centre.start()
        (hq,) = centre.hosts
        self.define(hq)
        put(hq, "orders/0", "tea")
        pool = self.enterContext(ThreadPoolExecutor())
        # The lock holds the write back, so that its commit is the first to wait.
        with self.database.transaction("UPDATE holdfast.tally SET live = live WHERE scope = 'orders@site/hq'"):
            write = pool.submit(hq.http, "PUT", "/v1/records/orders/1?ack=central", "soup")
            eventually(lambda: self.database.sql(BLOCKED) == "1", "the write to reach the database")
            self.lose_synchronous_replica()
        eventually(lambda: self.database.sql(f"SELECT pg_cancel_backend(pid) {WAITING}"), "its commit to wait")
        eventually(lambda: self.rows(centre, "scope = 'orders@site/hq'") == 2, "the local commit")
        eventually(lambda: write.done() or self.database.sql(f"SELECT 1 {WAITING}"), "the next commit")
        self.assertFalse(write.done())
        self.database.configure("synchronous_standby_names", "")
        self.assertEqual(write.result().status, 201)
        self.assertEqual(self.rows(centre, "scope = 'orders@site/hq'"), 2)

    def test_receipt_numbers_survive_a_takeover_and_restart_after_a_lossy_failover(self):
        def number(host, key):
            def attempt():
                response = host.http("PUT", f"/v1/records/orders/{key}?series=till", 1, {"Idempotency-Key": key})
                return response.status == 201 and response.json()["numbers"][0]

            return eventually(attempt, f"the receipt {key}")

        primary = Database(self.sandbox)
        primary.start()
        self.addCleanup(primary.stop)
        replica = Replica(primary)
        replica.start()
        self.addCleanup(replica.stop)
        centre, first = self.serve(url_of(primary, replica), standbys=1)
        receipt = number(first, "a")
        first.stop()
        second = centre.holder(besides=first)
        self.assertEqual(number(second, "a"), receipt)
        replica.catch_up()
        replica.detach()
        self.assertEqual(number(second, "b"), {**receipt, "number": 2})
        primary.stop()
        replica.promote()
        self.assertNotEqual(number(second, "c")["series"], receipt["series"])

    def test_a_wait_for_the_lease_row_leaves_no_session_behind(self):
        centre, hq = self.serve(standbys=1)
        self.lose_synchronous_replica()
        eventually(lambda: self.database.sql(f"SELECT 1 {WAITING}"), "the holder's commit to wait")
        centre.hosts[1].wait_for_log("lock timeout")
        eventually(lambda: self.database.sql(BLOCKED) == "0", "no session to wait for a lock")
        self.database.configure("synchronous_standby_names", "")
        put(centre.holder(), "menu/soup", 1)

    def test_failover_behind_pgbouncer(self):
        primary = Database(self.sandbox)
        primary.start()
        replica = Replica(primary)
        replica.start()
        self.addCleanup(replica.stop)
        poolers = [PgBouncer(replica, name="of-replica"), PgBouncer(primary, name="of-primary")]
        for pooler in poolers:
            pooler.start()
        centre, hq = self.serve(url_of(*poolers))
        put(hq, "menu/soup", 1)
        replica.catch_up()
        primary.stop()
        replica.promote()
        put(hq, "menu/tea", 2)
        self.expect(hq, "menu", [("soup", 1), ("tea", 2)])
        self.assertEqual(self.rows(centre, "scope = 'menu@all'", replica), 2)
