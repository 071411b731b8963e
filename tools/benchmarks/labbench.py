#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A mesh as apps use it: three sites of three servers and a centre, each site's line 20 Mbit/s with 40 ms to the centre;
'tools/bench mesh' calls it. As root.

Writes a second at a site, one and 64 in flight; how long until a write is seen at the same site, at the centre and at another
site; how long until one is acknowledged as on two servers of the site, and as with the centre; how long a site takes to be in step after a cut of a minute in which both sides wrote, and what went over the line. NATS
JetStream runs in the same lab, in alternating rounds with the same load generator: three copies a site, leaf nodes, no fsync. Values are 300 hexadecimal digits. The last
line is one JSON object.
"""
import asyncio
import contextlib
import ctypes
import hashlib
import json
import os
import socket
import statistics
import subprocess
import sys
import time

from benchbed import BIN, TOP, median, say
from harness import Lab
from harness.brokers.nats import Client
from load import PUT, publish
from peers import create_stream, nats_program

STATE = TOP / ".build/bench-mesh"
PREFIX = "hfm"
lab = Lab(PREFIX, STATE, BIN)
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "5"))
SECONDS = int(os.environ.get("BENCH_SECONDS", "5"))
CUTS = int(os.environ.get("BENCH_CUTS", "2"))
CUT_SECONDS = int(os.environ.get("BENCH_CUT_SECONDS", "60"))
CUT_RECORDS = int(os.environ.get("BENCH_CUT_RECORDS", "10000"))
SAMPLES = 100
NODES = ["centre"] + [f"s{site}-{number}" for site in (1, 2, 3) for number in (1, 2, 3)]
WRITER, SAME, OTHER = "s1-1", "s1-2", "s2-1"
libc = ctypes.CDLL(None, use_errno=True)


def address(node):
    site, number = (0, 1) if node == "centre" else (int(node[1]), int(node[3]))
    return f"10.77.{site}.{number}"


@contextlib.contextmanager
def inside(node):
    """Sockets that are made in here belong to the node's network for good."""
    home, there = os.open("/proc/self/ns/net", os.O_RDONLY), os.open(f"/run/netns/{PREFIX}-{node}", os.O_RDONLY)
    if libc.setns(there, 0x40000000) != 0:
        sys.exit(f"cannot enter the network of {node}: root?")
    try:
        yield
    finally:
        libc.setns(home, 0x40000000)
        os.close(home)
        os.close(there)


def value(key):
    return hashlib.shake_128(key.encode()).hexdigest(150).encode()


def line_bytes():
    """IP bytes on the first site's line: to it, and from it."""
    base = "/sys/class/net/w1/statistics/"
    names = ["tx_bytes", "tx_packets", "rx_bytes", "rx_packets"]
    text = subprocess.run(["ip", "netns", "exec", f"{PREFIX}-router", "cat", *[base + name for name in names]],
                          capture_output=True, text=True, check=True).stdout
    sent, packets, received, others = map(int, text.split())
    return sent - 14 * packets, received - 14 * others


class Connection:
    """A connection of HTTP that stays, made inside a node's network."""

    @classmethod
    async def open(cls, node):
        self = cls()
        # Nothing is awaited inside: another task would take this network for its own.
        with inside(node):
            link = socket.create_connection(("127.0.0.1", 7373))
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader, self.writer = await asyncio.open_connection(sock=link, limit=1 << 24)
        return self

    async def ask(self, method, path, body=b"", fields=""):
        head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:7373\r\nContent-Length: {len(body)}\r\n{fields}\r\n"
        self.writer.write(head.encode() + body)
        head = (await self.reader.readuntil(b"\r\n\r\n")).lower()
        data = b""
        if b"content-length:" in head:
            data = await self.reader.readexactly(int(head.split(b"content-length:")[1].split(b"\r")[0]))
        if int(head.split(b" ")[1]) >= 300:
            raise RuntimeError(f"{method} {path}: {head[:80]} {data[:200]}")
        return data


