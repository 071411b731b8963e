#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs a shop from a fleet file under systemd, with no login after its servers have joined, while a till sells."""

import argparse
import json
import re
import shutil
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import images
from curl_till import Till
from guest import NEEDS, Guest, make_media, on_each
from host import add_bridge, expect, get, isolate, package_of, run, say, test_run, wait_for

CENTRE = "10.77.0.10"
FLEET = """
seeds: [10.77.0.10:7374]
sites:
  hq: {central: true, servers: [centre]}
  york: {servers: [a, b], settings: {SETTINGS}}
namespaces:
  orders: {audience: site, writers: site, merge: log}
tokens:
  till: {sites: ["*"], allow: ["orders:a"], days: 365}
"""
METRICS = "metrics.listen: 0.0.0.0:9373"
NAT = """table ip router {
    chain outgoing { type nat hook postrouting priority srcnat; iifname york oifname hq masquerade; }
    chain incoming { type filter hook forward priority filter; iifname hq ct state new drop; }
}"""
# Emulated servers run apt one after the other.
ROLLOUT_SECONDS = 1200
# With this in its place, the server starts and replicates, but no till can reach it.
DEAF_SERVER = """#!/bin/sh
exec /usr/bin/meshd.real "$@" --http-listen 127.0.0.1:7373 --http-urls "https://$(hostname -I | cut -d' ' -f1):7373"
"""


def repack(package: Path, target: Path, server: str = "") -> None:
    """Writes a later version of the package, with the name of `target` as its suffix."""
    root = target.with_suffix("")
    run("dpkg-deb", "--raw-extract", package, root)
    control = root / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", rf"\g<0>+{target.stem}", control.read_text()))
    # The console then shows what was installed, whatever the servers report.
    script = root / "DEBIAN/postinst"
    script.write_text(script.read_text().replace("\n", f"\nlogger configured-{target.stem}\n", 1))
    if server:
        (root / "usr/bin/meshd").rename(root / "usr/bin/meshd.real")
        run("install", "/dev/stdin", root / "usr/bin/meshd", stdin=server)
    run("dpkg-deb", "-Znone", "--build", root, target)
    shutil.rmtree(root)


def report(centre: Guest, command: str) -> Any:
    # Exit codes 2 and 3 describe the fleet.
    return json.loads(centre.sh(f"meshctl {command} -o json || case $? in 2 | 3) ;; *) exit 1 ;; esac"))


def column(centre: Guest, command: str, name: str) -> list[str]:
    return sorted(row.get(name, "") for row in report(centre, command)["servers"] if row["site"] == "york")


def apply(centre: Guest, settings: str, outcome: Sequence[str] = ()) -> None:
    centre.sh("cat > fleet.yaml; meshctl fleet apply --prune --confirm acme", FLEET.replace("SETTINGS", settings))
    if outcome:
        wait_for(f"the outcome of '{settings}'", partial(column, centre, "fleet status", "settings"), outcome)


def install(guest: Guest) -> None:
    guest.wait_for_boot()
    guest.sh("dpkg --install /media/current.deb /media/dependencies/*.deb")


def join(centre: Guest, ticket: str, guest: Guest) -> None:
    guest.sh("meshctl join --upgrades -", centre.sh(f"cat {ticket}"))
    guest.end_logins()


def expect_metrics(guest: Guest) -> None:
    wait_for(f"metrics on {guest.name}", lambda: get(guest.address, "/metrics", port=9373)[0], 200)


def check_settings(centre: Guest, shop: Sequence[Guest]) -> None:
    say("a setting reaches both servers")
    apply(centre, METRICS, ["applied", "applied"])
    on_each(shop, expect_metrics)
    say("a setting cuts one server off from the centre; it goes back, and the other does not try")
    apply(centre, METRICS + ', mesh.proxy: "http://10.77.1.1:9"', ["failed", "held"])
    apply(centre, METRICS, ["applied", "applied"])


def roll_out(centre: Guest, package: str, outcome: list[str]) -> None:
    centre.sh(f"meshctl upgrade publish /media/{package}.deb --stage site:york --hold 10s --timeout 240")
    wait_for_rollout(centre, outcome)


def wait_for_rollout(centre: Guest, outcome: list[str]) -> None:
    wait_for("the rollout", partial(column, centre, "upgrade status", "state"), outcome, ROLLOUT_SECONDS)


