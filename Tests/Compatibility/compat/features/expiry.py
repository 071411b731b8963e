# SPDX-License-Identifier: Apache-2.0
"""Records with a time to live: one that has expired, one that is about to, and some that have days left."""

import time

from harness import eventually

from ..fixture import responses, write
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre = mesh.join("centre")
    shop = mesh.join("shop", "s1")
    centre.start()
    mesh.namespace(centre, "holds", "register", "site", "site")
    mesh.namespace(centre, "carts", "fields", "site", "site")
    shop.start("--mesh-seeds", centre.address)
    eventually(lambda: shop.http("GET", "/v1/records/carts").status == 200, "the policies")
    write(shop, "PUT", "holds/seat/day?ttl=1d", 1)
    write(shop, "PUT", "holds/seat/year?ttl=365d", 2)
    write(shop, "PUT", "holds/seat/permanent?ttl=1d", 3)
    write(shop, "PUT", "holds/seat/permanent", 3)
    write(shop, "PUT", "carts/renewed?ttl=1d", {"soup": 1})
    write(shop, "PATCH", "carts/renewed?ttl=365d", {})
    # While this one runs out, the centre confirms the shop's clock, which gives the other timers a date.
    write(shop, "PUT", "holds/seat/expired?ttl=20s", 4)
    eventually(lambda: shop.http("GET", "/v1/records/holds/seat/expired").status == 404, "the expiry")
    stop(centre)
    served = responses(shop, ["/v1/records/holds?prefix=seat/", "/v1/records/carts"])
    write(shop, "PUT", "holds/brief?ttl=2s", 5)
    started = time.monotonic()
    stop(shop)
    assert time.monotonic() - started < 1.5, "the brief hold may have expired already"
    mesh.save({"shop": served, "time": time.time()}, "centre", "shop")
