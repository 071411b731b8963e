# SPDX-License-Identifier: Apache-2.0
"""A large release on an unlimited line: its time beside the peers, a till's latency, and the memory."""

import itertools
import os
import random
import time
from dataclasses import dataclass
from pathlib import Path

from benchbed import Bed, median, say
from harness import Sandbox

from .copiers import Copier, Holdfast, Rsync, RsyncThenSync, Syncthing, syncthing_program
from .fleet import Figures
from .network import Network
from .traffic import sampled, summary

COPIERS: dict[str, type[Copier]] = {
    "holdfast": Holdfast,
    "syncthing": Syncthing,
    "rsync": Rsync,
    "rsync_then_sync": RsyncThenSync,
}
TILL_INTERVAL = 0.02


@dataclass(frozen=True)
class Plan:
    megabytes: int
    files: int
    rounds: int
    syncthing_rounds: int


class Source:
    """Incompressible files of between a tenth of and twice the mean size, a hundred to a folder."""

    def __init__(self, sandbox: Sandbox, megabytes: int, count: int) -> None:
        self.folder = sandbox.path / "source"
        self.chance = random.Random(7)
        self.files = [self.folder / f"d{number // 100}" / f"f{number}.bin" for number in range(count)]
        weights = [self.chance.uniform(0.1, 1.9) for _ in self.files]
        scale = megabytes * 1e6 / sum(weights)
        for path, weight in zip(self.files, weights, strict=True):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(self.chance.randbytes(round(weight * scale)))

    def change(self) -> list[Path]:
        """Rewrites 1 % of the files in place, and keeps their sizes."""
        changed = self.chance.sample(self.files, max(1, len(self.files) // 100))
        for path in changed:
            path.write_bytes(self.chance.randbytes(path.stat().st_size))
        return changed


def timed_copy(copier: Copier, changed: list[Path]) -> float:
    # Nobody pays for the dirty pages of the previous step.
    os.sync()
    start = time.monotonic()
    copier.copy(changed)
    seconds = time.monotonic() - start
    copier.verify()
    return round(seconds, 2)


def copy(plan: Plan) -> Figures:
    """The first copy to empty servers, and then a change of 1 %."""
    network = Network()
    times: dict[str, dict[str, list[float]]] = {step: {name: [] for name in COPIERS} for step in ("first", "update")}
    peaks: dict[str, dict[str, float]] = {name: {} for name in COPIERS}
    with Sandbox() as sandbox:
        source = Source(sandbox, plan.megabytes, plan.files)
        version = sandbox.run(syncthing_program(), "--version").stdout.split()[1]
        for number, (name, kind) in itertools.product(range(plan.rounds), COPIERS.items()):
            rounds = min(plan.rounds, plan.syncthing_rounds) if kind is Syncthing else plan.rounds
            if number >= rounds:
                continue
            with Bed() as bed:
                copier = kind(bed, network, source.folder)
                times["first"][name].append(timed_copy(copier, source.files))
                # A side with fewer first copies still makes an update for each round.
                for _ in range(number, plan.rounds, rounds):
                    times["update"][name].append(timed_copy(copier, source.change()))
                peaks[name] = {key: max(peak, peaks[name].get(key, 0)) for key, peak in copier.peaks_mib().items()}
            say(f"{name}: first {times['first'][name]} s, update {times['update'][name]} s")
    figures: Figures = {"syncthing": version, "peak_mib": {name: each for name, each in peaks.items() if each}}
    for step, seconds in times.items():
        ours = median(seconds["holdfast"])
        ratios = {f"to_{name}": round(ours / median(each), 2) for name, each in seconds.items() if name != "holdfast"}
        figures[step] = ratios | {"seconds": seconds}
    return figures


def till_round(network: Network, source: Source) -> Figures:
    with Bed() as bed:
        holdfast = Holdfast(bed, network, source.folder)
        numbers = itertools.count()

        def sell() -> bool:
            number = next(numbers)
            server = holdfast.fleet.shop[number % 2]
            return server.admin("PUT", f"/v1/records/orders/{number}", os.urandom(150).hex()).status in (200, 201)

        os.sync()
        with sampled(sell, TILL_INTERVAL) as idle:
            time.sleep(2)
        with sampled(sell, TILL_INTERVAL) as busy:
            holdfast.copy(source.files)
            # What the servers have left dirty would stall a till after the activation.
            time.sleep(2)
        holdfast.verify()
    return {"idle": summary(idle), "copying": summary(busy)}


def till(plan: Plan) -> Figures:
    """The latency of orders at both servers of the shop, from the time that each was due, during the first copy."""
    network = Network()
    with Sandbox() as sandbox:
        source = Source(sandbox, plan.megabytes, plan.files)
        rounds = [till_round(network, source) for _ in range(plan.rounds)]
    slowest = [each["copying"]["max_ms"] for each in rounds]
    return {"slowest_put_ms": None if None in slowest else max(slowest), "rounds": rounds}


def memory(plan: Plan) -> Figures:
    """Each program's peak over a first copy and an update, also with the same bytes in ten times the files."""
    network = Network()
    figures: Figures = {}
    for count in (plan.files, 10 * plan.files):
        with Bed() as bed:
            source = Source(bed, plan.megabytes, count)
            holdfast = Holdfast(bed, network, source.folder)
            seconds = {"first_s": timed_copy(holdfast, source.files), "update_s": timed_copy(holdfast, source.change())}
            figures[f"{count}_files"] = {"peak_mib": holdfast.peaks_mib()} | seconds
    return figures
