# SPDX-License-Identifier: Apache-2.0
"""The installer's state on a host that has installed an upgrade, and on one that has restored its previous package."""

from harness import eventually

from ..host import Host, package, rollout
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre, shop = mesh.join("centre"), mesh.join("shop", "york")
    centre.start()
    shop.start("--mesh-seeds", centre.address)
    shop.wait_until_caught_up()
    # No real version may overtake these.
    previous = package(mesh.sandbox, "90.0")
    upgraded, restored = Host(centre, previous), Host(shop, previous, failing="90.1")
    for host in (upgraded, restored):
        host.run("meshctl", "upgrade", "enable")
    centre.ctl("upgrade", "publish", package(mesh.sandbox, "90.1"), "--hold=0")
    eventually(lambda: upgraded.run_installer() == "1.2 installed", "the upgrade", 180)
    eventually(lambda: restored.run_installer() == "1.2 failed", "the restoration", 180)
    eventually(lambda: [one["state"] for one in rollout(centre)["servers"]] == ["installed", "failed"], "the reports")
    expected = eventually(lambda: (found := rollout(centre))["is_halted"] and found, "the halt")
    stop(centre, shop)
    mesh.save(expected, "centre", "shop", "centre-host/lib/holdfast-upgrade", "shop-host/lib/holdfast-upgrade")
