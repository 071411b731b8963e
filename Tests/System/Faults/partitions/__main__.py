# SPDX-License-Identifier: Apache-2.0
"""Split a centre on SQLite under load, and check every order.

Run: PYTHONPATH=tools:Tests/System/Faults python3 -m partitions
"""

import argparse
import sys

from harness import Sandbox

from .checker import violations
from .fleet import Fleet
from .scenario import Scenario


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sites", type=int, default=40)
    parser.add_argument("--partitions", type=int, default=4, choices=range(2, 17), metavar="2..16")
    parser.add_argument("--pause", type=float, default=0.5, help="seconds between the orders of one shop")
    options = parser.parse_args()
    with Sandbox() as sandbox:
        seen = Scenario(Fleet(sandbox), options.sites, options.partitions, options.pause).run()
    for name, text in seen.ranges.items():
        links = sum(name in linked for linked in seen.links.values())
        print(f"{name}  {text}  {seen.held[name].total()} orders  {links} links")
    if found := violations(seen):
        print(*found, "partitions: failed", sep="\n")
        return 1
    print(f"partitions: ok, {len(seen.acknowledged)} acknowledged orders of {options.sites} sites")
    return 0


sys.exit(main())
