#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What single orders and their tombstones cost; 'tools/bench orders [device] [tombstones]' calls it.

device      Bytes written to the device for each of BENCH_ORDERS (10,000) single orders, beside equally durable plain
            SQLite, and the CPU time of a new server that fetches them, beside libsodium checking their signatures.
tombstones  CPU time of a list of one key behind BENCH_TOMBSTONES (100,000) deleted keys, and with none before it.

The last line is one JSON object.
"""

import ctypes
import ctypes.util
import json
import os
import re
import sqlite3
import sys
import time
from contextlib import closing
from pathlib import Path

from harness import TOP, Mesh, Sandbox, Server, eventually

ORDERS = int(os.environ.get("BENCH_ORDERS", "10000"))
TOMBSTONES = int(os.environ.get("BENCH_TOMBSTONES", "100000"))
LISTS = 200
# A commit's header with its label, mesh and length.
SIGNED_BYTES = 225

Figures = dict[str, float]


def device_bytes(pid: int) -> int:
    return int(re.findall(r"^write_bytes: (\d+)", Path(f"/proc/{pid}/io").read_text(), re.MULTILINE)[0])


def send(server: Server, method: str, path: str, body: object = None) -> None:
    response = server.http(method, path, body)
    if response.status >= 300:
        sys.exit(f"{method} {path}: {response.status} {response.body!r}")


def order(number: int) -> tuple[str, bytes]:
    return f"o/{number:08}", os.urandom(150).hex().encode()


def plain_sqlite_bytes(path: Path) -> float:
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        database.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL")
        database.execute("CREATE TABLE orders(key TEXT PRIMARY KEY, value BLOB)")
        before = device_bytes(os.getpid())
        for number in range(ORDERS):
            database.execute("INSERT INTO orders VALUES(?, ?)", order(number))
        return (device_bytes(os.getpid()) - before) / ORDERS


def signature_seconds() -> float:
    sodium = ctypes.CDLL(ctypes.util.find_library("sodium"))
    public, secret, signature = (ctypes.create_string_buffer(size) for size in (32, 64, 64))
    message, length = os.urandom(SIGNED_BYTES), ctypes.c_ulonglong(SIGNED_BYTES)
    sodium.sodium_init()
    sodium.crypto_sign_keypair(public, secret)
    sodium.crypto_sign_detached(signature, None, message, length, secret)
    before = time.process_time()
    if any(sodium.crypto_sign_verify_detached(signature, message, length, public) for _ in range(ORDERS)):
        sys.exit("libsodium rejected its own signature")
    return time.process_time() - before


def record_count(server: Server) -> int:
    response = server.http("GET", "/v1/digest/orders@all")
    return sum(one["records"] for one in response.json()["digests"]) if response.status == 200 else 0


def device(mesh: Mesh, centre: Server) -> Figures:
    mesh.namespace(centre, "orders", "log")
    before = device_bytes(centre.process.pid)
    for number in range(ORDERS):
        key, value = order(number)
        send(centre, "PUT", f"/v1/records/orders/{key}", value)
    written = (device_bytes(centre.process.pid) - before) / ORDERS
    new = mesh.join("new")
    new.start("--mesh-seeds", centre.address)
    eventually(lambda: record_count(new) == ORDERS, "the orders", seconds=600)
    fill = new.cpu_seconds()
    new.stop()
    return {
        "device_bytes_per_order": written,
        "sqlite_device_bytes_per_order": plain_sqlite_bytes(centre.data.parent / "plain.sqlite"),
        "fill_cpu_us_per_order": 1e6 * fill / ORDERS,
        "signature_cpu_us": 1e6 * signature_seconds() / ORDERS,
    }


def list_milliseconds(server: Server, prefix: str) -> float:
    """Each request has another limit, so that no cached page answers it."""
    before = server.cpu_seconds()
    for number in range(LISTS):
        page = server.http("GET", f"/v1/records/carts?prefix={prefix}&limit={100 + number}").json()
        if len(page["records"]) != 1:
            sys.exit(f"the list of {prefix} has {len(page['records'])} records")
    return 1000 * (server.cpu_seconds() - before) / LISTS


def tombstones(mesh: Mesh, centre: Server) -> Figures:
    mesh.namespace(centre, "carts", "register")
    figures: Figures = {}
    for name, write in (("put", {"op": "put", "text": "x" * 300}), ("delete", {"op": "delete"})):
        before = centre.cpu_seconds()
        for start in range(0, TOMBSTONES, 1000):
            writes = [{**write, "key": f"b/{n:08}"} for n in range(start, min(start + 1000, TOMBSTONES))]
            send(centre, "POST", "/v1/batch", {"namespace": "carts", "writes": writes})
        figures[f"{name}_cpu_us_per_key"] = 1e6 * (centre.cpu_seconds() - before) / TOMBSTONES
    for key in ("a/open", "b/open"):
        send(centre, "PUT", f"/v1/records/carts/{key}", b"x")
    centre.stop()
    centre.start()
    figures["list_behind_tombstones_cpu_ms"] = list_milliseconds(centre, "b/")
    figures["list_cpu_ms"] = list_milliseconds(centre, "a/")
    return figures


def main() -> None:
    cases = {"device": device, "tombstones": tombstones}
    names = sys.argv[1:] or list(cases)
    if not set(names) <= set(cases):
        sys.exit(__doc__)
    figures: Figures = {}
    for name in names:
        with Sandbox(Path(os.environ.get("BENCH_BIN", TOP / ".build/release"))) as sandbox:
            mesh = Mesh(sandbox)
            centre = mesh.join("centre")
            centre.start()
            figures |= cases[name](mesh, centre)
    print(json.dumps({name: round(value, 2) for name, value in figures.items()}))


if __name__ == "__main__":
    main()
