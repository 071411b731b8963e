# SPDX-License-Identifier: Apache-2.0
"""Retries, unchanged values and polls are confirmed when the replica has their state, whoever wrote it."""

import os
import socket
import socketserver
import threading
import time
from contextlib import suppress

import pytest
from harness import Mesh, Sandbox, eventually

from ..tooling.node import Node, problem

CENTRAL = "?ack=central&wait=30s"
UPLINK_BYTES_PER_SECOND = 200_000
SHIRT = {"name": "Shirt", "cents": 1500}


class SlowUplink(socketserver.StreamRequestHandler):
    """An HTTP CONNECT proxy to the loopback ports in `server.ports`, which limits the rate towards them."""

    def handle(self):
        port = int(self.rfile.readline().split()[1].rpartition(b":")[2])
        while self.rfile.readline().strip():
            pass
        if port not in self.server.ports:
            return
        # Servers stop during the tests, which ends their tunnels.
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as target:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            threading.Thread(target=self.copy_back, args=(target,), daemon=True).start()
            while data := self.rfile.read1(4096):
                target.sendall(data)
                time.sleep(len(data) / UPLINK_BYTES_PER_SECOND)
            target.shutdown(socket.SHUT_RDWR)

    def copy_back(self, target):
        with suppress(OSError):
            while data := target.recv(65536):
                self.connection.sendall(data)
        with suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)


@pytest.fixture(scope="module")
def fleet():
    """The centre, a shop's gateway and its neighbour. Each test leaves them running."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), SlowUplink) as proxy, Sandbox() as sandbox:
        proxy.daemon_threads = True
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        centre = Node(Mesh(sandbox), "centre")
        for name, merge in (("products", "fields"), ("orders", "log"), ("stock", "counter")):
            centre.namespace(name, merge, "site", "site")
        proxy.ports = {centre.link_port}
        gateway = centre.add("a", "york", "--gateway-priority=9", f"--mesh-proxy=127.0.0.1:{proxy.server_address[1]}")
        neighbour = gateway.add("b", "york")
        proxy.ports.add(neighbour.link_port)
        centre.wait_for_output("ask york/b status -o json", '"gateway":"a"')
        yield centre, gateway, neighbour
        proxy.shutdown()


def holders(response):
    return response.status, response.json().get("durable_on")


def wait_for_value(node, path, value):
    eventually(lambda: node.get(path).json() == value, f"{path} to be {value} at {node.name}")


def sell(node, key, query):
    writes = [
        {"namespace": "orders", "op": "put", "key": key, "value": {"pieces": 1}},
        {"namespace": "stock", "op": "increment", "key": key, "by": -1},
    ]
    return node.post("/v1/batch" + query, {"writes": writes}, {"Idempotency-Key": key})


def assert_sold_once(centre, key):
    assert centre.get(f"orders/{key}?site=york").json() == {"pieces": 1}
    assert centre.get(f"stock/{key}?site=york").json() == {"value": -1}


def test_an_object_is_confirmed_only_with_the_field_that_another_server_wrote(fleet):
    centre, gateway, neighbour = fleet
    assert gateway.put("products/shirt" + CENTRAL, {"name": "Draft", "cents": 2000}).status == 201
    centre.stop()
    # The new name is behind this backlog in the gateway's log, while the new price has a log to itself.
    for number in range(12):
        assert gateway.put(f"products/{number}", {"text": os.urandom(30_000).hex()}).status == 201
    assert gateway.put("products/shirt", {"name": "Shirt", "cents": 2000}).status == 200
    wait_for_value(neighbour, "products/shirt", {"name": "Shirt", "cents": 2000})
    offline = neighbour.put("products/shirt?ack=central&wait=0s", SHIRT)
    assert offline.status == 202
    centre.start()
    confirmed = neighbour.get(offline.json()["ask"] + "&wait=30s")
    assert centre.get("products/shirt?site=york").json() == SHIRT
    assert confirmed.status == 200
    assert "hq/centre" in confirmed.json()["durable_on"]


def test_a_retry_at_a_neighbour_is_confirmed_by_the_centre(fleet):
    centre, gateway, neighbour = fleet
    first = sell(gateway, "retried", "?ack=site:2&wait=30s")
    assert holders(first) == (200, ["york/a", "york/b"])
    retry = sell(neighbour, "retried", CENTRAL)
    assert_sold_once(centre, "retried")
    assert (retry.status, retry.json()["etags"]) == (200, first.json()["etags"])
    assert "hq/centre" in retry.json()["durable_on"]


def test_an_unchanged_put_at_a_neighbour_is_confirmed_by_the_centre(fleet):
    centre, gateway, neighbour = fleet
    assert gateway.put("products/same?ack=site:2&wait=30s", SHIRT).status == 201
    unchanged = neighbour.put("products/same" + CENTRAL, SHIRT)
    assert centre.get("products/same?site=york").json() == SHIRT
    assert (unchanged.status, unchanged.json()["sequences"]) == (200, [0])
    assert "hq/centre" in unchanged.json()["durable_on"]


def test_the_poll_of_a_retry_outlasts_a_restart_and_works_only_at_its_server(fleet):
    centre, gateway, neighbour = fleet
    centre.stop()
    assert sell(gateway, "polled", "?ack=site:2&wait=30s").status == 200
    retry = sell(neighbour, "polled", "?ack=central&wait=0s")
    url = retry.json()["ask"]
    assert (retry.status, retry.headers["Location"]) == (202, url)
    # The gateway wrote every version that the URL names.
    assert problem(gateway.get(url)) == (404, "not_found")
    neighbour.kill()
    neighbour.start()
    assert neighbour.get(url + "&wait=100ms").status == 202
    centre.start()
    assert neighbour.get(url + "&wait=30s").status == 200
    assert_sold_once(centre, "polled")


def test_a_replaced_author_is_no_copy(fleet):
    centre = fleet[0]
    survivor = centre.add("c", "leeds")
    author = survivor.add("d", "leeds")
    assert author.put("products/shirt?ack=site:2&wait=30s", SHIRT).status == 201
    author.kill()
    ticket = centre.sandbox.path / "replacement.ticket"
    centre.ctl("replace", "leeds/d", f"--keys={centre.mesh.keys}", f"--out={ticket}", "--confirm=d")
    replacement = survivor.add("replacement", "leeds", ticket=ticket)
    replacement.kill()
    alone = survivor.put("products/shirt?ack=site:2&wait=200ms", SHIRT)
    assert holders(alone) == (202, ["leeds/c"])
    replacement.start()
    assert holders(survivor.get(alone.json()["ask"] + "&wait=30s")) == (200, ["leeds/c", "leeds/d"])
    assert replacement.get("products/shirt").json() == SHIRT
