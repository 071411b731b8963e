# SPDX-License-Identifier: Apache-2.0
"""A site that has sold bounded stock with receipt numbers, and has released the rights of its server `b`."""

from harness import eventually

from ..fixture import responses, write
from ..released import rights, sell
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre = mesh.join("centre")
    heir = mesh.join("a", "s1")
    released = mesh.join("b", "s1")
    centre.start()
    mesh.namespace(centre, "stock", "counter", "site", "site")
    mesh.namespace(centre, "receipts", "log", "site", "site")
    heir.start("--mesh-seeds", centre.address)
    heir.wait_until_caught_up()
    released.start("--mesh-seeds", heir.address)
    released.wait_until_caught_up()
    write(heir, "POST", "stock/soup/increment", {"by": 10}, "delivery")
    eventually(lambda: rights(heir) == rights(released) == {"s1/a": 5, "s1/b": 5}, "equal shares")
    sales = {"first": heir, "second": heir, "third": released}
    numbers = {key: sell(server, key).json()["numbers"] for key, server in sales.items()}
    eventually(lambda: rights(heir) == rights(released) == {"s1/a": 3, "s1/b": 4}, "the sales")
    eventually(lambda: heir.http("GET", "/v1/records/receipts/third").status == 200, "the receipt")
    stop(centre, released)
    eventually(lambda: heir.ctl("rights", "release", "s1/b", "--confirm=b", check=False).returncode == 0, "the release")
    served = responses(heir, ["/v1/records/receipts", "/v1/records/stock"])
    expected = {"a": served, "numbers": numbers, "rights": rights(heir), "detects_copies": True}
    stop(heir)
    mesh.save(expected, "a", "b")
