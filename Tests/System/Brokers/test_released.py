# SPDX-License-Identifier: Apache-2.0
"""Today's meshbridge resumes from the progress that each release kept in the mesh, in PostgreSQL and in NATS."""

import json
import sys

from harness import TOP, Server, eventually
from harness.brokers import Bridge, NatsServer, Postgres
from harness.brokers.nats import Client
from harness.brokers.servers import USER

sys.path.append(str(TOP / "Tests/Compatibility"))
from compat.released import ReleaseTest, Webhook, load_dump, sinks

# Written after the release's bridge had stopped.
BACKLOG = [
    ("holdfast.entry.appended", "3", 3),
    ("holdfast.record.deleted", "stew", None),
    ("holdfast.record.updated", "soup", 500),
]
NEW = ("holdfast.entry.appended", "4", 4)


def summary(events):
    return sorted(((event["type"], event.get("subject"), event.get("data")) for event in events), key=str)


class ReleasedProgress(ReleaseTest):
    def test_each_sink_resumes_without_loss_or_repetition(self):
        self.for_each_release("bridge", self.start_targets)

    def start_targets(self, sandbox, expected):
        database, nats = Postgres(sandbox), NatsServer(sandbox, name="nats")
        (sandbox.path / "natsserver/jetstream").rename(nats.folder / "jetstream")
        nats.start()
        database.start()
        try:
            load_dump(database, "postgres")
            with Webhook() as webhook:
                self.resume(sandbox, expected, webhook, database, nats)
        finally:
            database.stop()

    def resume(self, sandbox, expected, webhook, database, nats):
        def rows():
            target = ["-h", database.folder, "-p", database.port, "-U", USER, "-d", "postgres"]
            query = "SELECT key, value FROM records ORDER BY key"
            return sandbox.run("/usr/bin/psql", "-XAt", *target, "-c", query).stdout.split()

        def messages():
            client = Client(nats.port)
            with client.socket, client.reader:
                bodies = list(client.bodies("RECORDS"))
            return [json.loads(body) for body in bodies[expected["nats_messages"] :]]

        self.assertEqual(rows(), ["1|1", "2|2", "soup|450", "stew|600", "tea|200"])
        centre, shop = Server(sandbox, "centre"), Server(sandbox, "shop")
        centre.start()
        shop.start("--mesh-seeds", centre.address)
        # The harness makes a token for a new name. The release's name and token replace them.
        bridge = Bridge("today", [centre], sinks(webhook, database, nats))
        bridge.settings["name"] = "recorded"
        bridge.settings["mesh"]["token_file"] = "recorded.token"
        bridge.start()

        def handled():
            return {name: bridge.metric("events_total", name) for name in bridge.settings["sinks"]}

        eventually(lambda: min(handled().values()) >= len(BACKLOG), "the backlog")
        self.assertEqual(shop.http("PUT", "/v1/records/orders/4", 4).status, 201)
        wanted = sorted([*BACKLOG, NEW], key=str)
        eventually(lambda: NEW in summary(webhook.events) and NEW in summary(messages()), "the new order")
        eventually(lambda: "4|4" in rows() and min(handled().values()) >= len(wanted), "the new row")
        self.assertEqual(summary(webhook.events), wanted)
        self.assertEqual(summary(messages()), wanted)
        self.assertEqual(rows(), ["1|1", "2|2", "3|3", "4|4", "soup|500", "tea|200"])
        # A restart from the beginning would leave the same rows, and NATS may drop repeated messages.
        self.assertEqual(handled(), dict.fromkeys(("webhook", "postgres", "nats"), len(wanted)))
