# SPDX-License-Identifier: Apache-2.0
"""The sides of a comparison: running servers, and the load that they get."""

import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from itertools import islice

from benchbed import Bed
from harness import Response, Server, eventually
from load import KEYS, SLOW_SYNC_US, Load, Result, slow_disk_wrapper
from peers import JetStream, Nginx, event_loops

from .meters import AllocationCounter

NAMESPACES = {"rec": "register", "count": "counter", "orders": "log"}


class Subject(ABC):
    least_syncs: float = 0
    """With fewer syncs per operation, it is not as durable as the comparison claims."""
    least_median_us: float = 0
    """This replaces `least_syncs` on the model disk, whose syncs the kernel does not count."""

    @abstractmethod
    def pids(self) -> list[int]:
        """The processes whose work counts."""

    @abstractmethod
    def run(self, seconds: float) -> Result:
        """One round. A subject with a fixed amount of work ignores `seconds`."""

    def prepare(self) -> None:
        """Unmeasured work before each round."""
        return None

    def verify(self) -> None:
        """Unmeasured checks after each round."""
        return None

    def warm_up(self) -> None:
        self.run(0.3)

    def count_allocations(self) -> AllocationCounter | None:
        """Restart with a counter. The peers have allocators of their own, and return None."""
        return None


class Site(Subject):
    """Linked Holdfast servers of one site. The first gets the load."""

    def __init__(self, bed: Bed, load: Load, connections: int = 1, servers: int = 1, slow_disk: bool = False) -> None:
        self.bed, self.load, self.connections = bed, load, connections
        if not load.request.startswith("GET"):
            self.least_syncs = (2 if "ack=site:2" in load.request else 1) / connections
        self.servers = [bed.mesh.join(f"s{number}", central=number == 0) for number in range(servers)]
        self.first: Server = self.servers[0]
        if slow_disk:
            self.least_syncs = 0
            self.least_median_us = SLOW_SYNC_US
            for server in self.servers:
                server.wrapper = slow_disk_wrapper()
        self.start()
        for name, merge in NAMESPACES.items():
            bed.mesh.namespace(self.first, name, merge)

    def start(self) -> None:
        for number, server in enumerate(self.servers):
            server.start(*(f"--mesh-seeds={other.address}" for other in self.servers[:number]))
        linked = f"\nmesh_links {len(self.servers) - 1}\n".encode()
        eventually(lambda: linked in self.send("GET", "/metrics").body, "the site's links")

    def send(self, method: str, path: str, body: object = None) -> Response:
        response = self.first.http(method, path, body)
        if response.status not in (200, 201):
            raise RuntimeError(f"{method} {path}: {response.status} {response.body!r}")
        return response

    def fill(self, namespace: str, records: Iterable[tuple[str, object]]) -> None:
        writes = ({"op": "put", "key": key, "value": value} for key, value in records)
        while batch := list(islice(writes, 1000)):
            self.send("POST", "/v1/batch", {"namespace": namespace, "writes": batch})

    def pids(self) -> list[int]:
        return [server.process.pid for server in self.servers]

    def run(self, seconds: float) -> Result:
        return self.load.run(self.first.http_port, self.connections, seconds=seconds)

    def warm_up(self) -> None:
        if "{keyindex}" in self.load.request:
            self.load.run(self.first.http_port, self.connections, requests=min(self.load.keys, KEYS))
        super().warm_up()

    def count_allocations(self) -> AllocationCounter:
        counter = AllocationCounter()
        self.bed.env |= counter.environment
        for server in self.servers:
            server.stop()
        self.start()
        time.sleep(1)  # The work that follows a start would be counted.
        self.warm_up()
        return counter


class Nats(Subject):
    def __init__(self, bed: Bed, load: Load, connections: int = 1, replicas: int = 1, slow_disk: bool = False) -> None:
        self.stream: JetStream = JetStream(bed, replicas, wrapper=slow_disk_wrapper() if slow_disk else ())
        self.load: Load = load
        self.connections: int = connections
        self.least_syncs = 0 if slow_disk else replicas / connections
        self.least_median_us = SLOW_SYNC_US if slow_disk else 0

    def pids(self) -> list[int]:
        return [process.pid for process in self.stream.processes.values()]

    def run(self, seconds: float) -> Result:
        return self.load.run(self.stream.port, self.connections, seconds=seconds)


class StaticFiles(Subject):
    """nginx, with a worker for each event loop of the build's meshd."""

    def __init__(self, bed: Bed, load: Load, connections: int, files: Mapping[str, str], settings: str = "") -> None:
        self.load, self.connections = load, connections
        meshd = bed.mesh.join("probe")
        meshd.start()
        self.nginx = Nginx(bed, event_loops(meshd.process.pid), settings)
        meshd.stop()
        for name, text in files.items():
            (self.nginx.folder / name).write_text(text)
        self.nginx.start()

    def pids(self) -> list[int]:
        return self.nginx.worker_pids()

    def run(self, seconds: float) -> Result:
        return self.load.run(self.nginx.port, self.connections, seconds=seconds)