class Holdfast:
    """Our own: every write is on disk before it is acknowledged."""

    load, port = PUT, 7373

    async def start(self):
        self.tasks, self.one = [], {}
        subprocess.run([BIN / "meshctl", "namespace", "create", "rec", "--audience", "all", "--writers", "any", "--merge", "register",
                        "--keys", STATE / "keys", "--data", STATE / "centre"], check=True, capture_output=True)
        await asyncio.sleep(4)
        await self.connect()
        await self.put_durably("first", "central")
        await asyncio.sleep(2)

    async def connect(self):
        """A server closes a connection after two idle minutes, or after ten seconds without a first request."""
        for node in NODES:
            self.one[node] = await Connection.open(node)
            await self.one[node].ask("GET", "/livez")
        self.free = {WRITER: [], "centre": []}

    async def put(self, node, key):
        connection = self.free[node].pop() if self.free[node] else await Connection.open(node)
        await connection.ask("PUT", f"/v1/records/rec/{key}", value(key))
        self.free[node].append(connection)

    async def put_durably(self, key, ack):
        """Whether the write was acknowledged as that, in time."""
        answer = await self.one[WRITER].ask("PUT", f"/v1/records/rec/{key}?ack={ack}&wait=5s", value(key))
        return json.loads(answer)["reached"]

    async def watch(self, node, _, seen):
        connection = await Connection.open(node)
        connection.writer.write(
            b"GET /v1/changes?namespace=rec&since=now HTTP/1.1\r\nHost: 127.0.0.1:7373\r\nAccept: application/x-ndjson\r\n\r\n")
        await connection.reader.readuntil(b"\r\n\r\n")

        async def follow():
            while line := await connection.reader.readline():
                # A line without a key tells how far the feed is.
                if line.startswith(b"{") and "key" in (change := json.loads(line)):
                    seen(change["key"])
        self.tasks.append(asyncio.create_task(follow()))

    async def count(self, node):
        digests = json.loads(await self.one[node].ask("GET", "/v1/digest/rec@all"))["digests"]
        return digests[0]["records"] if digests else 0

    async def stop(self):
        for task in self.tasks:
            task.cancel()


class Nats:
    """JetStream: a cluster of three with three copies at each site, leaf nodes to a hub that gathers all, and a mirror of that at
    each site. Acknowledged writes of a site are in the page caches of two of three servers."""

    load, port = publish("rec.s1.w{sequence}"), 4222

    async def start(self):
        self.processes = []
        for node in NODES:
            folder = STATE / f"nats-{node}"
            folder.mkdir()
            place = node.split("-")[0]
            text = f'server_name: {node}\nlisten: "0.0.0.0:4222"\njetstream {{ store_dir: "{folder}", domain: {place} }}\n'
            if node == "centre":
                text += 'leafnodes { listen: "0.0.0.0:7422" }\n'
            else:
                mates = ", ".join(f'"nats://{address(other)}:6222"' for other in NODES if other.split("-")[0] == place)
                text += f'cluster {{ name: {place}, listen: "{address(node)}:6222", routes: [{mates}] }}\n'
                text += f'leafnodes {{ reconnect: 1, remotes: [ {{ url: "nats://{address("centre")}:7422" }} ] }}\n'
            (folder / "conf").write_text(text)
            self.processes.append(subprocess.Popen(
                ["ip", "netns", "exec", f"{PREFIX}-{node}", nats_program(), "-c", folder / "conf"],
                stdout=subprocess.DEVNULL, stderr=open(folder / "log", "w")))
        await asyncio.sleep(8)
        places = ["centre", "s1", "s2", "s3"]

        def add(place, name, **config):
            with inside(place if place == "centre" else place + "-1"):
                create_stream(self.port, name, num_replicas=1 if place == "centre" else 3, **config)
        for place in places:
            add(place, f"REC_{place}", subjects=[f"rec.{place}.>"], max_msgs_per_subject=1)
        sources = [{"name": f"REC_{place}", "external": None if place == "centre" else {"api": f"$JS.{place}.API"}} for place in places]
        add("centre", "ALL", sources=sources, max_msgs_per_subject=1)
        for place in places[1:]:
            add(place, "ALL", mirror={"name": "ALL", "external": {"api": "$JS.centre.API"}})
        await asyncio.sleep(3)

    async def count(self, node):
        with inside(node):
            return Client(self.port).count("ALL")

    async def stop(self):
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait(20)


