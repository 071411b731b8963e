# SPDX-License-Identifier: Apache-2.0
"""Run the cinema's pricing service beside each of three servers, and strike its holder while guests order."""

import argparse
import os
import shutil
import signal
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from random import Random

from chaos.cluster import Cluster
from chaos.options import programs
from harness import BIN

from .faults import FAULTS
from .run import NAMESPACES, Run

EXAMPLES = 10


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cluster/chaos", description=__doc__)
    add = parser.add_argument
    add("--services", type=int, nargs="?", const=2000, required=True, metavar="N", help="at least N orders (2000)")
    add("--fault", action="append", choices=FAULTS, help="default: all")
    add("--seed", type=int, default=int.from_bytes(os.urandom(3)), metavar="N", help="default: random")
    add("--programs", type=programs, default=str(BIN), metavar="DIR", help="default: $HOLDFAST_BIN or .build/debug")
    add("--keep", type=Path, metavar="DIR", help="after a failure, save logs, data and prints in this new directory")
    options = parser.parse_args()
    if options.keep and options.keep.exists():
        parser.error(f"--keep: {options.keep} already exists")
    if os.geteuid() != 0:
        parser.error("network namespaces and mounts need root")
    return options


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    began = time.monotonic()
    with ExitStack() as cleanup:
        cluster = Cluster(options.programs, cleanup, namespaces=NAMESPACES)
        run = Run(cluster, cleanup)
        violations = run.perform(options.services, options.fault or list(FAULTS), Random(options.seed))
        if violations and options.keep:
            for host in cluster.hosts:
                host.stop(signal.SIGKILL)
            shutil.copytree(cluster.sandbox.path, options.keep, ignore=shutil.ignore_patterns("*.sock"))
            (options.keep / "prints").write_text("".join(f"{one}\n" for one in run.prints))
    flagged = sum(one.is_flagged for one in run.prints)
    repeated = len(run.prints) - len({one.order for one in run.prints})
    longest = max((seconds for _, seconds in run.replacements), default=0)
    print(
        *violations[:EXAMPLES],
        f"{len(run.prints)} prints: {repeated} repeated, {flagged} flagged ({flagged / max(len(run.prints), 1):.1%})",
        f"services: {f'FAILED: {len(violations)} violations' if violations else 'ok'}; "
        f"{len(run.orders.confirmed)} orders, {len(run.replacements)} faults, longest replacement {longest:.1f} s, "
        f"{time.monotonic() - began:.0f} s, seed {options.seed}",
        sep="\n",
    )
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
