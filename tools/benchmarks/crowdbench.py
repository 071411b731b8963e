#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Guests' phones keep Monday's seat map live, while a till sells Friday's seats.

Each phone is a JavaScript client in Node (phones.js). Half use `live`, and half `liveQuery`. The till sells first
without them, and then with them. Exits 1 if its sales cause a query, or its p99 is over three times that without
phones. The last line is one JSON object.
"""

import argparse
import http.client
import json
import re
import sys
import time
from contextlib import closing
from pathlib import Path

from benchbed import Bed, say
from harness import Server, eventually

SEATS = 300
SLOWDOWN_MAX = 3
SALE_INTERVAL = 0.02
ARRIVAL_INTERVAL_MS = 120
"""At this rate, 500 phones arrive within a minute."""


def token(server: Server, name: str, *allow: str) -> str:
    return str(server.admin("POST", "/v1/tokens", {"name": name, "allow": allow}).json()["secret"])


def counters(server: Server) -> tuple[int, int]:
    """The evaluations of live queries, and the responses to requests of any kind."""
    text = server.admin("GET", "/metrics").body.decode()

    def total(name: str) -> int:
        return sum(int(value) for value in re.findall(rf"^mesh_{name}_total\S* (\d+)$", text, re.MULTILINE))

    return total("live_query_runs"), total("http_requests")


def sell(server: Server, secret: str, show: str, sales: int) -> float:
    """Return the till's p99 in milliseconds."""
    headers = {"Authorization": f"Bearer {secret}", "Content-Type": "application/json"}
    seconds = []
    with closing(http.client.HTTPConnection("127.0.0.1", server.http_port, timeout=60)) as connection:
        for seat in range(sales):
            began = time.monotonic()
            connection.request("PUT", f"/v1/records/seats/{show}/{seat:03}", b'{"sold":true}', headers)
            response = connection.getresponse()
            body = response.read()
            seconds.append(time.monotonic() - began)
            if response.status not in (200, 201):
                sys.exit(f"a sale got {response.status}: {body!r}")
            time.sleep(SALE_INTERVAL)
    return round(sorted(seconds)[round((sales - 1) * 0.99)] * 1000, 2)


def open_cinema(bed: Bed) -> Server:
    server = bed.mesh.join("centre")
    server.start()
    bed.mesh.namespace(server, "seats", "register", "site", "site")
    server.ctl("index", "create", "seats", "sold")
    writes = [
        {"namespace": "seats", "op": "put", "key": f"monday/{seat:03}", "value": {"sold": False}}
        for seat in range(SEATS)
    ]
    server.admin("POST", "/v1/batch", {"writes": writes})
    eventually(lambda: server.admin("GET", "/v1/records/seats?total=true").json().get("total") == SEATS, "the seats")
    return server


def measure(bed: Bed, phones: int, sales: int) -> dict[str, float]:
    server = open_cinema(bed)
    till = token(server, "till", "seats:w")
    door = token(server, "door", "_delegate:w", "seats:r", "seats:a:guests/{name}/")
    idle = sell(server, till, "friday/early", sales)
    say(f"p99 without phones: {idle} ms")

    began, log = time.monotonic(), bed.folder / "phones.log"
    script, url = Path(__file__).with_name("phones.js"), f"http://127.0.0.1:{server.http_port}"
    node = bed.start("node", script, url, door, phones, SEATS, ARRIVAL_INTERVAL_MS, log=log.name)

    def have_reached(stage: str) -> bool:
        if node.poll() is not None:
            sys.exit(f"the phones ended: {log.read_text()[-2000:]}")
        return stage in log.read_text().splitlines()

    eventually(lambda: have_reached("ready"), "every phone to load the map", 60 + phones)
    loading = time.monotonic() - began
    # A phone that has drawn its list has yet to open its feed.
    time.sleep(2)
    runs, responses = counters(server)
    requests = log.read_text().splitlines().count("request")
    crowded = sell(server, till, "friday/late", sales)
    time.sleep(1)
    later_runs, later_responses = counters(server)
    repeated = log.read_text().splitlines().count("request") - requests
    # A map that is not live would cause no queries either.
    sell(server, till, "monday", 1)
    eventually(lambda: have_reached("updated"), "every phone to see a sale")
    return {
        "loading_seconds": round(loading, 1),
        "phone_errors": log.read_text().count("error: "),
        "queries": later_runs - runs + repeated,
        # These include the lists of servers. The other responses went to the till, and to the request for metrics.
        "probes": later_responses - responses - repeated - sales - 1,
        "idle_p99_ms": idle,
        "crowded_p99_ms": crowded,
        "slowdown": round(crowded / idle, 2),
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/bench crowd", description=__doc__)
    parser.add_argument("--phones", type=int, default=500)
    parser.add_argument("--sales", type=int, default=1000, help="in each of the two phases")
    options = parser.parse_args()
    if min(options.phones, options.sales) < 1:
        parser.error("--phones and --sales must be positive")
    with Bed() as bed:
        figures = measure(bed, options.phones, options.sales)
    print(json.dumps(vars(options) | figures))
    sys.exit(1 if figures["queries"] > 0 or figures["slowdown"] > SLOWDOWN_MAX else 0)


if __name__ == "__main__":
    main()