async def in_step(system, want=None, limit=240):
    """Waits until all nodes count the same, or so many; seconds that it took."""
    began, before = time.monotonic(), None
    while time.monotonic() - began < limit:
        counts = [await system.count(node) for node in NODES]
        same = len(set(counts)) == 1
        if (want is None and same and counts == before) or (want is not None and min(counts) >= want):
            return time.monotonic() - began
        before = counts
        await asyncio.sleep(0.05 if want else 1)
    sys.exit(f"not in step after {limit} s: {dict(zip(NODES, counts))}")


async def throughput(system, name, figures):
    for flight in (1, 64):
        before = await system.count(WRITER)
        result = system.load.run(system.port, flight, seconds=SECONDS, wrapper=["ip", "netns", "exec", f"{PREFIX}-{WRITER}"])
        figures.setdefault(f"{name}_{flight}_per_s", []).append(result.rate)
        await in_step(system, before + result.operations)


async def visibility(system, figures):
    seen, news = {}, asyncio.Event()
    for node in (SAME, "centre", OTHER):
        def note(key, node=node):
            seen.setdefault((node, key), time.monotonic())
            news.set()
        await system.watch(node, WRITER, note)
    await asyncio.sleep(1)
    for number in range(SAMPLES):
        key, began = f"seen.{number}", time.monotonic()
        await system.put(WRITER, key)
        while not all((node, key) in seen for node in (SAME, "centre", OTHER)):
            news.clear()
            await asyncio.wait_for(news.wait(), 20)
        for node, name in ((SAME, "same"), ("centre", "centre"), (OTHER, "other")):
            figures.setdefault(f"visible_{name}_ms", []).append(1000 * (seen[(node, key)] - began))
        await asyncio.sleep(0.01)


async def acknowledgements(system, figures):
    for ack, name in (("site:2", "site_2"), ("central", "central")):
        for number in range(SAMPLES):
            began = time.monotonic()
            if not await system.put_durably(f"ack.{name}.{number}", ack):
                sys.exit(f"ack={ack} was not reached in 5 s")
            figures.setdefault(f"ack_{name}_ms", []).append(1000 * (time.monotonic() - began))
            await asyncio.sleep(0.01)


async def catch_up(system, figures, turn):
    await in_step(system)
    before = await system.count("centre")
    lab.run("wan", "cut", "s1")
    began = time.monotonic()

    async def write(node, worker):
        for number in range(worker, CUT_RECORDS, 32):
            await system.put(node, f"cut{turn}.{node}.{number}")
    await asyncio.gather(*[write(node, worker) for node in (WRITER, "centre") for worker in range(32)])
    await asyncio.sleep(max(0, CUT_SECONDS - (time.monotonic() - began)))
    bytes_before = line_bytes()
    lab.run("wan", "heal", "s1")
    figures.setdefault("catchup_s", []).append(await in_step(system, before + 2 * CUT_RECORDS))
    there, back = (after - then for after, then in zip(line_bytes(), bytes_before))
    figures.setdefault("wan_bytes_to_site", []).append(there)
    figures.setdefault("wan_bytes_from_site", []).append(back)


async def measure():
    figures = {}
    system, peer = Holdfast(), Nats()
    try:
        await peer.start()
        await system.start()
        for turn in range(ROUNDS):
            say(f"round {turn + 1} of {ROUNDS}")
            await throughput(system, "put", figures)
            await throughput(peer, "nats", figures)
            await system.connect()
    finally:
        await peer.stop()
    await visibility(system, figures)
    await acknowledgements(system, figures)
    for turn in range(CUTS):
        say(f"cut {turn + 1} of {CUTS}")
        await system.connect()
        await catch_up(system, figures, turn)
    await system.stop()
    return figures


def main():
    if os.geteuid() != 0:
        sys.exit("the lab's lines need root")
    load = os.getloadavg()[0]
    with lab:
        lab.up(3, 3)
        lab.run("wan", "shape", "--rtt", "40", "--rate", "20", "--sites-only")
        time.sleep(6)
        figures = asyncio.run(measure())
    result = {name: median(values) for name, values in figures.items()}
    if "wan_bytes_to_site" in figures:
        result["wan_bytes_each_way"] = [statistics.median(figures["wan_bytes_to_site"]), statistics.median(figures["wan_bytes_from_site"])]
    result["payload_bytes"] = 300 * CUT_RECORDS
    print(json.dumps({"rounds": ROUNDS, "load_before": load, **result}))


main()
