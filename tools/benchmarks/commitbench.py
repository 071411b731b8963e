#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What a write costs the servers that it goes to; 'tools/bench commit' calls it.

One server takes writes of 300 bytes through HTTP, one after the other, so that each is a commit of its own; two others of its site
take the commits over their links. Servers sync to disk. BENCH_BIN names a folder of other programs to compare with. The last line is
one JSON object: CPU milliseconds a write of the server that is asked, and of one that follows it.
"""
import http.client
import json
import os
import sys
import time

from benchbed import Bed, cpu_seconds, median, say

WRITES = int(os.environ.get("BENCH_WRITES", "2000"))
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
PORTS = {"writer": 17473, "first": 17475, "second": 17477}


def records(name):
    connection = http.client.HTTPConnection("127.0.0.1", PORTS[name])
    connection.request("GET", "/v1/digest/rec@all")
    answer = connection.getresponse()
    # Nothing of the namespace is there yet.
    return 0 if answer.status == 404 else sum(one["records"] for one in json.load(answer)["digests"])


def write(count, turn):
    connection = http.client.HTTPConnection("127.0.0.1", PORTS["writer"])
    for number in range(count):
        connection.request("PUT", f"/v1/records/rec/{turn}/{number}", "x" * 300, {"Content-Type": "text/plain"})
        answer = connection.getresponse()
        answer.read()
        if answer.status != 201:
            sys.exit(f"a write was answered with {answer.status}")


def settle(count):
    for _ in range(200):
        if all(records(name) == count for name in PORTS):
            return
        time.sleep(0.05)
    sys.exit(f"of {count} records the servers have {[records(name) for name in PORTS]}")


def main():
    load = os.getloadavg()[0]
    with Bed() as bed:
        bed.join("writer", "hq", central=True)
        bed.join("first", "hq")
        bed.join("second", "hq")
        servers = {}
        for name, port in PORTS.items():
            seeds = [flag for other in PORTS.values() if other < port for flag in ("--mesh-seeds", f"127.0.0.1:{other + 1}")]
            servers[name] = bed.meshd(name, port, port + 1, *seeds)
        bed.meshctl("namespace", "create", "rec", "--audience", "all", "--writers", "any", "--merge", "register",
                    "--keys", bed.folder / "keys", "--data", bed.folder / "writer")
        write(200, "warm")
        settle(200)
        costs = {"writer": [], "follower": []}
        for turn in range(ROUNDS):
            before = {name: cpu_seconds(server.pid) for name, server in servers.items()}
            write(WRITES, turn)
            settle(200 + (turn + 1) * WRITES)
            spent = {name: 1000 * (cpu_seconds(server.pid) - before[name]) / WRITES for name, server in servers.items()}
            say(" ".join(f"{name} {cost:.3f} ms" for name, cost in spent.items()))
            costs["writer"].append(spent["writer"])
            costs["follower"] += [spent["first"], spent["second"]]
        print(json.dumps({
            "writes": WRITES, "load_before": load, "writer_cpu_ms": median(costs["writer"]),
            "follower_cpu_ms": median(costs["follower"])}))


main()
