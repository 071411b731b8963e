#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Write data.tar.xz and expected.json with the programs of release bf53ad9. All keys are throwaway keys.

    HOLDFAST_BIN=OLD_PROGRAMS PYTHONPATH=tools python3 Tests/Compatibility/Releases/bf53ad9/generate.py

The servers are archived out of sync. expected.json has each old server's responses at that point ("alone"),
and the centre's responses after the old release has reconciled the same directories ("merged").
"""

import json
import signal
import tarfile
from pathlib import Path
from typing import Any

from harness import Mesh, Sandbox, Server, eventually

HERE: Path = Path(__file__).resolve().parent
# More than the 64 logs that one seal can order.
CRASHES: int = 66


class Scenario:
    """A centre and a site with two tills, a stolen server and one that has left."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.mesh = Mesh(sandbox)
        self.centre = self.mesh.join("centre")
        self.till, self.stale, self.stolen, self.retired = (
            self.mesh.join(name, "s1") for name in ("till", "stale", "stolen", "retired")
        )
        self.paths: set[str] = set()

    def write(self, server: Server, path: str, value: object) -> None:
        """Put a value, or delete the key if it is None."""
        self.paths.add(path)
        response = server.http("DELETE" if value is None else "PUT", f"/v1/records/{path}?site=s1", value)
        assert response.status in (200, 201), response.body

    def read(self, server: Server) -> dict[str, Any]:
        fields = ("text", "base64", "content_type", "deleted", "written_ms")
        result = {}
        for path in sorted(self.paths):
            versions = server.http("GET", f"/v1/records/{path}?site=s1&siblings=all").json().get("records", [])
            result[path] = [{name: version[name] for name in fields if name in version} for version in versions]
        return result

    def link(self, *servers: Server) -> None:
        for server in servers:
            server.start("--mesh-seeds", self.centre.address)

    def sync(self, *servers: Server) -> None:
        eventually(lambda: all(self.read(server) == self.read(self.centre) for server in servers), "replication")

    def shared_history(self) -> None:
        centre, site = self.centre, (self.till, self.stale, self.stolen, self.retired)
        centre.start()
        for name, audience, writers, merge in (
            ("menu", "all", "central", "register"),
            ("notes", "all", "any", "register"),
            ("orders", "site", "site", "log"),
            ("unused", "group:north", "site", "register"),
        ):
            centre.ctl("namespace", "create", name, "--audience", audience, "--writers", writers, "--merge", merge)
        keys = ("kept", "updated", "deleted", "deleted-early", "edited-offline")
        self.paths |= {f"menu/{key}" for key in keys}
        batch = {"namespace": "menu", "writes": [{"op": "put", "key": key, "text": "1"} for key in keys]}
        assert centre.http("POST", "/v1/batch", batch).status == 200
        self.write(centre, "menu/deleted-early", None)
        self.write(centre, "menu/cr%C3%A8me/binary", b"\x00\xff\x80")
        self.write(centre, "notes/vandalised", "original")
        self.link(*site)
        self.sync(*site)
        for server in site:
            self.write(server, f"orders/{server.name}/1", {"soup": 1})
            self.write(server, f"notes/{server.name}", "first")
        self.write(self.till, "notes/relayed", "first")
        folder = self.sandbox.path / "signage"
        folder.mkdir()
        for text in ("summer", "autumn"):
            (folder / "index.html").write_text(text)
            centre.ctl("content", "publish", "signage", folder, "--keys", self.mesh.keys)
            self.wait_for_page(text, centre, *site)
        self.sync(*site)
        for name in ("valid", "withdrawn"):
            self.till.ctl("token", "create", "--allow", "orders:w", "--allow", "menu:r", "--out", name)
        self.till.ctl("token", "revoke", "withdrawn")
        self.retired.ctl("leave")
        self.retired.process.wait(60)

    def wait_for_page(self, text: str, *servers: Server) -> None:
        eventually(lambda: all(s.http("GET", "/content/signage/").body.decode() == text for s in servers), text, 120)

    def partition(self) -> None:
        centre, till, stale, stolen = self.centre, self.till, self.stale, self.stolen
        for server in (centre, till, stolen):
            server.stop(signal.SIGKILL)
        # Only 'stale' receives the thief's writes, and it misses the revocation.
        stolen.start("--mesh-seeds", stale.address)
        self.write(stolen, "notes/vandalised", "forged")
        self.write(stolen, "orders/forged", {"soup": 99})
        self.write(stale, "orders/stale/2", {"soup": 2})
        self.write(stale, "notes/conflict", "from stale")
        eventually(lambda: self.read(stale) == self.read(stolen), "the thief's writes")
        self.alone = {"stale": self.describe(stale)}
        stolen.stop()
        stale.stop(signal.SIGKILL)

        for count in range(CRASHES):
            till.start()
            self.write(till, "notes/boots", count)
            till.stop(signal.SIGKILL)
        till.start()
        for key in ("notes/till", "notes/relayed", "notes/conflict", "notes/stale", "orders/twin"):
            self.write(till, key, "from till")
        till.stop()

        centre.start()
        centre.ctl("revoke", "stolen", "--keys", self.mesh.keys, "--reason", "theft", "--confirm", "stolen")
        for key in ("menu/updated", "notes/conflict", "orders/twin"):
            self.write(centre, key, "from centre")
        self.write(centre, "menu/deleted", None)
        self.write(centre, "notes/stale", None)
        self.link(till)
        self.sync(till)
        self.write(centre, "notes/relayed", "from centre")
        self.sync(till)
        self.alone["centre"] = self.describe(centre)
        centre.stop()
        self.write(till, "orders/till/2", {"soup": 3})
        self.alone["till"] = self.describe(till)
        till.stop()

    def describe(self, server: Server) -> dict[str, Any]:
        return {
            "id": server.admin("GET", "/v1/status").json()["id"],
            "namespaces": server.admin("GET", "/v1/namespaces").json()["namespaces"],
            "page": server.http("GET", "/content/signage/").body.decode(),
            "records": self.read(server),
        }


def main() -> None:
    with Sandbox() as sandbox:
        scenario = Scenario(sandbox)
        scenario.shared_history()
        scenario.partition()
        with tarfile.open(HERE / "data.tar.xz", "w:xz") as archive:
            for name in ("keys", "centre", "till", "stale", "stolen", "valid", "withdrawn"):
                archive.add(sandbox.path / name, name)
        scenario.centre.start()
        scenario.link(scenario.till, scenario.stale)
        scenario.sync(scenario.till, scenario.stale)
        expected = {"alone": scenario.alone, "merged": scenario.read(scenario.centre)}
        (HERE / "expected.json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main()
