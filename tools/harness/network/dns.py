# SPDX-License-Identifier: Apache-2.0
"""Name servers on the site's loopback that resolve every name to the centre."""

import socket
import struct
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path

from .line import CENTRE


def install_resolvers(folder: Path, delays: Sequence[float | None]) -> None:
    """Start one server per delay; None never answers. Needs the private mount namespace of a `Line`."""
    hosts = [f"127.0.0.{53 + index}" for index in range(len(delays))]
    for host, delay in zip(hosts, delays, strict=True):
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind((host, 53))
        threading.Thread(target=serve, args=(server, delay), daemon=True).start()
    config = folder / "resolv.conf"
    config.write_text("".join(f"nameserver {host}\n" for host in hosts))
    subprocess.run(["mount", "--bind", config, "/etc/resolv.conf"], check=True)


def serve(server: socket.socket, delay: float | None) -> None:
    while True:
        query, client = server.recvfrom(512)
        question = query[12 : query.index(0, 12) + 5]
        wants_ipv4 = question[-4:-2] == b"\0\1"
        reply = query[:2] + struct.pack("!5H", 0x8180, 1, wants_ipv4, 0, 0) + question
        if wants_ipv4:
            reply += struct.pack("!HHHIH", 0xC00C, 1, 1, 60, 4) + socket.inet_aton(CENTRE)
        if delay is not None:
            threading.Timer(delay, server.sendto, (reply, client)).start()