def check_upgrades(centre: Guest, shop: Sequence[Guest], version: str) -> None:
    say("an upgrade")
    roll_out(centre, "1", ["installed", "installed"])
    expect("upgrades by dpkg", ["configured-1" in each.console() for each in shop], [True] * 2)
    wait_for_centre(centre, "1")
    for package, fault in ("2", "does not start"), ("3", "url_failing"):
        say(f"a bad package ({fault}) is taken back at the first server, and halts the rollout")
        roll_out(centre, package, ["failed", "waiting"])
        # A server reports the failure at once, and the restoration when that has proved stable.
        wait_for(
            "the restoration",
            lambda: f"restored {version}+1" in str(column(centre, "upgrade status", "detail")),
            seconds=ROLLOUT_SECONDS,
        )
        expect("the cause is named", fault in str(column(centre, "upgrade status", "detail")), True)
        wait_for("the halt", lambda: report(centre, "upgrade status")["is_halted"])
        on_each(shop, expect_metrics)
        roll_out(centre, "1", ["installed", "installed"])
        expect("servers that tried it", sum(f"configured-{package}" in each.console() for each in shop), 1)
    say("the fleet moves to a good version, and back again")
    for package in "4", "1":
        roll_out(centre, package, ["installed", "installed"])
        expect("the last packages", [last_package(each) for each in shop], [package] * 2)
        wait_for_centre(centre, package)


def wait_for_centre(centre: Guest, package: str) -> None:
    """The centre is in the implicit last stage, and its restart would interrupt the next `publish`."""
    wait_for("the centre's package", partial(last_package, centre), package, ROLLOUT_SECONDS)
    wait_for("the centre", lambda: bool(centre.sh("meshctl upgrade status")), seconds=ROLLOUT_SECONDS)


def last_package(guest: Guest) -> str:
    return "".join(re.findall(r"configured-(\d)", guest.console())[-1:])


def check_replacement(centre: Guest, spare: Guest, till: Till) -> None:
    centre.sh("meshctl replace york/a --confirm a --out new.ticket")
    install(spare)
    join(centre, "new.ticket", spare)
    wait_for("the first order", partial(till.request, spare.address, "/v1/records/orders/000000"), '"000000"')
    till.addresses = [spare.address, *till.addresses]
    expect_metrics(spare)
    wait_for("the spare's upgrade", lambda: "configured-1" in spare.console(), seconds=ROLLOUT_SECONDS)
    wait_for_rollout(centre, ["installed", "installed"])


def orders(centre: Guest) -> list[str]:
    lines = centre.sh("meshctl export orders --site york").splitlines()
    return sorted(json.loads(json.loads(line)["text"]) for line in lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", type=Path, help="a .deb or a folder of programs")
    arguments = parser.parse_args()

    with test_run("unattended", [*NEEDS, "curl", "nftables"]) as work, ExitStack() as stack:
        package = package_of(arguments.package, work)
        media = work / "media"
        media.mkdir()
        repack(package, media / "1.deb")
        repack(package, media / "2.deb", "#!/bin/sh\nexit 1\n")
        repack(package, media / "3.deb", DEAF_SERVER)
        repack(package, media / "4.deb")
        boot = partial(Guest, image=images.bootable(), media=make_media(media, package))
        isolate()
        add_bridge("hq", "10.77.0.1")
        add_bridge("york", "10.77.1.1")
        run("nft", "-f", "-", stdin=NAT)
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

        say("boot and install")
        centre = stack.enter_context(boot("centre", bridge="hq", address=CENTRE))
        first = stack.enter_context(boot("york-a", bridge="york", address="10.77.1.11"))
        second = stack.enter_context(boot("york-b", bridge="york", address="10.77.1.12"))
        shop = [first, second]
        on_each([centre, *shop], install)

        say("one file, and one ticket for each server")
        centre.sh("meshctl mesh create keys --name acme --no-passphrase")
        apply(centre, "")
        centre.sh("meshctl join --upgrades tickets/hq/centre.ticket")
        on_each(shop, lambda guest: join(centre, f"tickets/york/{guest.name[-1]}.ticket", guest))
        apply(centre, "", ["applied", "applied"])
        (work / "tls.crt").write_text(centre.sh("cat keys/tls.crt"))
        till = Till([first.address, second.address], centre.sh("cat tokens/york/till.token"), work / "tls.crt")
        on_each(shop, lambda guest: wait_for("a token", lambda: bool(till.request(guest.address, "/v1/whoami"))))

        with till:
            check_settings(centre, shop)
            check_upgrades(centre, shop, run("dpkg-deb", "--field", package, "Version").strip())
            say("a box dies, and a spare with another address replaces it")
            # An order that was taken during the neighbour's restart was acknowledged on one disk only.
            taken = set(till.orders)
            wait_for("earlier orders to replicate", lambda: taken <= set(orders(centre)))
            first.power_off()
            check_replacement(centre, stack.enter_context(boot("spare", bridge="york", address="10.77.1.57")), till)
        wait_for("every order at the centre, once", partial(orders, centre), till.orders)
        centre.sh("meshctl fleet diff")
        say(f"the centre has all {len(till.orders)} orders")


if __name__ == "__main__":
    main()
