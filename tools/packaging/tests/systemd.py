#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Installs the package on three Debian guests under systemd, and tests replication and the service's life cycle."""

import argparse
import csv
import gzip
import json
import shutil
import time
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import images
from guest import NEEDS, Guest, make_media, on_each
from host import TOP, add_bridge, expect, get, isolate, package_of, run, say, test_run, wait_for

DATA = TOP / "cluster/data"
FLIGHT_KEY = ["year", "month", "day", "carrier", "flight", "origin", "sched_dep_time"]
DROP_INS = "/etc/systemd/system/holdfast.service.d"
SETTINGS = "/etc/mesh/mesh.yaml"
HTTP = "http: {listen: 0.0.0.0:7373, plaintext: true}\n"
WATCHDOG_SECONDS = 60
# Under emulation a batch of records can outlast the default timeout.
PATIENT = "--timeout 240"


def set_wan(*, up: bool) -> None:
    """The test's network namespace is the router between the two sites."""
    Path("/proc/sys/net/ipv4/ip_forward").write_text(str(int(up)))


def set_lan(guests: Sequence[Guest], *, up: bool) -> None:
    """Isolated bridge ports reach the router but not each other."""
    for guest in guests:
        run("bridge", "link", "set", "dev", guest.name, "isolated", "off" if up else "on")


def ticket(centre: Guest, node: str) -> str:
    place = f"--site nyc --node {node} --seed {centre.address}:7374"
    return centre.sh(f"meshctl ticket create --keys keys {place} --out {node}.ticket >&2; cat {node}.ticket")


def flight_count(guest: Guest) -> int:
    return int(json.loads(guest.sh("meshctl digest departures@site/nyc -o json"))["digests"][0]["records"])


def expect_flights(guest: Guest, lines: list[str]) -> None:
    """Compares every field of every flight with the CSV file."""
    wanted = {"/".join(row[name] for name in FLIGHT_KEY): row for row in csv.DictReader(lines)}
    export = guest.sh(f"meshctl export {PATIENT} departures --site nyc")
    records = [json.loads(line) for line in export.splitlines()]
    expect(f"keys on {guest.name}", sorted(record["key"] for record in records), sorted(wanted))
    for record in records:
        expect(f"{record['key']} on {guest.name}", json.loads(record["text"]), wanted[record["key"]])


def install(guest: Guest, package: str) -> None:
    guest.wait_for_boot()
    # dpkg enforces the dependencies too; apt would first hash the package, which is slow under emulation.
    guest.sh(f"dpkg --install /media/{package}.deb /media/dependencies/*.deb")
    expect("the unit before joining", (guest.unit("UnitFileState"), guest.unit("ActiveState")), ("enabled", "inactive"))
    guest.sh(f"cat > {SETTINGS}", HTTP)
    if package == "previous":
        # Release 2662e05 dies of SIGSYS without this. `upgrade` removes it.
        guest.sh(f"mkdir {DROP_INS}; cat > {DROP_INS}/previous.conf", "[Service]\nSystemCallErrorNumber=EPERM\n")
        guest.sh("systemctl daemon-reload")


def upgrade(guest: Guest) -> None:
    before = guest.unit("MainPID")
    guest.sh(f"rm -rf {DROP_INS}; dpkg --force-confold --install /media/current.deb")
    expect("the unit after the upgrade", guest.unit("ActiveState"), "active")
    pid = guest.unit("MainPID")
    expect("the upgrade restarted the server", pid != before, True)
    expect("the running program", guest.sh(f"readlink /proc/{pid}/exe"), "/usr/bin/meshd")
    expect("the settings after the upgrade", guest.sh(f"cat {SETTINGS}"), HTTP.strip())


def form_mesh(centre: Guest, edge: Guest, sealed: Guest) -> None:
    say("meshctl init, join and start")
    centre.sh("meshctl init --name flights --node centre --keys keys --no-passphrase")
    expect("the unit after init", centre.unit("ActiveState"), "active")
    confinement = centre.sh(f"grep -E '^(CapEff|Seccomp):' /proc/{centre.unit('MainPID')}/status | cut -f2")
    expect("capabilities and seccomp mode", confinement.split(), ["0" * 16, "2"])
    centre.sh("""
        meshctl namespace create notes --keys keys --audience all --writers any --merge register
        meshctl namespace create departures --keys keys --audience site --writers site --merge log
        meshctl site certificate nyc --keys keys --host nyc.example
        test -s /usr/share/doc/holdfast/Sources/Documentation/Deploy/Install.md
        meshctl put notes hello centre
    """)
    for guest, flags in ((edge, ""), (sealed, "--sealed")):
        guest.sh(f"meshctl join - {flags}; systemctl start holdfast", ticket(centre, guest.name))
        wait_for(f"a record on {guest.name}", partial(guest.sh, "meshctl get notes hello"), "centre")
    wait_for("the site's servers to find each other", partial(alive_peers, sealed), {centre.name, edge.name})


