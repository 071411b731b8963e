# SPDX-License-Identifier: Apache-2.0
"""How soon a site of three servers recovers, beside a NATS stream with three replicas."""

import json
import os
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from typing import Any

from benchbed import Bed, poll
from harness import eventually
from harness.brokers.nats import Client
from load import PUBLISH, PUT
from peers import JetStream

from .bulk import count_records
from .meters import Figures
from .rounds import Plan, Report, spread
from .subjects import Site

RECORDS: int = int(os.environ.get("BENCH_RECORDS", "200000"))
MISSED: int = 10
ATTEMPT_SECONDS: float = 0.25
"""A client gives up on an attempt after this long, and tries again."""
SETTLE_SECONDS: float = 5

Round = Callable[[], Figures]


def compare(plan: Plan, holdfast: Callable[[Bed], Round], nats: Callable[[Bed], Round]) -> Report:
    """The sides take turns. Each figure is the median of the rounds, with its range."""
    with ExitStack() as stack:
        sides = {build: holdfast(stack.enter_context(Bed(programs))) for build, programs in plan.builds.items()}
        if plan.peers:
            sides["nats"] = nats(stack.enter_context(Bed()))
        rounds = [{side: run() for side, run in sides.items()} for _ in range(max(1, plan.rounds))]
    report: Report = {side: {} for side in sides}
    for side, figures in report.items():
        for name in rounds[0][side]:
            figures |= spread(name, [each[side][name] for each in rounds])
    return report


def holdfast_failovers(fault: signal.Signals, bed: Bed) -> Round:
    """Ends the shop's gateway, and times an order at another server: until it has two copies, and is at the centre."""
    centre = bed.mesh.join("centre")
    centre.start()
    bed.mesh.namespace(centre, "orders", "register", audience="site")
    shop = {name: bed.mesh.join(name, "shop") for name in "abc"}
    seeds = "--mesh-seeds=" + ",".join(server.address for server in (centre, *shop.values()))

    def sell(name: str, ack: str) -> bool:
        path = f"/v1/records/orders/{time.monotonic_ns()}?ack={ack}&wait={1000 * ATTEMPT_SECONDS:.0f}ms"
        return shop[name].http("PUT", path, "order").json().get("reached") is True

    def agreed_gateway() -> str | None:
        names = {server.http("GET", "/v1/status").json().get("gateway") for server in shop.values()}
        return names.pop() if len(names) == 1 else None

    for server in shop.values():
        server.start(seeds)

    def fail_once() -> Figures:
        for name in shop:
            poll(partial(sell, name, "central"), "a healthy shop")
        time.sleep(SETTLE_SECONDS)
        gateway = eventually(agreed_gateway, "one gateway").rpartition("/")[2]
        till = min(shop.keys() - {gateway})
        start = time.monotonic()
        shop[gateway].process.send_signal(fault)
        poll(partial(sell, till, "site:2"), "two copies")
        at_site = time.monotonic() - start
        poll(partial(sell, till, "central"), "the centre")
        figures = {"write_s": at_site, "centre_s": time.monotonic() - start}
        shop[gateway].stop(signal.SIGKILL)
        shop[gateway].start(seeds)
        return figures

    return fail_once


def ask_nats(port: int, subject: str) -> Any:
    """Returns the reply, which is empty unless the stream's leader has accepted the request."""
    client = Client(port)
    with closing(client.socket), closing(client.reader):
        client.socket.settimeout(ATTEMPT_SECONDS)
        client.socket.sendall(client.frame(subject, b""))
        reply = client.receive()
    return {} if not reply.startswith(b"{") or b'"error"' in reply else json.loads(reply)


def settled_leader(stream: JetStream) -> int:
    def leader() -> int | None:
        cluster = ask_nats(stream.port, "$JS.API.STREAM.INFO.REC").get("cluster", {})
        is_current = [replica["current"] for replica in cluster.get("replicas", [])] == [True, True]
        return int(cluster["leader"]) if is_current and "leader" in cluster else None

    poll(leader, "three current replicas")
    time.sleep(SETTLE_SECONDS)
    return eventually(leader, "a leader")


def nats_failovers(fault: signal.Signals, bed: Bed) -> Round:
    """Ends the stream's leader, and times a message at another server until it has two copies."""
    stream = JetStream(bed, replicas=3)

    def fail_once() -> Figures:
        leader = settled_leader(stream)
        till = min(stream.processes.keys() - {leader})
        start = time.monotonic()
        stream.processes[leader].send_signal(fault)
        poll(partial(ask_nats, till, "rec.order"), "two copies")
        figures = {"write_s": time.monotonic() - start}
        stream.processes[leader].kill()
        stream.processes[leader].wait()
        stream.start(leader)
        return figures

    return fail_once


def failover(fault: signal.Signals, plan: Plan) -> Report:
    return compare(plan, partial(holdfast_failovers, fault), partial(nats_failovers, fault))


def holdfast_healings(bed: Bed) -> Round:
    site = Site(bed, PUT, servers=3)
    absent = site.servers[2]
    site.fill("rec", ((f"{number:08}", os.urandom(149).hex()) for number in range(RECORDS)))
    eventually(lambda: all(count_records(server, "rec") == RECORDS for server in site.servers), "all records", 600)

    def heal_once() -> Figures:
        time.sleep(SETTLE_SECONDS)
        absent.stop()
        paths = [f"/v1/records/rec/{time.monotonic_ns()}-{number}" for number in range(MISSED)]
        for path in paths:
            site.send("PUT", f"{path}?ack=site:2", os.urandom(149).hex())
        start = time.monotonic()
        absent.start("--mesh-seeds", site.first.address, wait=False)
        poll(lambda: all(absent.http("GET", path).status == 200 for path in paths), "the missed records")
        return {"seconds": time.monotonic() - start}

    return heal_once


def nats_healings(bed: Bed) -> Round:
    stream = JetStream(bed, replicas=3)
    PUBLISH.run(stream.port, 64, requests=RECORDS)

    def heal_once() -> Figures:
        leader = settled_leader(stream)
        absent = min(stream.processes.keys() - {leader})
        bed.end(stream.processes[absent])
        PUBLISH.run(leader, requests=MISSED)
        total = stream.count(leader)
        start = time.monotonic()
        stream.start(absent)
        poll(lambda: stream.count(absent) == total, "the missed messages")
        return {"seconds": time.monotonic() - start}

    return heal_once


def heal(plan: Plan) -> Report:
    """The time from the start of a server that has missed a few records until it has them."""
    return compare(plan, holdfast_healings, nats_healings)
