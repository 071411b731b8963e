# SPDX-License-Identifier: Apache-2.0
"""A stopped bridge with a backlog, and a sink for each place that holds progress: the mesh, PostgreSQL and NATS."""

import signal
from functools import partial

from harness import eventually
from harness.brokers import Bridge, NatsServer, Postgres
from harness.brokers.nats import Client

from ..fixture import write
from ..released import WEBHOOK_SECRET, Webhook, sinks
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    sandbox, centre, shop = mesh.sandbox, mesh.join("centre"), mesh.join("shop", "s1")
    centre.start()
    shop.start("--mesh-seeds", centre.address)
    mesh.namespace(centre, "meshbridge", "register", "site")
    mesh.namespace(centre, "orders", "log", "site", "site")
    mesh.namespace(centre, "prices", "register")
    eventually(lambda: shop.http("GET", "/v1/records/prices").status == 200, "the policies")
    (sandbox.path / "secret").write_text(WEBHOOK_SECRET)
    database, nats = Postgres(sandbox), NatsServer(sandbox)
    database.start()
    try:
        nats.start()
        with Webhook() as webhook:
            write(shop, "PUT", "orders/1?ack=central", 1)
            write(centre, "PUT", "prices/soup", 450)
            write(centre, "PUT", "prices/stew", 600)
            write(centre, "PUT", "prices/tea", 200)
            bridge = Bridge("recorded", [centre], sinks(webhook, database, nats))

            def has_delivered(count: int) -> bool:
                return all(bridge.metric("events_total", name) >= count for name in bridge.settings["sinks"])

            bridge.start()
            eventually(partial(has_delivered, 4), "the snapshot")
            write(shop, "PUT", "orders/2?ack=central", 2)
            eventually(lambda: any(event.get("subject") == "2" for event in webhook.events), "the change")
            eventually(partial(has_delivered, len(webhook.events)), "the change at every sink")
            assert bridge.stop() == 0, bridge.logs[-1].read_text()

        write(shop, "PUT", "orders/3?ack=central", 3)
        write(centre, "PUT", "prices/soup", 500)
        write(centre, "DELETE", "prices/stew")
        mesh.dump(database, "postgres")
        messages = Client(nats.port).count("RECORDS")
        nats.stop(signal.SIGINT)
    finally:
        database.stop()
    stop(centre, shop)
    files = ["centre", "shop", "recorded.token", "secret", "dump.sql", f"{nats.folder.name}/jetstream"]
    mesh.save({"nats_messages": messages}, *files)
