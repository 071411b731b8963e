#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""loopback.py DIR: the network of a lab without namespaces.

It gives each server in DIR/nodes free ports, writes its settings to DIR/NODE.env, and prints 'ready'. Servers also dial
addresses that they learn by gossip, so each site's links go through an HTTP CONNECT proxy. While DIR/SITE.cut exists,
nothing passes between that site and the others. As with a cut cable, the servers get no error.
The sites in $LAB_SHARED have each other as seeds, and no cut separates them.
"""

import asyncio
import os
import random
import socket
import sys
from asyncio import StreamReader, StreamWriter
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

HOST: str = "127.0.0.1"
# These are below the ephemeral range, so an outgoing connection cannot take the port of a killed server.
# The next 10,000 are the servers' page ports.
PORTS: range = range(10_000, 20_000)


@dataclass(frozen=True)
class Server:
    name: str
    site: str
    mesh_port: int
    http_port: int

    @property
    def address(self) -> str:
        return f"{HOST}:{self.mesh_port}"


def free_ports() -> Iterator[int]:
    for port in random.sample(PORTS, len(PORTS)):
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind((HOST, port))
                udp.bind((HOST, port))
            except OSError:
                continue
        yield port


class Network:
    def __init__(self, directory: Path) -> None:
        ports = free_ports()
        rows = [line.split() for line in (directory / "nodes").read_text().splitlines()]
        self.directory: Path = directory
        self.shared: set[str] = set(os.environ.get("LAB_SHARED", "").split(","))
        self.servers: list[Server] = [Server(row[0], row[1], next(ports), next(ports)) for row in rows]

    async def run(self) -> None:
        sites = {server.site for server in self.servers}
        proxies = {site: await asyncio.start_server(partial(self.tunnel, site), HOST, 0) for site in sites}
        for server in self.servers:
            self.write_settings(server, proxy_port=proxies[server.site].sockets[0].getsockname()[1])
        print("ready", flush=True)
        await asyncio.gather(*(proxy.serve_forever() for proxy in proxies.values()))

    def write_settings(self, server: Server, proxy_port: int) -> None:
        sites = {server.site, "centre"} | (self.shared if server.site in self.shared else set())
        seeds = [other.address for other in self.servers if other != server and other.site in sites]
        settings = [
            "MESH_DISCOVERY_ENABLED=false",
            "MESH_HTTP_ANNOUNCE=false",
            f"MESH_HTTP_LISTEN={HOST}:{server.http_port}",
            f"MESH_HTTP_URLS=http://{HOST}:{server.http_port}",
            f"MESH_MESH_LISTEN={server.address}",
            f"MESH_MESH_PROXY=http://{HOST}:{proxy_port}",
            f"MESH_MESH_SEEDS={','.join(seeds)}",
        ]
        (self.directory / f"{server.name}.env").write_text("\n".join(settings) + "\n")

    async def tunnel(self, site: str, from_client: StreamReader, to_client: StreamWriter) -> None:
        # A failure closes the connection, which the dialling server reports.
        with closing(to_client), suppress(ConnectionError, asyncio.IncompleteReadError):
            request = await from_client.readuntil(b"\r\n\r\n")
            targets = [each for each in self.servers if request.startswith(f"CONNECT {each.address} ".encode())]
            if not targets:
                to_client.write(b"HTTP/1.1 403 Forbidden\r\n\r\n")
                return
            crossed = {site} ^ {targets[0].site}
            if crossed <= self.shared:
                crossed = set()
            await self.wait_until_online(crossed)
            from_server, to_server = await asyncio.open_connection(HOST, targets[0].mesh_port)
            to_client.write(b"HTTP/1.1 200 OK\r\n\r\n")
            await asyncio.gather(self.copy(from_client, to_server, crossed), self.copy(from_server, to_client, crossed))

    async def copy(self, source: StreamReader, sink: StreamWriter, crossed: set[str]) -> None:
        with closing(sink):
            # A reset ends the stream like a close, and the other end learns of neither during a cut.
            with suppress(ConnectionError):
                while data := await source.read(1 << 16):
                    await self.wait_until_online(crossed)
                    sink.write(data)
                    await sink.drain()
            await self.wait_until_online(crossed)

    async def wait_until_online(self, sites: set[str]) -> None:
        while any((self.directory / f"{site}.cut").exists() for site in sites):
            await asyncio.sleep(0.1)


if __name__ == "__main__":
    asyncio.run(Network(Path(sys.argv[1])).run())
