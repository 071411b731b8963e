# SPDX-License-Identifier: Apache-2.0
"""Two partitions that have replaced a centre, and their sites, each with an order that it has not sent."""

from functools import partial
from typing import Any

from harness import Server, eventually

from ..fixture import write
from ..released import linked_partition
from .recording import RecordedServer, Recording, stop

# Two of these names hash into each half of the slots.
SITES: tuple[str, ...] = ("s1", "s2", "s3", "s7")


def order(shop: Server, key: str) -> None:
    path = f"/v1/records/orders/{key}?ack=central"
    retry = {"Idempotency-Key": key}
    eventually(lambda: shop.http("PUT", path, f"{key} of {shop.name}", retry).status in (200, 201), f"order {key}")


def listed(server: Server) -> Any:
    return server.admin("GET", "/v1/partitions").json()


def are_serving(server: Server) -> bool:
    return {one["partition"] for one in listed(server)["partitions"] if one["state"] == "serving"} == {"p1", "p2"}


def split(mesh: Recording, centre: Server) -> list[Server]:
    partitions: list[Server] = [RecordedServer(mesh.sandbox, name) for name in ("p1", "p2")]
    eventually(lambda: not listed(centre)["outdated"], "every server's version")
    into = [f"--into={server.name}={server.address}" for server in partitions]
    options = [f"--keys={mesh.keys}", "--out-dir=tickets", f"--seed={centre.address}"]
    centre.ctl("partition", "split", "hq", *into, *options)
    for server in partitions:
        server.ctl("join", f"tickets/{server.name}.ticket", f"--data={server.data}")
        server.start()
    eventually(lambda: sum(one["state"] == "filling" for one in listed(centre)["partitions"]) == 2, "both to fill")
    eventually(lambda: centre.admin("POST", "/v1/leave").status == 200, "the centre to leave", 180)
    centre.process.wait(60)
    for server in partitions:
        eventually(partial(are_serving, server), "the takeover")
    return partitions


def record(mesh: Recording) -> None:
    centre = mesh.join("centre")
    centre.start()
    mesh.namespace(centre, "orders", "log", "site", "site")
    mesh.namespace(centre, "prices", "register", "all", "central")
    write(centre, "PUT", "prices/soup", 450)
    centre.ctl("token", "create", "--name=office", "--allow=orders:r", "--out=office.token")
    shops = [mesh.join(site, site) for site in SITES]
    for shop in shops:
        shop.start("--mesh-seeds", centre.address)
        order(shop, "before-split")
    partitions = split(mesh, centre)
    for shop in shops:
        order(shop, "after-split")
    expected = {
        # Each is signed into a ticket, so a test must listen there.
        "addresses": {server.name: server.address for server in partitions},
        "ranges": {one["partition"]: one["range"] for one in listed(partitions[0])["partitions"]},
        "sites": {shop.name: eventually(partial(linked_partition, shop), "a link") for shop in shops},
    }
    assert set(expected["sites"].values()) == {"p1", "p2"}, expected
    stop(*partitions)
    for shop in shops:
        write(shop, "PUT", "orders/unsent", f"unsent of {shop.name}")
    stop(*shops)
    mesh.save(expected, "office.token", "p1", "p2", *SITES)
