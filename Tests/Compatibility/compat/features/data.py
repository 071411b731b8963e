# SPDX-License-Identifier: Apache-2.0
"""The data directories of a centre, a shop that was killed, and a sealed server."""

import signal

from ..fixture import populate, responses, write
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre, shop, sealed = populate(mesh)
    expected = {server.name: responses(server) for server in (centre, shop, sealed)}
    stop(centre)
    # A kill leaves this server's latest commits in the write-ahead log.
    shop.stop(signal.SIGKILL)
    # No peer has this order, so it cannot come back by replication.
    write(sealed, "PUT", "orders/unsent", {"soup": 3})
    stop(sealed)
    mesh.save(expected, "till.token", "centre", "shop", "sealed")
