# SPDX-License-Identifier: Apache-2.0
"""The incidents of a shop that sold from an old disk image, and the discarded orders of a revoked server."""

import signal
import time

from harness import Server, eventually

from ..fixture import write
from ..released import incidents
from .recording import Recording, stop


def sell(shop: Server, key: str, ack: str) -> None:
    write(shop, "POST", "stock/seat/increment", {"by": -1, "floor": 0}, f"seat-{key}")
    write(shop, "PUT", f"receipts/{key}?series=till&ack={ack}&wait=30s", {}, key)


def roll_back(centre: Server, shop: Server) -> None:
    write(shop, "POST", "stock/seat/increment", {"by": 2}, "delivery")
    sell(shop, "first", "central")
    stop(shop)
    image = {path: path.read_bytes() for path in shop.data.glob("mesh.sqlite*")}
    shop.start()
    sell(shop, "before", "central")
    eventually(lambda: centre.http("GET", "/v1/records/stock/seat?site=s1").json() == {"value": 0}, "the sales")
    stop(centre, shop)
    for path, content in image.items():
        path.write_bytes(content)
    shop.start()
    sell(shop, "after", "local")
    centre.start()


def revoke(centre: Server, broken: Server, keeper: Server) -> None:
    write(broken, "PUT", "receipts/kept?ack=central&wait=30s", 1)
    stop(centre)
    write(broken, "PUT", "receipts/lost?ack=site:2&wait=30s", {"soup": 1})
    broken.stop(signal.SIGKILL)
    stop(keeper)
    centre.start()
    centre.ctl("revoke", "s2/broken", "--reason=broken", "--confirm=broken")
    keeper.start("--mesh-seeds", centre.address)


def record(mesh: Recording) -> None:
    centre, shop = mesh.join("centre"), mesh.join("shop", "s1")
    keeper, broken = mesh.join("keeper", "s2"), mesh.join("broken", "s2")
    centre.start()
    mesh.namespace(centre, "stock", "counter", "site", "site")
    mesh.namespace(centre, "receipts", "log", "site", "site")
    for server, seeds in ((shop, [centre]), (keeper, [centre]), (broken, [centre, keeper])):
        server.start("--mesh-seeds", ",".join(seed.address for seed in seeds))
        server.wait_until_caught_up()
    revoke(centre, broken, keeper)
    roll_back(centre, shop)
    kinds = {"rollback", "number_repeated", "floor_breached", "discarded"}
    eventually(lambda: incidents(centre).keys() == kinds, "the incidents", 120)
    centre.ctl("incidents", "ack", incidents(centre)["number_repeated"]["id"])
    eventually(lambda: "acknowledged" in incidents(shop).get("number_repeated", {}), "the acknowledgement")
    stop(centre)
    expected = {server.name: incidents(server) for server in (shop, keeper)}
    stop(shop, keeper)
    centre.start()
    expected["centre"] = incidents(centre)
    stop(centre)
    mesh.save({"incidents": expected, "time": time.time()}, "centre", "shop", "keeper")
