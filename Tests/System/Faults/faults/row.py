# SPDX-License-Identifier: Apache-2.0
"""The form of a row of the table, and of its result."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from enum import StrEnum

from .bed import Bed
from .checker import Checker, Delivery
from .host import Host
from .judge import Harm, Outage
from .till import Till


class Target(StrEnum):
    GATEWAY = "gateway"
    NEIGHBOUR = "neighbour"
    CENTRE = "centre"
    SECOND_CENTRE = "second-centre"
    """A central server other than the one that the checker uses."""
    SITE = "site"
    """Both servers of the shop."""


@dataclass(frozen=True)
class Scene:
    """What a fault works on."""

    bed: Bed
    checker: Checker
    targets: list[Host]
    record: Callable[[list[Delivery]], None]
    """Enters the times of the fault's own deliveries in the row's result."""

    @property
    def host(self) -> Host:
        return self.targets[0]

    @property
    def till(self) -> Till:
        return self.checker.till


Proof = Callable[[], bool]
"""Whether the fault is in effect. The trial asks at the start, and again before it heals the fault."""

Injector = Callable[[Scene], AbstractContextManager[Proof]]
"""Injects a fault on entry, and heals it on exit. After an exception it undoes only what would outlive the process."""


@dataclass(frozen=True)
class Row:
    fault: str
    harm: Harm
    inject: Injector
    cause: str = ""
    """A pattern for the part at fault, which `why` must name."""
    prepare: Callable[[Bed], None] | None = None
    """Changes the bed before the servers start."""
    report_seconds: float = 60
    """The time for views to follow a change: the manual's 45 s for stuck records, and 15 s for polling."""
    headline: str = ""
    """A pattern for the issue that the centre must list for the target's site."""
    outage: Outage = Outage.NONE
    needs_tls: bool = False
    bars_clients: bool = False
    """No client that verifies TLS can use the target, so it must not be ready."""
    silences: bool = False
    """The target need not respond to the survey."""
    codes: frozenset[str] = frozenset()
    """The issue codes that may place a fault in the target."""
    target: Target = Target.SITE

    @property
    def name(self) -> str:
        return f"{self.fault}:{self.target}"

    def shown_as(self, *codes: str) -> "Row":
        return replace(self, codes=frozenset(codes))

    def at(self, *targets: Target) -> list["Row"]:
        return [replace(self, target=target) for target in targets]


@dataclass
class Result:
    seconds: dict[str, float] = field(default_factory=dict)
    """The slowest order, price and release that had to arrive under the fault, and the times of the healing."""
    failures: list[str] = field(default_factory=list)
    false_greens: int = 0
    false_reds: int = 0
    cpu_seconds: float = 0
