# SPDX-License-Identifier: Apache-2.0
"""The queue of each client, with waiting writes, a refused one, and one that the server has already applied."""

from ..clients import QUEUES, run_till
from ..fixture import NAMESPACES
from .recording import Recording, fixed_port, stop


def record(mesh: Recording) -> None:
    centre = mesh.join("centre")
    # IndexedDB belongs to an origin, so a test must serve the page at the same port.
    centre.http_port = fixed_port()
    centre.start()
    for name, merge in NAMESPACES.items():
        mesh.namespace(centre, name, merge)
    centre.ctl("token", "create", "--name=till", "--allow=*:w", "--out=till.token")
    counts = {client: run_till(client, "fill", centre, mesh.source) for client in QUEUES}
    stop(centre)
    mesh.save({"counts": counts, "port": centre.http_port}, "centre", "till.token", *QUEUES.values())
