# SPDX-License-Identifier: Apache-2.0
"""Idle counters are removed, and new namespaces forget their expired keys."""

import uuid

from harness import eventually

from ..changes.test_feed import Consumer
from .test_retention import Site, keys, policy


def increment(server, key, site="s1", **body):
    path = f"/v1/records/seats/{key}/increment?site={site}"
    return server.http("POST", path, body, {"Idempotency-Key": str(uuid.uuid4())})


class Counters(Site):
    def test_idle_seats_go_but_wait_for_the_sale_of_an_offline_shop(self):
        self.create("seats", "counter", "--writers=any")
        self.start(self.shop)
        self.wait_for_keys("seats", [], self.shop)
        for seat in ("free", "late"):
            self.assertEqual(increment(self.shop, seat, by=1).status, 200)
        self.assertEqual(increment(self.centre, "own", site="hq", by=1).status, 200)
        self.wait_for_keys("seats", ["free", "late"], self.centre)
        # With a second writer, the three counters have four records.
        self.assertEqual(increment(self.centre, "free", by=1).status, 200)
        feed = Consumer(namespaces=["seats"])
        feed.read(self.centre)

        self.centre.stop()
        eventually(lambda: increment(self.shop, "late", by=-1, floor=0).status == 200, "the offline sale")
        self.shop.stop()
        self.centre.start()
        warning = self.create("seats", "counter", "--writers=any", "--retain=2s", "--change", "--yes").stderr
        self.assertRegex(warning, r"that have not changed for 2s will be removed .*: \d of 3 now")
        self.wait_for_keys("seats", [], self.centre, site="hq")
        self.assertEqual(keys(self.centre, "seats"), ["free", "late"])

        self.start(self.shop)
        events = []

        def has_seen(kind):
            events.extend(feed.read(self.centre))
            return any((event["type"], event.get("key")) == (kind, "late") for event in events)

        eventually(lambda: has_seen("change"), "the late sale")
        self.assertEqual([event["text"] for event in events if event.get("key") == "late"], ['{"value":0}'])
        self.wait_for_rows("seats", [], self.centre, self.shop)
        eventually(lambda: has_seen("expiry"), "the expiry event")
        eventually(lambda: increment(self.shop, "free", by=-1, floor=0).json()["code"] == "floor", "the refusal")


class Defaults(Site):
    def retention(self, name):
        view = policy(self.centre, name)
        return view.get("retain"), view.get("retain_expired")

    def test_a_script_gives_only_new_namespaces_the_default(self):
        for name, merge, *flags in (("holds", "register"), ("old", "register", "--retain=forever"), ("log", "log")):
            self.create(name, merge, *flags)
            self.assertIn("nothing was signed", self.create(name, merge).stderr)
        self.assertEqual([self.retention(name)[1] for name in ("holds", "old", "log")], ["30d", None, None])
        self.create("holds", "register", "--ack=central", "--change")
        self.assertEqual(self.retention("holds"), (None, "30d"))
        self.create("holds", "register", "--retain=forever", "--change")
        self.assertEqual(self.retention("holds"), (None, None))

    def test_a_fleet_file_gives_only_new_namespaces_the_default(self):
        self.create("old", "register", "--retain=forever")
        file = self.sandbox.path / "fleet.yaml"
        exported = self.centre.ctl("fleet", "export").stdout
        file.write_text(
            exported.replace("namespaces:\n", "namespaces:\n  holds: {audience: site, writers: site, merge: fields}\n")
        )
        self.assertNotIn("namespace old", self.centre.ctl("fleet", "apply").stdout)
        self.assertEqual([self.retention(name) for name in ("holds", "old")], [(None, "30d"), (None, None)])
        self.assertEqual(self.centre.ctl("fleet", "diff").stdout, "")
        self.assertNotIn("retain", self.centre.ctl("fleet", "export").stdout)

    def test_counters_do_not_inherit_the_period_of_another_merge_kind(self):
        self.create("seats", "log", "--retain=9d")
        self.create("seats", "counter", "--change")
        self.assertEqual(self.retention("seats"), (None, None))
