#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""meshbridge into NATS and PostgreSQL, beside the bare feed and a direct writer. The last line is one JSON object.

BENCH_EVENTS (200,000) are drained and timed. The backlog then grows to BENCH_WAITING (1,000,000), to measure the
bridge's peak memory while its targets are frozen and while it catches up. BENCH_BIN has the programs.
"""

import json
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import TOP, Mesh, Sandbox, Server, eventually
from harness.brokers import Bridge, NatsServer, Postgres
from harness.brokers.nats import Client

EVENTS = int(os.environ.get("BENCH_EVENTS", "200000"))
WAITING = max(EVENTS, int(os.environ.get("BENCH_WAITING", "1000000")))
PROGRAMS = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
PROBES, BATCH = 200, 1000


def timed(work: Callable[[], object]) -> float:
    start = time.monotonic()
    work()
    return time.monotonic() - start


class Psql:
    """One psql session."""

    def __init__(self, server: Postgres) -> None:
        command = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", server.socket_url]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def value(self, statements: str) -> str:
        """Run statements, of which only the last prints a line."""
        assert self.process.stdin and self.process.stdout
        print(statements, file=self.process.stdin, flush=True)
        line: str = self.process.stdout.readline()
        assert line, "psql failed"
        return line.strip()


class Bench:
    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox, mesh = sandbox, Mesh(sandbox)
        self.server: Server = mesh.join("centre")
        self.server.start()
        for name, merge in (("meshbridge", "register"), ("orders", "log"), ("live", "log")):
            mesh.namespace(self.server, name, merge, "site")
        self.nats, self.postgres = NatsServer(sandbox), Postgres(sandbox)
        self.nats.start()
        self.postgres.start()
        self.client, self.psql = Client(self.nats.port), Psql(self.postgres)

    def fill(self, start: int, end: int) -> None:
        """Orders of about 300 bytes."""
        lines = [{"sku": f"40063813339{n}", "name": "Tomato soup", "count": n, "cents": 450} for n in range(4)]
        for first in range(start, end, BATCH):
            numbers = range(first, min(end, first + BATCH))
            writes = [{"op": "put", "key": f"2026/{n:08}", "value": {"order": n, "lines": lines}} for n in numbers]
            assert self.server.http("POST", "/v1/batch", {"namespace": "orders", "writes": writes}).status == 200

    def bridge(self, name: str, targets: list[str], namespace: str = "orders") -> Bridge:
        """A bridge whose sinks fill the stream and the table `name`."""
        sinks: dict[str, dict[str, object]] = {
            "nats": {"url": f"nats://127.0.0.1:{self.nats.port}", "stream": name, "subject": f"{name}.{{site}}"},
            "postgres": {"url": self.postgres.socket_url, "table": name},
        }
        common = {"namespaces": [namespace]}
        return Bridge(name, [self.server], {f"{name}_{t}": sinks[t] | common | {"type": t} for t in targets})

    def bare_feed(self) -> float:
        url = f"http://127.0.0.1:{self.server.http_port}/v1/changes"
        body = json.dumps({"namespaces": ["orders"], "follow": False})
        return timed(lambda: subprocess.run(["curl", "-fsS", "--json", body, url, "-o", os.devnull], check=True))

    def drain(self, target: str) -> float:
        """From the start of the process until the target has acknowledged every event."""
        bridge = self.bridge("drained", [target]) if target == "nats" else self.bridge("mirrored", [target])
        start = time.monotonic()
        bridge.start()
        wait_for_events(bridge, f"{bridge.name}_{target}", EVENTS)
        seconds = time.monotonic() - start
        bridge.stop()
        count = "SELECT count(*) FROM mirrored;"
        stored = self.client.count("drained") if target == "nats" else int(self.psql.value(count))
        assert stored == EVENTS, f"{target} has {stored} of {EVENTS} events"
        return seconds

    def direct(self, target: str) -> float:
        """The same messages by pipelined publishes, or the same rows by one COPY, prepared in advance."""
        if target == "postgres":
            file = self.postgres.folder / "rows"
            self.psql.value(f"COPY mirrored TO '{file}'; CREATE TABLE direct (LIKE mirrored INCLUDING ALL); SELECT 1;")
            return timed(lambda: self.psql.value(f"COPY direct FROM '{file}'; SELECT 1;"))
        self.client.request("$JS.API.STREAM.CREATE.direct", b'{"name":"direct","subjects":["direct.>"]}')
        body = next(self.client.bodies("drained"))
        frames = [self.client.frame("direct.hq", body, f"Nats-Msg-Id: {n:032x}\r\n") for n in range(EVENTS)]
        return timed(lambda: self.client.pipeline(frames, 500))

    def lag_ms(self, target: str) -> float:
        """The median time from a write's response until a reader of the target sees it."""
        name = f"live_{target}"
        bridge, reader = self.bridge(name, [target], "live"), Client(self.nats.port)
        bridge.settings["sinks"][f"{name}_{target}"]["start"] = "now"
        reader.subscribe(f"{name}.>")
        bridge.start()
        bridge.wait_for("running", f"{name}_{target}")

        def see(key: str) -> None:
            query = f"SELECT count(*) FROM {name} WHERE key = '{key}';"
            while not (f'"{key}"'.encode() in reader.receive() if target == "nats" else self.psql.value(query) == "1"):
                pass

        samples = []
        for number in range(PROBES):
            key = f"{target}/{number}"
            assert self.server.http("PUT", f"/v1/records/live/{key}", {"order": number}).status == 201
            start = time.monotonic()
            see(key)
            samples.append(time.monotonic() - start)
            time.sleep(0.005)
        bridge.stop()
        return 1000 * statistics.median(samples)

    def peak_memory(self) -> dict[str, float]:
        """Both sinks in one process. NATS freezes in the middle of the backlog, and then catches up."""
        bridge = self.bridge("waiting", ["nats", "postgres"])
        bridge.start()
        wait_for_events(bridge, "waiting_nats", 1)
        self.nats.process.send_signal(signal.SIGSTOP)
        try:
            waiting = eventually(lambda: bridge.metric("lag_events", "waiting_nats"), "a reported lag")
        finally:
            self.nats.process.send_signal(signal.SIGCONT)
        wait_for_events(bridge, "waiting_postgres", WAITING)
        eventually(lambda: self.client.count("waiting") == WAITING, "NATS to catch up", 600)
        status = Path(f"/proc/{bridge.process.pid}/status").read_text()
        bridge.stop()
        return {"waiting_events": waiting, "peak_rss_mib": int(status.split("VmHWM:")[1].split()[0]) / 1024}


