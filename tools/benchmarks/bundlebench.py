#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Carries a shop's orders of 300 bytes to the centre in a bundle, then 100 more, and then all to a new server."""

import argparse
import json
import time

from benchbed import BIN, Bed, memory_mib
from harness import Server


def measure(bed: Bed, server: Server, *words: str) -> dict[str, float]:
    """The server restarts first, so that its peak memory belongs to this command."""
    server.stop()
    server.start()
    began = time.monotonic()
    command = [BIN / "meshctl", "bundle", *words, f"--data={server.data}"]
    result = bed.run("/usr/bin/time", "--format=%M", *command, timeout=None)
    return {
        "seconds": round(time.monotonic() - began, 2),
        "server_peak_mib": round(memory_mib(server.process.pid, "VmHWM"), 1),
        "meshctl_peak_mib": round(int(result.stderr.split()[-1]) / 1024, 1),
    }


def carry(bed: Bed, writer: Server, reader: Server, *flags: str) -> dict[str, object]:
    return {
        "export": measure(bed, writer, "export", "file", *flags),
        "import": measure(bed, reader, "import", "file"),
        "bytes": (bed.folder / "file").stat().st_size,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=1_000_000)
    records: int = parser.parse_args().records
    with Bed() as bed:
        centre, shop, spare = servers = [bed.mesh.join("hq"), bed.mesh.join("a", "shop"), bed.mesh.join("b", "shop")]
        for server in servers:
            server.start()
        bed.mesh.namespace(centre, "orders", "log", audience="site", writers="site")
        carry(bed, centre, shop, "--site=shop", "--new-server")
        bed.meshctl("import", "orders", bed.rows(records), "--key=key", "--batch=1000", f"--data={shop.data}")
        figures = {"records": records, "all": carry(bed, shop, centre)}
        figures["confirmation"] = carry(bed, centre, shop, "--site=shop")
        for number in range(100):
            assert shop.http("PUT", f"/v1/records/orders/new-{number}", {"text": f"{number:0288d}"}).status == 201
        figures["hundred_more"] = carry(bed, shop, centre)
        figures["new_server"] = carry(bed, centre, spare, "--site=shop", "--new-server")
        for server in servers:
            digests = server.admin("GET", "/v1/digest/orders@site%2Fshop").json()["digests"]
            assert digests[0]["records"] == records + 100
        print(json.dumps(figures))


main()
