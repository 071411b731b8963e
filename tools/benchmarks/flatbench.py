#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What one site pays for the rest of the fleet, at one and at ten times the size; 'tools/bench flat' calls it.

Six meshes run side by side, each with one unaffected shop of 1,000 orders: BENCH_PARTITIONS partitions (2),
BENCH_CHANGES group changes (1,000), as many revocations, and ten times each. All idle for BENCH_SECONDS (120).
Then they take turns to receive 100 further changes. Bytes are the TCP payload of the links, in both directions.
The last line is one JSON object.
"""

import ctypes
import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field

from benchbed import Bed, say
from harness import Server, eventually
from operator_documents import GROUP_CHANGES, REVOCATIONS, DocumentKind, Signer

PARTITIONS = int(os.environ.get("BENCH_PARTITIONS", "2"))
CHANGES = int(os.environ.get("BENCH_CHANGES", "1000"))
SECONDS = int(os.environ.get("BENCH_SECONDS", "120"))
SETTLE_SECONDS = 15
ORDERS = 1000
FURTHER_CHANGES = 100
# This is longer than a server's tick, so no two changes share any work.
CHANGE_INTERVAL = 0.25


@dataclass
class Case:
    name: str
    centre: Server
    shop: Server
    signer: Signer | None = None
    figures: dict[str, float] = field(default_factory=dict)


def cpu_ms(server: Server) -> float:
    """Reads the process's CPU clock, because the ticks in /proc are too coarse for an idle server."""
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(server.process.pid, ctypes.byref(clock)):
        sys.exit(f"cannot read the CPU time of {server.name}: {os.strerror(error)}")
    return 1000 * time.clock_gettime(clock.value)


def link_bytes(server: Server) -> dict[tuple[str, str], int]:
    """The bytes that each link has carried, by its two addresses."""
    listing = subprocess.run(["ss", "-tinpHO", "state", "established"], capture_output=True, text=True, check=True)
    links = {}
    for line in listing.stdout.splitlines():
        local, remote = line.split()[2:4]
        if f"pid={server.process.pid}," in line and not local.endswith(f":{server.http_port}"):
            links[local, remote] = sum(map(int, re.findall(r"bytes_(?:acked|received):(\d+)", line)))
    return links


def bytes_per_link(server: Server, before: dict[tuple[str, str], int]) -> float:
    after = link_bytes(server)
    if not after or after.keys() != before.keys():
        sys.exit(f"the links of {server.name} changed during the measurement: {server.log.read_text()[-2000:]}")
    return (sum(after.values()) - sum(before.values())) / len(after)


def start(bed: Bed, name: str) -> Case:
    centre, shop = bed.mesh.join("centre"), bed.mesh.join("shop", "shop")
    centre.start("--store-volatile")
    shop.start("--store-volatile", "--mesh-seeds", centre.address)
    shop.wait_until_caught_up()
    policy = ["--audience=site", "--writers=site", "--merge=log", "--retain=400d"]
    centre.ctl("namespace", "create", "orders", *policy, "--keys=keys")
    eventually(lambda: shop.http("GET", "/v1/records/orders").status == 200, "the namespace")
    shop.ctl("import", "orders", bed.rows(ORDERS), "--key=key")
    return Case(name, centre, shop)


def with_partitions(bed: Bed, count: int) -> Case:
    case = start(bed, f"partitions_{count}")
    old, servers = case.centre, [Server(bed, f"p{number}") for number in range(count)]
    eventually(lambda: not old.admin("GET", "/v1/partitions").json()["outdated"], "the shop's version")
    into = [f"--into={server.name}={server.address}" for server in servers]
    old.ctl("partition", "split", "hq", *into, "--keys=keys", "--out-dir=tickets", f"--seed={old.address}")
    for server in servers:
        server.ctl("join", f"tickets/{server.name}.ticket", f"--data={server.data}")
        server.start("--store-volatile")
    eventually(lambda: all(len(link_bytes(server)) >= count for server in servers), "the partitions' links", 300)
    eventually(lambda: old.admin("POST", "/v1/leave").status == 200, "the old centre to leave", 300)
    old.process.wait(60)
    eventually(lambda: case.shop.ctl("check", check=False).returncode == 0, "the shop's new partition")
    case.centre = servers[0]
    return case


def with_documents(bed: Bed, kind: DocumentKind, count: int) -> Case:
    case = start(bed, f"{kind.name}_{count}")
    case.signer = Signer(kind, bed.mesh.keys, case.centre)
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(case.signer.submit, [case.signer.sign_next() for _ in range(count)]))
    eventually(lambda: has_all(case), f"{case.name} to reach the shop", 600)
    return case


def has_all(case: Case) -> bool:
    held = {one["scope"]: one["records"] for one in case.shop.admin("GET", "/v1/status").json()["scopes"]}
    return case.signer is None or held.get(case.signer.kind.scope) == case.signer.count


def measure_idle(cases: list[Case]) -> None:
    before = [(link_bytes(case.shop), link_bytes(case.centre), cpu_ms(case.shop), time.monotonic()) for case in cases]
    time.sleep(SECONDS)
    for case, (shop, centre, cpu, began) in zip(cases, before, strict=True):
        seconds = time.monotonic() - began
        case.figures["site_idle_cpu_ms_per_s"] = (cpu_ms(case.shop) - cpu) / seconds
        case.figures["site_idle_bytes_per_s"] = bytes_per_link(case.shop, shop) * len(shop) / seconds
        case.figures["centre_idle_bytes_per_link_s"] = bytes_per_link(case.centre, centre) / seconds


def measure_changes(cases: list[Case]) -> None:
    """Subtracts the CPU time that a shop would have used while idle."""
    signers = [case.signer for case in cases if case.signer]
    before, began = [cpu_ms(case.shop) for case in cases], time.monotonic()
    for _ in range(FURTHER_CHANGES):
        for signer in signers:
            signer.submit(signer.sign_next())
            time.sleep(CHANGE_INTERVAL / len(signers))
    eventually(lambda: all(map(has_all, cases)), "the further changes to reach the shops", 600)
    time.sleep(1)
    for case, cpu in zip(cases, before, strict=True):
        idle = case.figures["site_idle_cpu_ms_per_s"] * (time.monotonic() - began)
        case.figures["site_cpu_ms_per_change"] = (cpu_ms(case.shop) - cpu - idle) / FURTHER_CHANGES


def main() -> None:
    load = os.getloadavg()[0]
    with ExitStack() as stack:
        changing = [
            with_documents(stack.enter_context(Bed()), kind, count)
            for kind in (GROUP_CHANGES, REVOCATIONS)
            for count in (CHANGES, 10 * CHANGES)
        ]
        say("the shops hold all changes")
        cases = [with_partitions(stack.enter_context(Bed()), count) for count in (PARTITIONS, 10 * PARTITIONS)]
        cases += changing
        time.sleep(SETTLE_SECONDS)
        say(f"idling for {SECONDS} s")
        measure_idle(cases)
        say(f"submitting {FURTHER_CHANGES} further changes")
        measure_changes(changing)
    figures = {case.name: {name: round(value, 2) for name, value in case.figures.items()} for case in cases}
    print(json.dumps({"load_before": load, **figures}))


if __name__ == "__main__":
    main()