def wait_for_events(bridge: Bridge, connector: str, count: int) -> None:
    eventually(lambda: bridge.metric("events_total", connector) >= count, f"{count} events at {connector}", 600)


def measure(bench: Bench) -> dict[str, Any]:
    bench.fill(0, EVENTS)
    bench.bare_feed()  # Warms the page cache for all readers.
    feed = bench.bare_feed()
    figures: dict[str, float] = {"events": EVENTS, "feed_per_s": EVENTS / feed}
    for target in ("nats", "postgres"):
        bridged, direct = bench.drain(target), bench.direct(target)
        figures[f"{target}_bridge_per_s"], figures[f"{target}_direct_per_s"] = EVENTS / bridged, EVENTS / direct
        figures[f"{target}_ratio"] = max(feed, direct) / bridged
        figures[f"{target}_median_lag_ms"] = bench.lag_ms(target)
        print(figures, file=sys.stderr)
    bench.fill(EVENTS, WAITING)
    figures |= bench.peak_memory()
    goals = {
        "throughput": min(figures["nats_ratio"], figures["postgres_ratio"]) >= 0.5,
        "lag": max(figures["nats_median_lag_ms"], figures["postgres_median_lag_ms"]) < 50,
        "memory": figures["peak_rss_mib"] < 64,
    }
    return {name: round(value, 2) for name, value in figures.items()} | {"goals_met": goals}


def main() -> None:
    with Sandbox(PROGRAMS) as sandbox:
        bench = Bench(sandbox)
        try:
            print(json.dumps(measure(bench)))
        finally:
            bench.postgres.stop()


if __name__ == "__main__":
    main()
