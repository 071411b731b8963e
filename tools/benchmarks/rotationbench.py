#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Key rotations in fleets of BENCH_SERVERS (3000,30000) enrolled servers; 'tools/bench rotation' calls it.

One central server and one shop run. The others are offline: the centre has their certificates, approvals and last
reports, and a group change and an erasure for each site of three (meshbench/EnrolledFleet.swift).

Each role in BENCH_ROLES (enrol,revoke,secret) is rotated in turn. The command's time includes the centre's restart.
The shop's time runs from then until the centre has acknowledged its next order. The last line is one JSON object.
"""

import json
import os
import resource
import time

from benchbed import Bed, memory_mib, say
from harness import Server, eventually

SIZES = [int(size) for size in os.environ.get("BENCH_SERVERS", "3000,30000").split(",")]
ROLES = os.environ.get("BENCH_ROLES", "enrol,revoke,secret").split(",")
TIMEOUT = 900


def command_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def order(shop: Server) -> None:
    path = "/v1/records/orders/last?ack=central&wait=1s"
    eventually(lambda: shop.http("PUT", path, b"soup").status in (200, 201), "an order at the centre", TIMEOUT)


def rotate(bed: Bed, role: str, centre: Server, shop: Server) -> dict[str, float]:
    began, command_cpu, centre_cpu = time.monotonic(), command_cpu_seconds(), centre.cpu_seconds()
    bed.meshctl("keys", "rotate", role, f"--data={centre.data}", "--confirm=bench", f"--timeout={TIMEOUT}")
    rotated = time.monotonic()
    order(shop)
    figures = {
        "command_s": rotated - began,
        "shop_s": time.monotonic() - rotated,
        "meshctl_cpu_s": command_cpu_seconds() - command_cpu,
        "centre_cpu_s": centre.cpu_seconds() - centre_cpu,
        "centre_peak_mib": memory_mib(centre.process.pid, "VmHWM"),
    }
    rounded = {name: round(value, 1) for name, value in figures.items()}
    say(f"{role}: {rounded}")
    return rounded


def measure(servers: int) -> dict[str, object]:
    sites = servers // 3
    with Bed() as bed:
        centre, shop = bed.mesh.join("centre"), bed.mesh.join("till", "shop")
        centre.start()
        bed.mesh.namespace(centre, "orders", "register", "site", "site")
        centre.stop()
        say(f"enrolling {servers} servers")
        bed.run("meshbench", "enrol", centre.data, bed.mesh.keys, sites, timeout=None)
        say("starting the centre and the shop")
        centre.start(wait=False)
        eventually(lambda: "meshd: ready" in centre.log.read_text(), "the centre", TIMEOUT)
        shop.start("--mesh-seeds", centre.address)
        order(shop)
        figures: dict[str, object] = {role: rotate(bed, role, centre, shop) for role in ROLES}
        (retained,) = shop.data.glob("honours-*")
        size = retained.stat().st_size
        # A site has eight documents. The others are the running servers' tickets and the policy.
        assert size // 32 == 8 * sites + 3, f"the shop's list has {size // 32} documents"
        return figures | {"documents": size // 32, "list_bytes": size}


if __name__ == "__main__":
    print(json.dumps({size: measure(size) for size in SIZES}))
