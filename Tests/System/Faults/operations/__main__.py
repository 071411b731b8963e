# SPDX-License-Identifier: Apache-2.0
"""Run sequences of operator commands on real servers while tills write, and check the fleet against a model.

A seed fixes a sequence, and an even one puts the centre on PostgreSQL. Timing differs between runs.
"""

import argparse
import os
import signal
import sys
from dataclasses import replace
from pathlib import Path

from chaos.options import programs
from harness import BIN

from .generator import generate
from .job import Job
from .language import SIGNATURES, Plan, parse, render
from .model import Model
from .workers import failures


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"'{text}' is not a whole number of at least 1")
    return int(text)


def read(path: Path, postgres: bool) -> Plan:
    try:
        sequence = parse(path.read_text())
        sequence = replace(sequence, postgres=postgres or sequence.postgres)
        Model.after(sequence)
    except (OSError, ValueError) as error:
        raise ValueError(f"{path}: {error}") from error
    if not sequence.operations:
        raise ValueError(f"{path} has no operations")
    return sequence


def parse_options() -> tuple[argparse.Namespace, dict[str, Plan]]:
    parser = argparse.ArgumentParser(prog="cluster/chaos --operations", description=__doc__)
    add = parser.add_argument
    add("--operations", action="store_true", help=argparse.SUPPRESS)
    add("--seed", type=int, metavar="N", help="the first sequence's seed; each further one adds 1 (default: random)")
    add("--sequences", type=positive, metavar="N", help="default: 1")
    add("--length", type=positive, metavar="N", help="operations before the final starts (default 30)")
    add("--skip", action="append", choices=SIGNATURES, metavar="KIND", help=f"leave out one of {', '.join(SIGNATURES)}")
    add("--replay", type=Path, nargs="+", metavar="FILE", help="run these written sequences instead")
    add("--postgres", action="store_true", help="replay with the centre on PostgreSQL, whatever the files say")
    add("--jobs", type=positive, default=1, metavar="N", help="sequences to run at a time (default 1)")
    add("--print", action="store_true", help="print the sequences and run nothing")
    add("--programs", type=Path, default=BIN, metavar="DIR", help="default: $HOLDFAST_BIN or .build/debug")
    add("--patience", type=positive, default=60, metavar="SECONDS", help="time to settle after each step (default 60)")
    add("--keep", type=Path, metavar="DIR", help="save the logs and data of failed sequences in this new directory")
    options = parser.parse_args()
    if options.replay and any(getattr(options, name) is not None for name in ("seed", "sequences", "length", "skip")):
        parser.error("--replay excludes --seed, --sequences, --length and --skip")
    if options.postgres and not options.replay:
        parser.error("--postgres needs --replay; of the random sequences, those with even seeds use PostgreSQL")
    if options.keep and options.keep.exists():
        parser.error(f"--keep: {options.keep} already exists")
    first = int.from_bytes(os.urandom(3)) if options.seed is None else options.seed
    try:
        sequences = {str(path): read(path, options.postgres) for path in options.replay or []} or {
            f"seed {seed}": generate(seed, options.length or 30, options.skip or ())
            for seed in range(first, first + (options.sequences or 1))
        }
        if not options.print:
            options.programs = programs(str(options.programs))
    except (ValueError, argparse.ArgumentTypeError) as error:
        parser.error(str(error))
    if not options.print and os.geteuid() != 0:
        parser.error("network namespaces need root")
    return options, sequences


def main() -> int:
    options, sequences = parse_options()
    if options.print:
        print("\n".join(f"# {name}\n{render(sequence)}" for name, sequence in sequences.items()), end="")
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"programs in {options.programs}", flush=True)
    jobs = [
        Job(name, plan, options.programs, options.patience, options.keep and options.keep / str(number))
        for number, (name, plan) in enumerate(sequences.items(), 1)
    ]
    failed = failures({job.name: job.run for job in jobs}, options.jobs)
    verdict = f"FAILED: {', '.join(failed)}" if failed else "ok"
    print(f"operations: {verdict}; {len(sequences) - len(failed)} of {len(sequences)} sequences passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
