# SPDX-License-Identifier: Apache-2.0
"""A shop that runs with declared settings of every level, and has gone back from a later change that failed."""

from typing import Any

from harness import eventually

from ..fleet import apply, declared_settings, report, settings_states
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    mesh.sandbox.use_default_loopback()
    centre, shop = mesh.join("centre"), mesh.join("shop", "york")
    centre.start()
    shop.start("--mesh-seeds", centre.address)
    shop.wait_until_caught_up()
    own: dict[str, object] = {"gateway.priority": 9}
    york = {"servers": {"shop": {"settings": own}}, "groups": ["north"], "settings": {"http.loopback": "token"}}
    fleet: dict[str, Any] = {
        "seeds": [centre.address],
        "settings": {"content.keep": 4, "files.grace": 600},
        "groups": {"north": {"settings": {"content.keep": 5}}},
        "sites": {"hq": {"central": True, "servers": ["centre"]}, "york": york},
    }
    apply(centre, fleet, "--confirm=test")
    for server in (centre, shop):
        server.wait_for_log("meshd: ready", 2)
    eventually(lambda: settings_states(centre) == {"centre": "applied", "shop": "applied"}, "the settings")
    own["metrics.listen"] = centre.address
    apply(centre, fleet)
    eventually(lambda: settings_states(centre)["shop"] == "failed", "the failure")
    expected = {
        "address": centre.address,
        "fleet": fleet,
        "shop": declared_settings(shop),
        "reason": report(shop, "ask", "shop", "settings")["reason"],
    }
    stop(centre, shop)
    mesh.save(expected, "centre", "shop")
