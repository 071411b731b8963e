#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A centre and a shop of two servers upgrade over the mesh, by the installer of their old package, while tills sell."""

import argparse
import http.client
import itertools
import json
import shutil
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

import images
from host import Failure, expect, get, isolate, package_of, run, say, test_run, wait_for
from installer import INSTALL, Host

SITES: dict[str, str] = {"centre": "hq", "a": "york", "b": "york"}
ADDRESSES: dict[str, str] = {name: f"127.0.0.{number}" for number, name in enumerate(SITES, 1)}
SHOP: tuple[str, ...] = ("a", "b")
TILLS: int = 4
CUSTOMER_SECONDS: float = 0.1
GIVE_UP_SECONDS: float = 60
ROLLOUT_SECONDS: int = 900


def settings(name: str) -> str:
    address = ADDRESSES[name]
    seeds = [f"{other}:7374" for other in ADDRESSES.values() if other != address]
    mesh = {"listen": f"{address}:7374", "seeds": seeds}
    return json.dumps({"discovery": {"enabled": False}, "mesh": mesh, "http": {"listen": f"{address}:7373"}})


def sell(order: str, servers: Sequence[str], token: str) -> str:
    """Repeats a sale at each server in turn, and returns the one that confirms it."""
    writes = [
        {"op": "put", "namespace": "orders", "key": order, "value": 1},
        {"op": "increment", "namespace": "sold", "key": "soup", "by": 1},
    ]
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json", "Idempotency-Key": order}
    deadline = time.monotonic() + GIVE_UP_SECONDS
    attempts: Iterator[str] = itertools.cycle(servers)
    while time.monotonic() < deadline:
        server = next(attempts)
        connection = http.client.HTTPConnection(ADDRESSES[server], 7373, timeout=5)
        with suppress(OSError, http.client.HTTPException), closing(connection):
            connection.request("POST", "/v1/batch", json.dumps({"writes": writes}), headers)
            response = connection.getresponse()
            if response.status == 200:
                return server
            if 400 <= response.status < 500:
                raise Failure(f"{server} refused {order}: {response.read()!r}")
        time.sleep(CUSTOMER_SECONDS)
    raise Failure(f"no server took {order} within {GIVE_UP_SECONDS:.0f} s")


def run_till(number: int, token: str, closing_time: threading.Event) -> dict[str, bool]:
    """Returns each order, and whether the till's own server was unable to take it."""
    servers = SHOP[:: 1 if number % 2 else -1]
    orders: dict[str, bool] = {}
    while not closing_time.wait(CUSTOMER_SECONDS):
        order = f"till{number}/{len(orders)}"
        orders[order] = sell(order, servers, token) != servers[0]
    return orders


def open_fleet(hosts: dict[str, Host]) -> str:
    """Enrols and starts the servers, and returns the tills' token."""
    centre = hosts["centre"]
    centre.sh("meshctl mesh create keys --name acme --no-passphrase")
    for name, host in hosts.items():
        role = "--central" if host is centre else ""
        centre.sh(f"meshctl ticket create --site {SITES[name]} --node {name} {role} --out {name}.ticket")
        shutil.move(centre.root / f"{name}.ticket", host.root / "ticket")
        host.sh("meshctl join --upgrades ticket; meshctl upgrade enable; systemctl start holdfast")
    wait_for("the centre", lambda: bool(centre.sh("meshctl check")))
    for namespace, merge in (("orders", "log"), ("sold", "counter")):
        centre.sh(f"meshctl namespace create {namespace} --audience site --writers site --merge {merge}")
    centre.sh("meshctl token create --name till --site york --allow orders:a --allow sold:w --out till.token")
    for name in SHOP:
        wait_for(f"the token at {name}", partial(hosts[name].sh, "meshctl token list -o name"), "till")
    wait_for("a healthy fleet", lambda: bool(centre.sh("meshctl check --fleet")))
    return (centre.root / "till.token").read_text().strip()