def check_upgrades_and_watchdog(centre: Guest, edge: Guest, sealed: Guest) -> None:
    say("upgrade of a locked server with no keeper in reach; the centre hangs meanwhile")
    set_wan(up=False)
    centre.sh(f"kill -STOP {centre.unit('MainPID')}")
    edge.sh("systemctl stop holdfast")
    sealed.sh("meshctl put notes sealed only-copy; systemctl restart --no-block holdfast")
    wait_for("the status 'locked'", lambda: sealed.unit("StatusText").startswith("locked"))
    upgrade(sealed)
    pid, since = sealed.unit("MainPID"), time.monotonic()

    say("upgrade of a running server")
    set_lan([edge, sealed], up=False)
    edge.sh("systemctl start holdfast; meshctl put notes edge only-copy")
    upgrade(edge)
    expect("a record from before the upgrade", edge.sh("meshctl get notes edge"), "only-copy")

    say("the watchdog restarts the hung server and spares the locked one")
    wait_for("a restart", lambda: (centre.unit("NRestarts"), centre.unit("ActiveState")), ("1", "active"))
    centre.sh("journalctl -u holdfast | grep 'Watchdog timeout'; meshctl get notes hello")
    status = json.loads(centre.sh("meshctl status -o json || [ $? -le 3 ]"))
    expect("the reason for the last exit", status["last_exit"]["reason"], "watchdog")
    time.sleep(max(0, since + WATCHDOG_SECONDS + 5 - time.monotonic()))
    expect("the locked server", (sealed.unit("MainPID"), sealed.unit("StatusText")[:6]), (pid, "locked"))
    set_lan([edge, sealed], up=True)
    set_wan(up=True)
    wait_for("the neighbour to unlock it", lambda: sealed.unit("StatusText"), "")
    expect("a sealed record from before the upgrade", sealed.sh("meshctl get notes sealed"), "only-copy")


def check_replication(centre: Guest, edge: Guest, sealed: Guest, flights: list[str]) -> None:
    header, *rows = flights
    half = len(rows) // 2
    load = f"cat > flights.csv; meshctl import {PATIENT} departures flights.csv --key {','.join(FLIGHT_KEY)}"
    say(f"{half} flights replicate to the centre")
    edge.sh(load, "\n".join([header, *rows[:half]]))
    wait_for("the first half at the centre", partial(flight_count, centre), half)

    say(f"partition: the site takes {len(rows) - half} more, and the centre writes too")
    set_wan(up=False)
    centre.sh("meshctl put notes hello partitioned")
    sealed.sh(load, "\n".join([header, *rows[half:]]))
    wait_for("all flights within the site", partial(flight_count, edge), len(rows))
    wait_for("the centre to lose its links", partial(alive_peers, centre), set())
    expect("flights at the partitioned centre", flight_count(centre), half)
    expect("the centre's record at the partitioned site", edge.sh("meshctl get notes hello"), "centre")

    say(f"heal: every server must hold the {len(rows)} flights of the CSV file")
    set_wan(up=True)

    def converged(guest: Guest) -> None:
        wait_for(f"all flights on {guest.name}", partial(flight_count, guest), len(rows))
        expect_flights(guest, flights)
        wait_for(f"the centre's record on {guest.name}", partial(guest.sh, "meshctl get notes hello"), "partitioned")

    on_each([centre, edge, sealed], converged)


def alive_peers(guest: Guest) -> set[str]:
    # Exit code 2 means that a peer is away or behind, and 4 that none matches.
    return set(guest.sh("meshctl peers --state alive -o name || case $? in 2 | 4) ;; *) exit 1 ;; esac").split())


def check_reload(guest: Guest) -> None:
    pid = guest.unit("MainPID")
    guest.sh(f"cat > {SETTINGS}; ! systemctl reload holdfast", HTTP + "log: {level: loud}\n")
    expect("the server after a refused reload", get(guest.address, "/healthz")[0], 200)
    guest.sh(f"cat > {SETTINGS}; systemctl reload holdfast", HTTP + "content: {open: true, listen: 0.0.0.0:7380}\n")
    wait_for("the new port", lambda: get(guest.address, "/content/data/README.md", port=7380)[0], 404)
    expect("the process after a reload", guest.sh("pgrep -x meshd"), pid)


