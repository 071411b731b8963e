# SPDX-License-Identifier: Apache-2.0
"""A central node whose store is in PostgreSQL: one identity, and a process per host."""

import shutil

from harness import Server, eventually


class Centre:
    """Takes a server that has joined but never started. `hosts[0]` is that server; the others are its standbys."""

    def __init__(self, server: Server, url: str, number: int = 1, standbys: int = 1, lease: int = 5) -> None:
        self.url, self.number, self.lease = url, number, lease
        self.hosts = [server]
        for index in range(standbys):
            standby = Server(server.sandbox, f"{server.name}-standby{index}")
            shutil.copytree(server.data, standby.data)
            self.hosts.append(standby)

    @property
    def seeds(self) -> str:
        return ",".join(host.address for host in self.hosts)

    def launch(self, host: Server, *flags: object, url: str | None = None) -> None:
        """Start one host's process without waiting for it."""
        store = [f"--store-url={url or self.url}", f"--store-number={self.number}", f"--store-lease={self.lease}"]
        host.start(*store, *flags, wait=False)

    def start(self, *flags: object) -> None:
        """Start the first host as the holder, then the standbys."""
        for host in self.hosts:
            self.launch(host, *flags)
            host.wait_for_log("meshd: ready" if host is self.hosts[0] else "waiting as a standby")

    def holder(self, *, besides: Server | None = None) -> Server:
        """Wait for a host that is ready. Name a frozen host in `besides`, because it would not respond."""

        def is_ready(host: Server) -> bool:
            try:
                return host is not besides and host.http("GET", "/readyz").status == 200
            except ConnectionError:
                return False

        return eventually(lambda: next(filter(is_ready, self.hosts), None), "a lease holder")
