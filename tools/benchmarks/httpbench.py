#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""One server as an app uses it, over HTTP; 'tools/bench http' calls it.

Durable writes of 300 bytes and increments of counters, one and 64 in flight, beside nats-server with an fsync for each write and without; reads beside nginx
and beside our own /healthz; lists; the feed; 'meshctl import' beside SQLite's own. Each is measured five times, in turn, in the
same run; the figures are medians. CPU is the server's own, from /proc. One load generator drives every server. The
last line is one JSON object.
"""
import json
import os
import subprocess
import sys
import time

from benchbed import BIN, Bed, median, memory_mib, product_rows, rate_and_cpu, say
from load import INCREMENT, OVERWRITE, PUBLISH, PUT, get
from peers import JetStream, Nginx, event_loops

ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
SECONDS = int(os.environ.get("BENCH_SECONDS", "3"))
ROWS = int(os.environ.get("BENCH_ROWS", "300000"))
HTTP, MESH = 17473, 17474
BASE = f"http://127.0.0.1:{HTTP}"


class Figures:
    def __init__(self):
        self.all = {}

    def add(self, name, value):
        self.all.setdefault(name, []).append(value)


def start_server(bed):
    bed.join("one", "hq", central=True)
    server = bed.meshd("one", HTTP, MESH)
    for name in ["rec", "few", "count", *[f"rows{r}" for r in range(ROUNDS)]]:
        bed.meshctl("namespace", "create", name, "--audience", "all", "--writers", "any", "--merge",
                    "counter" if name == "count" else "register",
                    "--keys", bed.folder / "keys", "--data", bed.folder / "one")
    lines = [json.dumps({"op": "put", "key": f"k{n:03d}", "text": "x" * 300}) for n in range(100)]
    body = '{"namespace":"few","writes":[' + ",".join(lines) + "]}"
    curl("-XPOST", f"{BASE}/v1/batch", "-H", "Content-Type: application/json", "-d", body)
    return server


def curl(*words):
    run = subprocess.run(["curl", "-sS", "-f", *words], capture_output=True, text=True)
    if run.returncode != 0:
        sys.exit(f"curl {words[0]}: {run.stderr}")
    return run.stdout


def writes(figures, name, load, server, port):
    for flight in (1, 64):
        rate, cpu = rate_and_cpu(load, server, port, flight, SECONDS)
        figures.add(f"{name}_{flight}_per_s", rate)
        figures.add(f"{name}_{flight}_cpu_ms", cpu)


def nginx(bed, server):
    other = Nginx(bed, event_loops(server.pid))
    (other.folder / "one").write_text("x" * 300)
    other.start()
    return other


def reads(server, other, figures):
    rate, cpu = rate_and_cpu(get("/v1/records/few/k000", "xxx", 300), server, HTTP, 16, SECONDS)
    figures.add("get_per_s", rate)
    figures.add("get_cpu_ms", cpu)
    peer = get("/one", "xxx", 300).run(other.port, 16, seconds=SECONDS).rate
    figures.add("nginx_per_s", peer)
    figures.add("get_to_nginx", rate / peer)
    figures.add("healthz_per_s", get("/healthz").run(HTTP, 16, seconds=SECONDS).rate)
    figures.add("list_100_per_s", get("/v1/records/few?limit=100", "k099").run(HTTP, 16, seconds=SECONDS).rate)


def imports(bed, figures, rows, turn):
    size = rows.stat().st_size
    began = time.monotonic()
    words = ["import", f"rows{turn}", str(rows), "--key", "sku", "--data", str(bed.folder / "one")]
    ctl = subprocess.Popen([str(BIN / "meshctl"), *words], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    most = 0
    while ctl.poll() is None:
        try:
            most = max(most, memory_mib(ctl.pid, "VmHWM"))
        except (OSError, IndexError):
            pass
        time.sleep(0.02)
    if ctl.returncode != 0:
        sys.exit(f"meshctl import: {ctl.stderr.read()}")
    took = time.monotonic() - began
    figures.add("import_rows_per_s", ROWS / took)
    figures.add("import_mb_per_s", size / took / 1e6)
    figures.add("import_rss_mib", most)
    began = time.monotonic()
    path = bed.folder / f"rows{turn}.db"
    subprocess.run(["sqlite3", path, ".mode csv", f".import {rows} rows"], check=True, capture_output=True)
    figures.add("sqlite_import_rows_per_s", ROWS / (time.monotonic() - began))
    path.unlink()


def feed(figures):
    """All changes so far, read once."""
    began = time.monotonic()
    run = subprocess.Popen(["curl", "-sSN", f"{BASE}/v1/changes?follow=false", "-H", "Accept: application/x-ndjson"],
                           stdout=subprocess.PIPE)
    count = sum(chunk.count(b"\n") for chunk in iter(lambda: run.stdout.read(1 << 20), b""))
    figures.add("changes_per_s", count / (time.monotonic() - began))


def main():
    load = os.getloadavg()
    figures = Figures()
    with Bed() as bed:
        server = start_server(bed)
        other, rows = nginx(bed, server), product_rows(bed.folder, ROWS)
        for turn in range(ROUNDS):
            say(f"turn {turn + 1} of {ROUNDS}")
            for name, request in (("put", PUT), ("put_again", OVERWRITE), ("increment", INCREMENT)):
                writes(figures, name, request, server, HTTP)
            for name, fsync in (("nats_fsync_put", True), ("nats_put", False)):
                with Bed() as scratch:
                    stream = JetStream(scratch, fsync=fsync)
                    writes(figures, name, PUBLISH, stream.processes[0], stream.port)
            reads(server, other, figures)
            imports(bed, figures, rows, turn)
        feed(figures)
        time.sleep(5)
        figures.add("rss_after_mib", memory_mib(server.pid))
    print(json.dumps({"rounds": ROUNDS, "load_before": load[0], **{name: median(values) for name, values in figures.all.items()}}))


main()
