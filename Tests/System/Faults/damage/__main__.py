# SPDX-License-Identifier: Apache-2.0
"""Run seeded damage cases on real servers, using the programs in $HOLDFAST_BIN.

A seed fixes the kind of damage and its random choices. Keys and timestamps differ between runs.
"""

import argparse
import sys

from harness import Sandbox

from .faults import FAULTS
from .trial import UNSENT, Trial


def main() -> int:
    parser = argparse.ArgumentParser(prog="damage", description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="the first seed (default 0)")
    parser.add_argument("--cases", type=int, default=100, help="how many seeds to run (default 100)")
    options = parser.parse_args()
    if options.cases < 1:
        parser.error("--cases must be at least 1")
    healed = 0
    with Sandbox() as sandbox:
        trial = Trial(sandbox, orders=500)
        for seed in range(options.seed, options.seed + options.cases):
            fault = FAULTS[seed % len(FAULTS)]
            try:
                lost = trial.run(seed)
                how = "rebuilt" if (trial.shop.data / "mesh.sqlite-recovery.json").exists() else "no rebuild"
                outcome = f"healed, {how}, {lost} of {UNSENT} unreplicated writes lost"
                healed += 1
            except (AssertionError, OSError) as error:
                outcome = f"FAILED: {error}\n{trial.shop.log.read_text()}"
            print(f"seed {seed}, {fault.name}, {fault.state}: {outcome}", flush=True)
    print(f"{healed} of {options.cases} cases healed")
    return 0 if healed == options.cases else 1


if __name__ == "__main__":
    sys.exit(main())
