#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The memory that four clients add by listing BENCH_RECORDS (1,000) values of 64 KiB at once, with limit=1000.

Each kind of value is measured on a restarted server. Exits 1 if one adds 64 MiB or more.
The last line is one JSON object.
"""

import json
import os
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import TOP, Mesh, Sandbox, Server

RECORDS = int(os.environ.get("BENCH_RECORDS", "1000"))
CLIENTS = 4
TARGET_MIB = 64
VALUES = {
    "json": (json.dumps(["abcde"] * 8191, separators=(",", ":")).encode().ljust(65536), "application/json"),
    "binary": (os.urandom(65536), "application/octet-stream"),
    # The worst case: each byte takes six in a response.
    "control": (bytes(65536), "text/plain"),
}


def memory_mib(server: Server, field: str) -> float:
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    return int(re.findall(rf"{field}:\s+(\d+)", status)[0]) / 1024


def count_records(server: Server, namespace: str) -> int:
    count, after = 0, ""
    while True:
        page = server.http("GET", f"/v1/records/{namespace}?limit=1000{after}").json()
        count += len(page["records"])
        if "next" not in page:
            return count
        after = f"&after={page['next']}"


def added_mib(server: Server, namespace: str) -> float:
    server.stop()
    server.start()
    before = memory_mib(server, "VmRSS")
    # Resets the peak, which the start may have raised.
    Path(f"/proc/{server.process.pid}/clear_refs").write_text("5")
    with ThreadPoolExecutor(CLIENTS) as pool:
        counts = list(pool.map(count_records, [server] * CLIENTS, [namespace] * CLIENTS))
    if counts != [RECORDS] * CLIENTS:
        sys.exit(f"the clients read {counts} of {RECORDS} records")
    return round(memory_mib(server, "VmHWM") - before, 1)


def main() -> None:
    with Sandbox(Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()) as sandbox:
        mesh = Mesh(sandbox)
        server = mesh.join("centre")
        server.start()
        for name, (value, kind) in VALUES.items():
            mesh.namespace(server, name, "register")
            for number in range(RECORDS):
                server.http("PUT", f"/v1/records/{name}/{number}", value, {"Content-Type": kind})
        added = {name: added_mib(server, name) for name in VALUES}
    print(json.dumps({"records": RECORDS, "clients": CLIENTS, "added_mib": added}))
    sys.exit(max(added.values()) >= TARGET_MIB)


if __name__ == "__main__":
    main()
