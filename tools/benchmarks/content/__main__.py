# SPDX-License-Identifier: Apache-2.0
"""Content and bulk transfers, as root. The last line of output is one JSON object.

The cases of the group 'line' wait for a limited line or count bytes, and run side by side.
Those of 'machine' are bound by the processor and the disk, and follow one after another.
"""

import argparse
import json
import multiprocessing
import os
import sys
import traceback
from collections.abc import Callable
from functools import partial

from benchbed import Bed, say
from deltabench import Link, missed_releases
from harness.namespaces import isolated

from . import copies, releases, serving
from .copiers import syncthing_program
from .fleet import Figures
from .network import Rates
from .sharing import Backlog, Release, Transfer, Upload, share_line

Case = Callable[[], Figures]
SHOP_LINE = Rates(2000, 512)
SLOW_LINE = Rates(256, 256)
TRANSFERS: dict[str, list[type[Transfer]]] = {
    "release": [Release],
    "backlog": [Backlog],
    "upload": [Upload],
    "both": [Backlog, Release],
}


def missed() -> Figures:
    with Bed() as bed:
        return missed_releases(Link(bed))


def sharing_cases(seconds: float) -> dict[str, Case]:
    cases: dict[str, Case] = {}
    for suffix, rates in (("", SHOP_LINE), ("-256", SLOW_LINE)):
        cases |= {name + suffix: partial(share_line, kinds, rates, seconds) for name, kinds in TRANSFERS.items()}
    return cases | {"rival": partial(share_line, [Release], SHOP_LINE, seconds, has_rival=True)}


def line_cases(seconds: float) -> dict[str, Case]:
    return {"corrections": releases.corrections, "page": releases.page, "missed": missed, **sharing_cases(seconds)}


MACHINE = {"copy": copies.copy, "till": copies.till, "memory": copies.memory, "serve": serving.serve}
GROUPS = {"line": list(line_cases(0)), "sharing": list(sharing_cases(0)), "machine": list(MACHINE)}


def run(name: str, case: Case) -> Figures:
    """A case that fails does not take the figures of the others with it."""
    try:
        with isolated():
            figures = case()
    except (Exception, SystemExit) as error:
        traceback.print_exc()
        figures = {"error": repr(error)}
    say(f"{name} {json.dumps(figures)}")
    return figures


def run_together(cases: dict[str, Case]) -> dict[str, Figures]:
    if not cases:
        return {}
    with multiprocessing.get_context("fork").Pool(len(cases), maxtasksperchild=1) as pool:
        return dict(zip(cases, pool.starmap(run, cases.items(), chunksize=1), strict=True))


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/bench content", description=__doc__)
    known = [*GROUPS["line"], *MACHINE]
    choices = f"any of {', '.join(known)}; or the groups {', '.join(GROUPS)}"
    parser.add_argument("cases", nargs="*", default=known, help=choices)
    parser.add_argument("--seconds", type=float, default=45, help="time that a shared line's transfer needs alone")
    parser.add_argument("--megabytes", type=int, default=1000, help="size of the release in 'machine'")
    parser.add_argument("--files", type=int, default=5000, help="its number of files")
    parser.add_argument("--rounds", type=int, default=3, help="rounds of copy, till and serve")
    parser.add_argument("--syncthing-rounds", type=int, default=1, help="how many have Syncthing's slow first copy")
    options = parser.parse_args()
    names = [name for word in options.cases for name in GROUPS.get(word, [word])]
    if unknown := set(names) - set(known):
        parser.error(f"unknown case: {', '.join(sorted(unknown))}")
    if min(options.seconds, options.megabytes, options.files, options.rounds, options.syncthing_rounds) < 1:
        parser.error("each number must be at least 1")
    if "copy" in names:
        syncthing_program()
    plan = copies.Plan(options.megabytes, options.files, options.rounds, options.syncthing_rounds)
    load = os.getloadavg()[0]
    results = run_together({name: case for name, case in line_cases(options.seconds).items() if name in names})
    for name, measure in MACHINE.items():
        if name in names:
            results |= run_together({name: partial(measure, plan)})
    print(json.dumps(vars(options) | {"load_before": round(load, 2), "cases": results}))
    sys.exit(any("error" in figures for figures in results.values()))


if __name__ == "__main__":
    main()
