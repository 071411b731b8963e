# SPDX-License-Identifier: Apache-2.0
"""Runs the sides of a comparison: timed rounds in alternating order, then a profile, then a round with counters."""

from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from benchbed import Bed

from .meters import AllocationCounter, Figures, kernel_events, perf, usage
from .subjects import Subject

Factory = Callable[[Bed], Subject]
Report = dict[str, Figures]
"""Figures by side, or by the pair of sides that they compare."""


@dataclass(frozen=True)
class Plan:
    builds: Mapping[str, Path]
    """`holdfast`, and optionally `other`."""
    rounds: int
    seconds: float
    peers: bool
    counts: bool
    profile: Path | None
    call_graph: str | None


def timed_round(subject: Subject, seconds: float) -> Figures:
    totals: Figures = {}
    subject.prepare()
    with usage(subject.pids(), totals):
        result = subject.run(seconds)
    subject.verify()
    if (result.p50_us or 0) < subject.least_median_us:
        raise RuntimeError(f"{type(subject).__name__} wrote in {result.p50_us} µs, so it did not wait for a sync")
    figures = {"per_s": result.rate}
    if result.p50_us is not None and result.p99_us is not None:
        figures |= {"p50_us": result.p50_us, "p99_us": result.p99_us}
    return figures | {name: total / result.operations for name, total in totals.items()}


def start_counting(stack: ExitStack, subject: Subject, counter: AllocationCounter | None) -> Figures:
    """The returned totals are complete once the stack has closed."""
    totals: Figures = {}
    stack.enter_context(kernel_events(subject.pids(), totals))
    if counter:
        stack.enter_context(counter.meter(totals))
    return totals


def counted_round(subject: Subject, seconds: float) -> Figures:
    counter = subject.count_allocations()
    subject.prepare()
    with ExitStack() as stack:
        totals = start_counting(stack, subject, counter)
        result = subject.run(seconds)
    subject.verify()
    if totals["syncs"] < subject.least_syncs * result.operations:
        raise RuntimeError(f"{type(subject).__name__} made {totals['syncs']} syncs for {result.operations} writes")
    return {name: total / result.operations for name, total in totals.items()}


def profiled_round(subject: Subject, plan: Plan) -> None:
    subject.prepare()
    stacks = [f"--call-graph={plan.call_graph}"] if plan.call_graph else []
    with perf(subject.pids(), "record", "--event=cpu-clock", "--no-buildid", f"--output={plan.profile}", *stacks):
        subject.run(plan.seconds)


def ratios(numerators: list[Figures], denominators: list[Figures], name: str) -> list[float]:
    return [above[name] / below[name] for above, below in zip(numerators, denominators, strict=True)]


def spread(name: str, values: list[float]) -> Figures:
    return {name: median(values), f"{name}_min": min(values), f"{name}_max": max(values)}


@dataclass(frozen=True)
class Comparison:
    """Holdfast beside its peers, or beside `small`, which is the same build before it has grown."""

    holdfast: Factory
    peers: Mapping[str, Factory]
    small: Factory | None = None

    def __call__(self, plan: Plan) -> Report:
        with ExitStack() as stack:
            sides: dict[str, Subject] = {}
            for build, programs in plan.builds.items():
                sides[build] = self.holdfast(stack.enter_context(Bed(programs)))
                if self.small:
                    sides[f"{build}_small"] = self.small(stack.enter_context(Bed(programs)))
            if plan.peers:
                sides |= {name: start(stack.enter_context(Bed())) for name, start in self.peers.items()}
            for subject in sides.values():
                subject.warm_up()
            report = self._time(sides, plan) if plan.rounds else {name: {} for name in sides}
            if plan.profile:
                profiled_round(sides["holdfast"], plan)
            if plan.counts:
                for name, subject in sides.items():
                    report[name] |= counted_round(subject, plan.seconds)
            return report

    def _time(self, sides: Mapping[str, Subject], plan: Plan) -> Report:
        rounds: dict[str, list[Figures]] = {name: [] for name in sides}
        for number in range(plan.rounds):
            for name in reversed(rounds) if number % 2 else rounds:
                rounds[name].append(timed_round(sides[name], plan.seconds))
        report = {side: {name: median(row[name] for row in rows) for name in rows[0]} for side, rows in rounds.items()}
        for build in plan.builds:
            ours = rounds[build]
            for name, theirs in rounds.items():
                if name == f"{build}_small":
                    report[f"{build}_to_small"] = spread("cpu_cost", ratios(ours, theirs, "cpu_us"))
                elif name in self.peers or (build, name) == ("holdfast", "other"):
                    report[f"{build}_to_{name}"] = {
                        **spread("rate", ratios(ours, theirs, "per_s")),
                        **spread("cpu_cost", ratios(ours, theirs, "cpu_us")),
                        "rate_by_cpu": median(ratios(theirs, ours, "cpu_us")),
                    }
        return report
