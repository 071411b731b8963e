#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Menu boards that wait: BENCH_FEEDS apps (2,000) follow the changes of one server; 'tools/bench feeds' calls it.

Measured is the server: memory for each feed, CPU over BENCH_SECONDS (30) in which nothing changes, and how long it takes until
all have heard of one write. The last line is one JSON object.
"""
import asyncio
import json
import os
import resource
import time
import urllib.request

from benchbed import Bed, cpu_seconds, median, memory_mib

FEEDS = int(os.environ.get("BENCH_FEEDS", "2000"))
SECONDS = int(os.environ.get("BENCH_SECONDS", "30"))
PORT = 17573


async def listen(heard):
    reader, writer = await asyncio.open_connection("127.0.0.1", PORT)
    writer.write(b"GET /v1/changes?since=now HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
    while line := await reader.readline():
        if line.startswith(b"event: "):
            await heard.put((line, time.monotonic()))


async def follow(bed, server):
    heard = asyncio.Queue()
    before = memory_mib(server.pid)
    tasks = [asyncio.create_task(listen(heard)) for _ in range(FEEDS)]
    for _ in range(FEEDS):
        await asyncio.wait_for(heard.get(), 60)
    await asyncio.sleep(20)
    took, rss = cpu_seconds(server.pid), memory_mib(server.pid)
    await asyncio.sleep(SECONDS)
    idle = (cpu_seconds(server.pid) - took) / SECONDS
    times = []
    for number in range(5):
        while not heard.empty():
            heard.get_nowait()
        began = time.monotonic()
        request = urllib.request.Request(f"http://127.0.0.1:{PORT}/v1/records/rec/{number}", b"x" * 300, method="PUT")
        await asyncio.to_thread(lambda: urllib.request.urlopen(request).read())
        told = 0
        while told < FEEDS:
            event, at = await asyncio.wait_for(heard.get(), 60)
            told += event == b"event: change\n"
        times.append(1000 * (at - began))
        await asyncio.sleep(1)
    for task in tasks:
        task.cancel()
    return {
        "feeds": FEEDS, "rss_mib_before": round(before, 1), "rss_mib": round(rss, 1), "kib_a_feed": round((rss - before) * 1024 / FEEDS, 1),
        "idle_core_percent": round(100 * idle, 2), "all_told_ms": median(times, 1)}


def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    load = os.getloadavg()[0]
    with Bed() as bed:
        bed.join("one", "hq", central=True)
        server = bed.meshd("one", PORT, PORT + 1)
        bed.meshctl("namespace", "create", "rec", "--audience", "all", "--writers", "any", "--merge", "register",
                    "--keys", bed.folder / "keys", "--data", bed.folder / "one")
        time.sleep(5)
        print(json.dumps({"load_before": load, **asyncio.run(follow(bed, server))}))


main()
