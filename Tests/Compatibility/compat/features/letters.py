# SPDX-License-Identifier: Apache-2.0
"""The dead letters of a sink and of a source, and a request to discard one that the bridge has not seen."""

import json
import signal

from harness import eventually
from harness.brokers import Bridge, NatsServer
from harness.brokers.nats import Client

from ..fixture import write
from ..released import LARGE, WEBHOOK_SECRET, Webhook, dead_letters, letter_connectors
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre = mesh.join("centre")
    centre.start()
    mesh.namespace(centre, "meshbridge", "register", "site")
    mesh.namespace(centre, "orders", "log")
    mesh.namespace(centre, "prices", "register")
    assert centre.admin("PUT", "/v1/schemas/prices", {"type": "number", "minimum": 100}).status == 204
    (mesh.sandbox.path / "secret").write_text(WEBHOOK_SECRET)
    nats = NatsServer(mesh.sandbox)
    nats.start()
    with Webhook(status=422) as webhook:
        bridge = Bridge("recorded", [centre], *letter_connectors(webhook, nats))
        bridge.start()
        for name in ("in", "out"):
            bridge.wait_for("running", name)
        status = ["bridge", "status", "-o", "json"]
        eventually(lambda: len(json.loads(centre.ctl(*status, check=False).stdout)["connectors"]) == 2, "the reports")
        for key, value in {"small": 1, "large": LARGE, "discarded": 3}.items():
            write(centre, "PUT", f"orders/{key}", value)
        client = Client(nats.port)
        # Only the last message passes the schema, and it supersedes the one before it.
        for key, value in [("soup", 1), ("soup", 2), ("large", LARGE), ("tea", 3), ("tea", 200)]:
            assert "error" not in client.request(f"prices.{key}", json.dumps(value).encode())
        eventually(lambda: centre.http("GET", "/v1/records/prices/tea").status == 200, "the valid price")
        eventually(lambda: [len(dead_letters(centre, name)) for name in ("in", "out")] == [4, 3], "the letters")
        assert bridge.stop() == 0, bridge.logs[-1].read_text()
    expected = {name: dead_letters(centre, name) for name in ("in", "out")}
    centre.ctl("bridge", "discard", "recorded/out", expected["out"][-1]["id"])
    assert "error" not in client.request("prices.unread", b"300")
    nats.stop(signal.SIGINT)
    stop(centre)
    mesh.save(expected, "centre", "recorded.token", "secret", "natsserver/jetstream")
