#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""The fleet file with BENCH_SITES (300,3000) sites; 'tools/bench apply' calls it.

Only the centre runs. It has the certificates and last reports of three servers a site (meshbench/EnrolledFleet.swift).
The file gives each site a fourth server, a second group, a setting, a network and a token. 'apply' runs once. 'diff'
and 'export' then run five times, and the medians count. The last line is one JSON object.
"""

import json
import os
import sys
import time

from benchbed import Bed, median, say
from harness import eventually

SIZES = [int(size) for size in os.environ.get("BENCH_SITES", "300,3000").split(",")]
GROWTH_MAX = 1.2
"""How much more a site may cost 'diff' in the largest fleet than in the smallest."""

HEAD = """
groups: {north: {}, pilot: {settings: {mesh.metered: true}}}
namespaces:
  orders: {audience: site, writers: site, merge: register, index: {fields: [total]}}
tokens:
  till: {sites: ["*"], allow: ["orders:a"], days: 365}
sites:
  hq: {central: true, servers: [centre]}
"""
SITE = "{servers: [a, b, c, d], groups: [north, pilot], networks: [10.0.0.0/16], settings: {content.keep: 3}}"


def measure(sites: int) -> dict[str, float]:
    with Bed() as bed:
        centre = bed.mesh.join("centre")
        centre.start()
        bed.mesh.namespace(centre, "orders", "register", "site", "site")
        centre.stop()
        bed.run("meshbench", "enrol", centre.data, bed.mesh.keys, sites, timeout=None)
        centre.start(wait=False)
        eventually(lambda: "meshd: ready" in centre.log.read_text(), "the centre", 900)
        lines = "".join(f"  s{number}: {SITE}\n" for number in range(sites))
        (bed.folder / "fleet.yaml").write_text(f"seeds: ['{centre.address}']{HEAD}{lines}")

        def seconds(command: str) -> float:
            began = time.monotonic()
            # This fails if 'diff' finds a difference.
            bed.meshctl("fleet", command, f"--data={centre.data}")
            return time.monotonic() - began

        rounds = {"apply": 1, "diff": 5, "export": 5}
        figures = {command: median(seconds(command) for _ in range(count)) for command, count in rounds.items()}
        say(f"{sites} sites: {figures}")
        return figures


def main() -> None:
    seconds = {size: measure(size) for size in SIZES}
    small, large = min(SIZES), max(SIZES)
    ratios = {command: round(seconds[large][command] / seconds[small][command], 1) for command in seconds[small]}
    print(json.dumps({"seconds": seconds, "ratios": ratios}))
    if ratios["diff"] > GROWTH_MAX * large / small:
        sys.exit("diff grows faster than the fleet")


if __name__ == "__main__":
    main()
