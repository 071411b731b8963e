# SPDX-License-Identifier: Apache-2.0
"""Let two tills on two servers contend for every seat of a show, by the manual's recipe, once for each fault."""

import argparse
import os
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from chaos.cluster import HTTP_PORT, Cluster
from chaos.options import programs
from harness import BIN
from holdfast import Site

from .faults import FAULTS
from .recovery import RECOVERIES, Recovery
from .show import Show

EXAMPLES = 10


@contextmanager
def cinema(folder: Path, servers: int) -> Iterator[tuple[Cluster, Site]]:
    """Yield a new mesh, and a client of its centre."""
    with ExitStack() as cleanup:
        cluster = Cluster(folder, cleanup, servers=servers, namespaces={"seats": "counter", "tickets": "log"})
        token = cluster.centre.admin("POST", "/v1/tokens", {"name": "office", "allow": ["seats:w"]}).json()["secret"]
        yield cluster, cleanup.enter_context(Site(f"http://{cluster.centre.ip}:{HTTP_PORT}", token, patience=30))


def main() -> int:
    parser = argparse.ArgumentParser(prog="cluster/chaos", description=__doc__)
    add = parser.add_argument
    add("--seats", type=int, nargs="?", const=1000, required=True, metavar="N", help="1 to 5000; default: 1000")
    add("--fault", action="append", choices=[*FAULTS, *RECOVERIES], help="default: all but the last two")
    add("--programs", type=programs, default=str(BIN), metavar="DIR", help="default: $HOLDFAST_BIN or .build/debug")
    options = parser.parse_args()
    if not 1 <= options.seats <= 5000:
        parser.error("--seats must be 1 to 5000")
    if os.geteuid() != 0:
        parser.error("network namespaces and mounts need root")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    violations: list[str] = []
    chosen = options.fault or list(FAULTS)
    if faults := [fault for fault in FAULTS if fault in chosen]:
        with cinema(options.programs, servers=2) as (cluster, office):
            for fault in faults:
                violations += Show(cluster, fault, options.seats).run(office)
    for fault in (fault for fault in chosen if fault in RECOVERIES):
        with cinema(options.programs, servers=1) as (cluster, office):
            violations += Recovery(cluster, fault, options.seats).run(office)
    print(*violations[:EXAMPLES], f"seats: {f'FAILED: {len(violations)} violations' if violations else 'ok'}", sep="\n")
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
