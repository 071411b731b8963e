# SPDX-License-Identifier: Apache-2.0
"""Runs one sequence in a network namespace of its own, and prints its progress and its result."""

import os
import shutil
import subprocess
import sys
import time
import traceback
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from harness import Sandbox
from harness.network.line import CLONE_NEWNET, libc
from harness.pgcluster import Database

from .checker import Violation
from .fleet import Failure
from .language import Plan, render
from .run import Run

EXAMPLES = 3


@dataclass(frozen=True)
class Job:
    name: str
    plan: Plan
    programs: Path
    patience: float
    keep: Path | None

    def run(self) -> bool:
        """Return whether the sequence passes. Call this in a new process, which stays in the namespace."""
        libc("unshare", CLONE_NEWNET)
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        began, step = time.monotonic(), 0
        with ExitStack() as stack:
            sandbox = stack.enter_context(Sandbox(self.programs))
            cluster = Database(sandbox) if self.plan.postgres else None
            if cluster:
                cluster.start()
                stack.callback(cluster.stop)
                # No operation cuts the power of the database.
                cluster.configure("fsync", "off")
            try:
                run = Run(sandbox, cluster, self.patience)
                for step, operation in enumerate(self.plan.operations, 1):
                    sys.stderr.write(
                        f"{Path(self.name).stem}: {time.monotonic() - began:3.0f} s {step:3} {operation}\n"
                    )
                    run.step(operation)
                run.finish()
            except Failure as failure:
                self._report(failure.violations, step, sandbox)
                return False
            except (AssertionError, subprocess.TimeoutExpired) as error:
                # The harness raises these if a process fails, or does not start or end in time.
                self._report([Violation("unavailable", str(error))], step, sandbox)
                return False
            except Exception:
                # An unexpected response must not end the other sequences.
                self._report([Violation("unavailable", traceback.format_exc())], step, sandbox)
                return False
        times = f"{time.monotonic() - began:.0f} s, {sum(os.times()[:4]):.0f} s of CPU"
        print(f"{self.name}: ok; {step} operations, {run.orders} orders, {times}", flush=True)
        return True

    def _report(self, violations: Sequence[Violation], step: int, sandbox: Sandbox) -> None:
        lines = [f"{self.name}: FAILED {f'at step {step}' if step else 'in the opening'}"]
        shown = Counter[str]()
        for violation in violations:
            shown[violation.rule] += 1
            if shown[violation.rule] <= EXAMPLES:
                lines.append(str(violation))
        lines.append("violations: " + ", ".join(f"{count} {rule}" for rule, count in shown.items()))
        lines += [
            "# Save these lines for --replay.",
            render(replace(self.plan, operations=self.plan.operations[:step])),
        ]
        print("\n".join(lines), flush=True)
        if self.keep:
            try:
                shutil.copytree(sandbox.path, self.keep, ignore=shutil.ignore_patterns("*.sock", ".s.PGSQL.*"))
            except shutil.Error as error:
                print(f"{self.name}: some files of the running servers were not saved: {error}")
            print(f"{self.name}: logs and data are in {self.keep}", flush=True)
