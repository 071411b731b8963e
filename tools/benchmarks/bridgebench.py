#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""meshbridge into NATS and PostgreSQL, beside the bare feed and a direct writer. The last line is one JSON object.

BENCH_EVENTS (200,000) are drained and timed. The backlog then grows to BENCH_WAITING (1,000,000), to measure the
bridge's peak memory while its targets are frozen and while it catches up. BENCH_BIN has the programs.

The PostgreSQL source then mirrors a table of each size in BENCH_ROWS (100000,1000000), and so does a subscription of a
second PostgreSQL server. BENCH_PARTS (sinks,source) selects what runs.
"""

import json
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from harness import TOP, Mesh, Sandbox, Server, eventually
from harness.brokers import Bridge, NatsServer, Postgres
from harness.brokers.nats import Client

EVENTS = int(os.environ.get("BENCH_EVENTS", "200000"))
WAITING = max(EVENTS, int(os.environ.get("BENCH_WAITING", "1000000")))
PROGRAMS = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
ROWS = [int(rows) for rows in os.environ.get("BENCH_ROWS", "100000,1000000").split(",")]
PARTS = os.environ.get("BENCH_PARTS", "sinks,source").split(",")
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

    def run(self, statements: str) -> None:
        """Run statements that print nothing."""
        self.value(f"{statements}; SELECT 1;")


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
        peak = peak_rss_mib(bridge)
        bridge.stop()
        return {"waiting_events": waiting, "peak_rss_mib": peak}


class SourceBench:
    """A table of products, which the bridge and PostgreSQL's own subscription follow in turn."""

    def __init__(self, stack: ExitStack, rows: int) -> None:
        sandbox = stack.enter_context(Sandbox(PROGRAMS))
        self.rows, mesh = rows, Mesh(sandbox)
        self.server: Server = mesh.join("centre")
        self.server.start()
        mesh.namespace(self.server, "meshbridge", "register", "site")
        mesh.namespace(self.server, "products", "register", "all")
        origin, peer = Postgres(sandbox), Postgres(sandbox, name="peer")
        origin.settings = {"wal_level": "logical"}
        # By default the subscription could wait five seconds for its worker.
        peer.settings = {"wal_retrieve_retry_interval": "50ms"}
        for database in (origin, peer):
            database.start()
            stack.callback(database.stop)
        self.url, self.origin, self.peer = origin.socket_url, Psql(origin), Psql(peer)
        for session in (self.origin, self.peer):
            session.run("CREATE TABLE products (id int PRIMARY KEY, cents int, name text, vat numeric, tags text[])")

    def fill(self) -> None:
        values = "n, 0, 'Tomato soup ' || md5(n::text), 7.00, '{vegan,hot}'"
        self.origin.run("TRUNCATE products")
        self.origin.run(f"INSERT INTO products SELECT {values} FROM generate_series(1, {self.rows}) n")
        self.origin.run("VACUUM ANALYZE products; CHECKPOINT")

    def follow(self, start: Callable[[], object], price: Callable[[int], str]) -> dict[str, float]:
        """Time the snapshot, single updates and one update of all rows, each until a reader sees its last row."""

        def see(row: int, cents: int, pause: float) -> None:
            deadline = time.monotonic() + 1800
            while price(row) != str(cents):
                assert time.monotonic() < deadline, f"row {row} never cost {cents}"
                time.sleep(pause)

        def see_end(cents: int) -> None:
            """The bridge's last four requests, of 500 rows each, can end in any order."""
            for row in range(self.rows, max(1, self.rows - 2000), -250):
                see(row, cents, 0.01)

        self.fill()
        snapshot = timed(start) + timed(partial(see_end, 0))
        lags = []
        for cents in range(1, PROBES + 1):
            self.origin.run(f"UPDATE products SET cents = {cents} WHERE id = 1")
            lags.append(timed(partial(see, 1, cents, 0)))
            time.sleep(0.005)
        self.origin.run("BEGIN; UPDATE products SET cents = -1; UPDATE products SET cents = -2 WHERE id = 1; COMMIT")
        return {
            "snapshot_per_s": self.rows / snapshot,
            "update_per_s": self.rows / (timed(partial(see, 1, -2, 0.01)) + timed(partial(see_end, -1))),
            "median_lag_ms": 1000 * statistics.median(lags),
        }

    def subscription(self) -> dict[str, float]:
        """Its commits are durable, as the bridge's writes are."""
        self.origin.run("CREATE PUBLICATION peer FOR TABLE products")
        create = f"CREATE SUBSCRIPTION peer CONNECTION '{self.url}' PUBLICATION peer WITH (synchronous_commit = on)"
        figures = self.follow(
            lambda: self.peer.run(create),
            lambda row: self.peer.value(f"SELECT max(cents) FROM products WHERE id = {row};"),
        )
        self.peer.run("DROP SUBSCRIPTION peer; DROP TABLE products")
        return figures

    def price(self, row: int) -> str:
        response = self.server.http("GET", f"/v1/records/products/{row}")
        return str(response.json()["cents"]) if response.status == 200 else ""

    def make_bridge(self) -> Bridge:
        source: dict[str, object] = {"type": "postgres", "url": self.url, "table": "products"}
        source |= {"namespace": "products", "key": "{json.id}"}
        return Bridge("source", [self.server], sources={"in": source})

    def bridge(self) -> dict[str, float]:
        bridge = self.make_bridge()
        figures = self.follow(bridge.start, self.price)
        assert all(self.price(row) == "-1" for row in range(self.rows, 1, -97)), "a record missed the update"
        peak = peak_rss_mib(bridge)
        bridge.stop()

        bridge.settings["sources"]["in"]["snapshot"] = "again"
        seconds = timed(bridge.start) + timed(
            lambda: eventually(lambda: "snapshot is complete" in bridge.logs[-1].read_text(), "the snapshot", 1800)
        )
        assert bridge.metric("events_total", "in") == 0, "a second snapshot found differences"
        return figures | {"resnapshot_per_s": self.rows / seconds, "peak_rss_mib": max(peak, peak_rss_mib(bridge))}


def measure_source(rows: int) -> dict[str, float]:
    """Each ratio is the bridge's figure divided by the subscription's."""
    with ExitStack() as stack:
        bench = SourceBench(stack, rows)
        peer, figures = bench.subscription(), bench.bridge()
    for name, value in peer.items():
        figures |= {f"peer_{name}": value, f"{name}_ratio": figures[name] / value}
    print(rows, figures, file=sys.stderr)
    return {f"source_{rows}_{name}": round(value, 3) for name, value in figures.items()}


def peak_rss_mib(bridge: Bridge) -> float:
    status = Path(f"/proc/{bridge.process.pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) / 1024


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
    if not {"sinks", "source"}.issuperset(PARTS):
        sys.exit("BENCH_PARTS can name only sinks and source")
    figures: dict[str, Any] = {"goals_met": {}}
    if "sinks" in PARTS:
        with Sandbox(PROGRAMS) as sandbox:
            bench = Bench(sandbox)
            try:
                figures = measure(bench)
            finally:
                bench.postgres.stop()
    if "source" in PARTS:
        for rows in ROWS:
            figures |= measure_source(rows)
        figures["goals_met"]["source_memory"] = all(figures[f"source_{rows}_peak_rss_mib"] < 64 for rows in ROWS)
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
