# SPDX-License-Identifier: Apache-2.0
"""Tickets that bring settings and TLS: an unused one, and one whose server has had its certificate renewed."""

from typing import Any

from harness import eventually

from ..fleet import apply, certificate, has_certificate_of
from .recording import RecordedServer, Recording, stop


def record(mesh: Recording) -> None:
    centre, box = (RecordedServer(mesh.sandbox, name) for name in ("centre", "box"))
    hosts = ["york.example"]
    york = {"servers": ["box", "spare"], "hosts": hosts, "settings": {"content.keep": 5}}
    sites = {"hq": {"central": True, "servers": ["centre"]}, "york": york}
    fleet: dict[str, Any] = {"seeds": [centre.address], "sites": sites}
    # No server has joined yet, so this only issues the tickets.
    apply(centre, fleet)
    for server, site in ((centre, "hq"), (box, "york")):
        server.ctl("join", f"tickets/{site}/{server.name}.ticket", f"--data={server.data}")
        server.start()
    eventually(lambda: has_certificate_of(centre, box), "the shop's certificate at the centre")
    hosts.append("renewed.example")
    apply(centre, fleet)
    eventually(lambda: certificate(box, "renewed.example"), "the renewal")
    stop(centre, box)
    mesh.save({"address": centre.address, "fleet": fleet}, "tickets", "centre", "box")
