# SPDX-License-Identifier: Apache-2.0
"""A fleet that reaches the centre through one address of HAProxy."""

import time

import pytest
from harness import Mesh, Sandbox, eventually
from harness.namespaces import isolated
from harness.network.line import CENTRE, Line, Shape

SHOPS = 40
"""Two cores cannot run 200 unoptimised servers. `SeedRouteTests` has that number in virtual time."""
SEED = f"{CENTRE}:7374"


@pytest.mark.root
@pytest.mark.release
@isolated()
def test_shops_that_started_during_an_outage_link_within_30_seconds():
    line = Line(Shape(kbit=100_000, rtt=0.3, loss=0, congestion="cubic"))
    with Sandbox() as sandbox:
        mesh = Mesh(sandbox)
        centre = mesh.join("centre")
        shops = [mesh.join(f"shop{number}", f"s{number}") for number in range(SHOPS)]
        config = sandbox.path / "haproxy.cfg"
        timeouts = "timeout connect 2s\ntimeout client 5m\ntimeout server 5m"
        config.write_text(f"listen centre\nbind {SEED}\n{timeouts}\nserver centre {centre.address}\n")
        with line.at(CENTRE):
            centre.start()
        for shop in shops:
            shop.start("--mesh-seeds", SEED)
        with line.at(CENTRE):
            sandbox.spawn("/usr/sbin/haproxy", "-n", 2 * SHOPS, "-f", config, log=config.with_suffix(".log"))
        began = time.monotonic()
        eventually(lambda: all("Link up" in shop.log.read_text() for shop in shops), "every shop to link", 30)
        print(f"{SHOPS} shops linked in {time.monotonic() - began:.1f} s")
