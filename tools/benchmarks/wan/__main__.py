# SPDX-License-Identifier: Apache-2.0
"""Runs WAN cases in parallel, each on its own line. The last line of output is one JSON object."""

import argparse
import json
import multiprocessing
import sys
from collections.abc import Callable
from functools import partial

from harness import Sandbox
from harness.network.line import Line, Shape
from peers import nats_program

from . import cases
from .holdfast import Holdfast
from .nats import Nats

HOLDFAST: dict[str, Callable[[Holdfast, float], cases.Figures]] = {
    "bulk": cases.bulk,
    "mixed": cases.mixed,
    "commit": cases.commit,
    "flapping": cases.flapping,
    "flapping-bulk": partial(cases.flapping, release=True),
    "mtu-1400": partial(cases.black_hole, mtu=1400),
    "mtu-1000": partial(cases.black_hole, mtu=1000),
    "mtu-576": partial(cases.black_hole, mtu=576),
    "dns-dead": partial(cases.resolver, delays=[None, 0]),
    "dns-slow": partial(cases.resolver, delays=[4]),
    "idle": cases.idle,
    "idle-2": partial(cases.idle, servers=2),
    "idle-3": partial(cases.idle, servers=3),
    "metered": partial(cases.idle, flags=["--mesh-metered=true"]),
    "metered-27s": partial(cases.idle, flags=["--mesh-metered=true", "--mesh-keepalive=27"]),
    "metered-nat-60": partial(cases.idle_behind_nat, timeout=60),
    "metered-nat-30": partial(cases.idle_behind_nat, timeout=30),
    "heal": cases.heal,
}
NATS = {"nats-bulk": cases.bulk, "nats-mixed": cases.mixed}
ALL = ["tcp", *NATS, *HOLDFAST]


def run(options: argparse.Namespace, name: str) -> cases.Figures:
    line = Line(Shape(options.kbit, options.rtt, options.loss, options.congestion))
    with Sandbox() as sandbox:
        if name == "tcp":
            figures = cases.tcp(line, options.seconds)
        elif name in NATS:
            figures = NATS[name](Nats(sandbox, line, nats_program()), options.seconds)
        else:
            figures = HOLDFAST[name](Holdfast(sandbox, line), options.seconds)
    print(name, json.dumps(figures), file=sys.stderr)
    return {"case": name, **figures}


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/bench wan", description=__doc__)
    parser.add_argument("cases", nargs="*", default=ALL[:7], help=f"any of {', '.join(ALL)}; may be repeated")
    parser.add_argument("--kbit", type=float, default=64, help="rate in each direction")
    parser.add_argument("--rtt", type=float, default=2, help="round trip in seconds")
    parser.add_argument("--loss", type=float, default=0.05, help="fraction of packets lost in each direction")
    parser.add_argument("--congestion", default="cubic", help="TCP congestion control")
    parser.add_argument("--seconds", type=float, default=600, help="duration of each case")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(ALL):
        parser.error(f"unknown case: {', '.join(sorted(unknown))}")
    if not (options.kbit > 0 and options.rtt >= 0 and 0 <= options.loss < 1 and options.seconds >= 40):
        parser.error("expected --kbit > 0, --rtt >= 0, 0 <= --loss < 1 and --seconds >= 40")
    if set(options.cases) & set(NATS):
        nats_program()  # A case has no network for a download.
    with multiprocessing.get_context("fork").Pool(len(options.cases), maxtasksperchild=1) as pool:
        results = pool.map(partial(run, options), options.cases, chunksize=1)
    print(json.dumps(vars(options) | {"cases": results}))


if __name__ == "__main__":
    main()
