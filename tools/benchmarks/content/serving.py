# SPDX-License-Identifier: Apache-2.0
"""A release's files over HTTP, beside nginx."""

import random
from pathlib import Path

from benchbed import Bed, median, memory_mib
from harness import eventually
from load import get
from peers import Nginx, event_loops

from .copies import Plan
from .fleet import PATIENCE, Figures

SECONDS = 5


def serve(plan: Plan) -> Figures:
    """One file of the plan's size to one client and to four, and one of 4 KiB to four."""
    with Bed() as bed:
        server = bed.mesh.join("centre")
        server.start()
        nginx = Nginx(bed, event_loops(server.process.pid), "sendfile on; tcp_nopush on;")
        chance = random.Random(7)
        with open(nginx.folder / "large.bin", "wb") as file:
            for _ in range(plan.megabytes):
                file.write(chance.randbytes(1_000_000))
        (nginx.folder / "small.bin").write_bytes(chance.randbytes(4096))
        nginx.start()
        bed.meshctl("content", "publish", "serve", nginx.folder, f"--data={server.data}")
        eventually(lambda: server.http("GET", "/content/serve/small.bin").status == 200, "the release", PATIENCE)
        # This resets the peak that publishing has left.
        Path(f"/proc/{server.process.pid}/clear_refs").write_text("5")
        before = memory_mib(server.process.pid, "VmRSS")
        figures: Figures = {}
        for name, clients in (("large", 1), ("large", 4), ("small", 4)):
            length = (nginx.folder / f"{name}.bin").stat().st_size
            ours, theirs = get(f"/content/serve/{name}.bin", length=length), get(f"/{name}.bin", length=length)
            rates = [
                (
                    ours.run(server.http_port, clients, seconds=SECONDS).rate,
                    theirs.run(nginx.port, clients, seconds=SECONDS).rate,
                )
                for _ in range(plan.rounds)
            ]
            figures[f"{name}_to_{clients}"] = {
                "to_nginx": median((one / other for one, other in rates), 2),
                "mb_per_s": median((one * length / 1e6 for one, _ in rates), 1),
            }
        return figures | {"added_mib": round(memory_mib(server.process.pid, "VmHWM") - before, 1)}