def roll_out(hosts: dict[str, Host], package: Path) -> None:
    centre = hosts["centre"]
    shutil.copy(package, centre.root / "next.deb")
    centre.sh("meshctl upgrade publish /next.deb --stage site:york --hold 0")
    for host in hosts.values():
        # The timer, at a faster pace.
        host.sh(f"while :; do {INSTALL} || true; sleep 3; done >> /var/log/installer 2>&1 &")

    def states() -> dict[str, str]:
        status = json.loads(centre.sh("meshctl upgrade status -o json || true") or "{}")
        return {one["node"]: f"{one['state']} {one.get('detail', '')}".strip() for one in status.get("servers", [])}

    def has_ended() -> bool:
        found = states().values()
        return set(found) == {"installed"} or any(state.startswith("failed") for state in found)

    wait_for("the rollout", has_ended, seconds=ROLLOUT_SECONDS)
    expect("the rollout", states(), dict.fromkeys(hosts, "installed"))


def stored(host: Host) -> tuple[Counter[str], object]:
    lines = host.sh("meshctl export orders --site york").splitlines()
    sold = json.loads(host.sh("meshctl get sold soup --site york"))["value"]
    return Counter(json.loads(line)["key"] for line in lines), sold


def upgrade_under_load(hosts: dict[str, Host], package: Path) -> None:
    token = open_fleet(hosts)
    version = run("dpkg-deb", "--field", package, "Version").strip()
    say(f"{TILLS} tills sell while the shop, and then the centre, go from {hosts['centre'].version()} to {version}")
    closing_time = threading.Event()
    with ThreadPoolExecutor(TILLS) as pool:
        tills = [pool.submit(run_till, number, token, closing_time) for number in range(TILLS)]
        try:
            roll_out(hosts, package)
        finally:
            closing_time.set()
    orders = [till.result() for till in tills]
    expect("whether each till sold during its server's restart", [any(one.values()) for one in orders], [True] * TILLS)
    wanted = Counter(order for one in orders for order in one)
    for name, host in hosts.items():
        expect(f"the package at {name}", host.version(), version)
        expect(f"the server at {name}", json.loads(host.sh("meshctl status -o json || true"))["version"], version)
        wait_for(f"every order once at {name}", partial(stored, host), (wanted, len(wanted)))
    wait_for("a healthy fleet", lambda: bool(hosts["centre"].sh("meshctl check --fleet")))
    say(f"every server has each of the {len(wanted)} orders once")


def undo_lockout(hosts: dict[str, Host], package: Path) -> None:
    centre = hosts["centre"]
    open_fleet(hosts)
    version = centre.version()
    say("a local program without a token makes one request during the trial")
    shutil.copy(package, centre.root / "next.deb")
    centre.sh("meshctl upgrade publish /next.deb --stage site:york --hold 0")
    for name in SHOP:
        hosts[name].sh(f"while :; do {INSTALL} || true; sleep 3; done >> /var/log/installer 2>&1 &")

    def status() -> int:
        return get(ADDRESSES["a"], "/v1/records/orders")[0]

    def advice() -> bool:
        return f"'http.loopback: open' in the fleet file; restored {version}" in centre.sh(
            "meshctl upgrade status -o json || true"
        )

    wait_for("the refusal", status, 401, seconds=ROLLOUT_SECONDS)
    wait_for("the advice at the centre", advice, seconds=ROLLOUT_SECONDS)
    expect("the package", hosts["a"].version(), version)
    wait_for("the local program's access", status, 200)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=Path, help="the .deb that the hosts start with")
    parser.add_argument("new", type=Path, help="a .deb or a folder of programs")
    parser.add_argument("--lockout", action="store_true", help="instead lock out a local program; takes 12 minutes")
    arguments = parser.parse_args()
    with test_run("fleet-upgrade", ["procps"]) as work, ExitStack() as cleanup:
        package = package_of(arguments.new, work)
        hosts = {name: Host(arguments.old, work / name, settings(name)) for name in SITES}
        # A real host would fetch a new library from its apt mirror.
        depends = run("dpkg-deb", "--field", package, "Depends").strip()
        for host in hosts.values():
            images.run_in(host.root, f"apt-get satisfy -y --no-install-recommends '{depends}'")
        isolate()
        for host in hosts.values():
            host.power_on()
            cleanup.callback(host.power_off)
        try:
            (undo_lockout if arguments.lockout else upgrade_under_load)(hosts, package)
        except Failure:
            for log in sorted([*work.glob("*/var/log/installer"), *work.glob("*/var/log/meshd")]):
                print(log.relative_to(work), log.read_text()[-3000:], sep="\n")
            raise


if __name__ == "__main__":
    main()
