# SPDX-License-Identifier: Apache-2.0
"""Record the data of a release: one archive for each kind, with the expected results in its expected.json.

Run it as PYTHONPATH=tools:Tests/Compatibility python3 -m compat.features, in a network namespace of its own.
It needs the Debian packages postgresql and nats-server.
"""

import argparse
from collections.abc import Callable
from pathlib import Path

from harness import Sandbox

from .. import fixture
from . import backup, bridge, partitions, postgres, removals
from .recording import Recording

KINDS: dict[str, Callable[[Recording], None]] = {
    "backup": backup.record,
    "postgres": postgres.record,
    "removals": removals.record,
    "partitions": partitions.record,
    "bridge": bridge.record,
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="compat.features", description=__doc__)
    parser.add_argument("build", type=Path, help="the release's meshd, meshctl and meshbridge, with the trait Postgres")
    parser.add_argument("output", type=Path, help="the release's folder in Tests/Compatibility/Releases")
    parser.add_argument("--only", action="append", choices=["data", *KINDS], help="default: every kind")
    options = parser.parse_args()
    for kind in options.only or ["data", *KINDS]:
        if kind == "data":
            fixture.main(options.build, options.output)
        else:
            with Sandbox(options.build.resolve()) as sandbox:
                KINDS[kind](Recording(sandbox, options.output / f"{kind}.tar.xz"))
        print(f"recorded {kind}", flush=True)


if __name__ == "__main__":
    main()