def check_content_and_peers(centre: Guest, guests: Sequence[Guest]) -> None:
    say("every server serves a published folder and lists the other two")
    centre.sh("meshctl content publish data /media/data --keys keys")
    for guest in guests:
        for file in DATA.iterdir():
            fetch = partial(get, guest.address, f"/content/data/{file.name}", port=7380)
            wait_for(f"{file.name} on {guest.name}", fetch, (200, file.read_bytes()))
        others = {other.name for other in guests} - {guest.name}
        wait_for(f"the peers of {guest.name}", partial(alive_peers, guest), others)
        expect(f"restarts of {guest.name}", guest.unit("NRestarts"), "1" if guest is centre else "0")
    print(centre.sh("meshctl peers || [ $? = 2 ]"))


def check_unattended_join(centre: Guest, guest: Guest) -> None:
    say("a wiped host joins from join.ticket at boot")
    guest.sh("systemctl stop holdfast; rm -r /var/lib/mesh")
    guest.sh("install -m 0600 -o mesh /dev/stdin /etc/mesh/join.ticket", ticket(centre, "nyc-3"))
    guest.sh(f"cat > {SETTINGS}", "join: {ticket: /etc/mesh/join.ticket}\n")
    guest.reboot()
    wait_for("a record on the new server", partial(guest.sh, "meshctl get notes edge"), "only-copy")


def check_shared_address(guest: Guest) -> None:
    say("the shared-address drop-in, on an interface address with a label")
    run("ip", "address", "add", "10.77.2.1/24", "dev", "hq")
    guest.sh(f"cat > {SETTINGS}", HTTP + "site: {address: 10.77.2.50}\n")
    guest.sh(f"""
        ip address add 10.77.2.10/24 dev eth0 label eth0:1
        install -D -m 0644 -t {DROP_INS} /usr/share/holdfast/shared-address.conf
        systemctl daemon-reload; systemctl restart holdfast
    """)
    wait_for("the shared address", lambda: get("10.77.2.50", "/healthz")[0], 200)


def check_removal(centre: Guest, flights: list[str]) -> None:
    say("remove and purge keep the data; a new install serves it without a peer")
    set_wan(up=False)
    centre.sh(f"dpkg --remove holdfast; test -e {SETTINGS}; test ! -e /usr/bin/meshd; ! pgrep -x meshd")
    centre.sh(f"dpkg --purge holdfast; test ! -e {SETTINGS}; rm -r {DROP_INS}")
    centre.sh("dpkg --install /media/current.deb")
    expect_flights(centre, flights)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", type=Path, nargs="?", help="a .deb or a folder of programs; default: tools/package")
    parser.add_argument("--previous", type=Path, metavar="DEB", help="the package to upgrade from; default: the same")
    arguments = parser.parse_args()
    if arguments.previous and not arguments.previous.is_file():
        parser.error(f"--previous: {arguments.previous} is not a file")
    flights = gzip.decompress((DATA / "flights-week.csv.gz").read_bytes()).decode().splitlines()

    with test_run("systemd", NEEDS) as work, ExitStack() as stack:
        say("preparing the package and the guest image")
        package = package_of(arguments.package or Path(run(TOP / "tools/package", timeout=7200).strip()), work)
        shutil.copytree(DATA, work / "media/data")
        if arguments.previous:
            shutil.copy(arguments.previous, work / "media/previous.deb")
        boot = partial(Guest, image=images.bootable(), media=make_media(work / "media", package))
        isolate()
        add_bridge("hq", "10.77.0.1")
        add_bridge("nyc", "10.77.1.1")
        set_wan(up=True)

        say("boot and install")
        centre = stack.enter_context(boot("centre", bridge="hq", address="10.77.0.10"))
        edge = stack.enter_context(boot("nyc-1", bridge="nyc", address="10.77.1.11"))
        sealed = stack.enter_context(boot("nyc-2", bridge="nyc", address="10.77.1.12"))
        guests = [centre, edge, sealed]
        at_site = "previous" if arguments.previous else "current"
        on_each(guests, lambda guest: install(guest, "current" if guest is centre else at_site))

        form_mesh(centre, edge, sealed)
        check_upgrades_and_watchdog(centre, edge, sealed)
        check_replication(centre, edge, sealed, flights)
        say("reload refuses bad settings and applies good ones")
        on_each(guests, check_reload)
        check_content_and_peers(centre, guests)
        check_unattended_join(centre, sealed)
        check_shared_address(centre)
        check_removal(centre, flights)


if __name__ == "__main__":
    main()
