# SPDX-License-Identifier: Apache-2.0
"""Runs one row in this process and prints its result as JSON: python3 -m faults.trial ROW PROGRAMS [KEEP]."""

import json
import math
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import asdict, replace
from pathlib import Path

from harness.network.line import libc

from .bed import Bed
from .checker import Cargo, Checker, Delivery
from .claims import Answer
from .coverage import contradictions, omissions
from .host import Host
from .judge import Finding, Harm, Kind, Outage, Truth, false_accusations, judge, relapses
from .row import Result, Row, Scene, Target
from .survey import survey
from .table import ROWS

FLOW_SECONDS = {Cargo.ORDER: 30, Cargo.PRICE: 30, Cargo.RELEASE: 60}
HEALING_SECONDS = 90
STEP_BACK_SECONDS = 120
HOLD_SECONDS = 35
"""Each fault outlasts the 30 s after which a wrong alarm about stuck data would have reached the centre."""
HANDOVERS_MAX = 2
"""The gateway's role may move away from a sick server, and back."""
POLL_SECONDS = 3
PR_SET_PDEATHSIG = 1
UNDER_THE_FAULT = "under the fault"


class Trial:
    def __init__(self, row: Row, bed: Bed) -> None:
        self.row = row
        self.bed = bed
        self.checker = Checker(bed)
        self.result = Result()
        self.phase = "before the fault"
        self.targets: list[Host] = []
        self.findings: dict[tuple[str, Finding], None] = {}
        self.evidence: dict[str, list[Answer]] = {}
        self._next_watch = 0.0
        self._unreported_since: float | None = None
        self._is_settled = False
        """The views have agreed with the fault once, and must not fall back."""

    def run(self) -> None:
        self._start()
        if self.bed.failures:
            return
        self.phase = UNDER_THE_FAULT
        with self.row.inject(Scene(self.bed, self.checker, self.targets, self._record)) as is_in_effect:
            assert self.bed.wait(is_in_effect, 30), "the fault did not take effect"
            self._endure()
            assert is_in_effect(), "the fault did not last"
            self.phase, self._is_settled = "after healing", False
        self._recover()
        is_one_server = self.row.target in (Target.GATEWAY, Target.NEIGHBOUR)
        if is_one_server and (handovers := len(self.bed.sole_gateways) - 1) > HANDOVERS_MAX:
            self._fail(f"the shop's WAN link moved {handovers} times")

    def _start(self) -> None:
        if self.row.prepare:
            self.row.prepare(self.bed)
        self.bed.start()
        self._await_service()
        self.checker.till.enrol()
        self._deliver(self._healthy_truth(), HEALING_SECONDS)
        self._await_agreement(self._healthy_truth, commands=False)
        self._await_one_gateway(lambda: None, time.monotonic())
        gateways = self.bed.gateways
        self.bed.sole_gateways = gateways.copy()
        neighbours = [host for host in self.bed.shop if host not in gateways]
        self.targets = {
            Target.GATEWAY: gateways,
            Target.NEIGHBOUR: neighbours,
            Target.CENTRE: [self.bed.centre],
            Target.SECOND_CENTRE: [host for host in self.bed.others(self.bed.centre) if host not in self.bed.edges],
            Target.SITE: gateways + neighbours,
        }[self.row.target]

    def _endure(self) -> None:
        began = time.monotonic()
        if self.row.harm not in (Harm.NONE, Harm.MASKED, Harm.SLOWED):
            self._unreported_since = began
        self._record(self._deliver(self._faulty_truth()))
        self.bed.wait(self._watch, began + HOLD_SECONDS - time.monotonic())
        # The second round shows that the flow lasts, and which servers still take writes.
        self._record(self._deliver(self._faulty_truth(), release=False))
        self._await_agreement(self._faulty_truth)
        if self.result.seconds.get("reported", 0) > self.row.report_seconds:
            self._fail(f"the views took {self.result.seconds['reported']:.0f} s to report the fault")
        if self.row.harm is Harm.NONE:
            self.bed.wait(self._expect_no_alarm, 15)

    def _recover(self) -> None:
        healed = time.monotonic()
        self._await_service()
        self._deliver(self._healthy_truth(), HEALING_SECONDS)
        backlog = [d for d in self.checker.deliveries if d.server in self.bed.hosts]
        self._await_arrival(backlog, lambda delivery: healed + HEALING_SECONDS - delivery.sent)
        self.result.seconds["healed"] = max(delivery.arrived or math.inf for delivery in backlog) - healed
        green = self._await_agreement(self._healthy_truth)
        self.result.seconds["green"] = green - healed
        meanwhile = self._watch if math.isinf(green) else self._expect_no_alarm
        self.result.seconds["one link"] = self._await_one_gateway(meanwhile, healed)
        self._deliver(self._healthy_truth(), release=False)

    def _fail(self, text: str) -> None:
        self.bed.failures.append(f"{self.phase}: {text}")

    def _healthy_truth(self) -> Truth:
        return Truth(frozenset(host.full_name for host in self.bed.hosts))

    def _suspicions(self) -> Truth:
        """The truth without observations."""
        targets = frozenset(host.full_name for host in self.targets)
        row = self.row
        outage = Outage.TARGET if row.silences and row.outage is Outage.NONE else row.outage
        return Truth(self._healthy_truth().members, row.harm, targets, row.cause, row.headline, outage, row.codes)

    def _faulty_truth(self) -> Truth:
        truth = self._suspicions()
        pending = [d for d in self.checker.deliveries if not d.arrived]
        stuck = {d.server.full_name: f"its {d.cargo} has not arrived" for d in pending if d.is_absent}
        outdated = {d.server.full_name for d in pending if d.cargo is Cargo.RELEASE and d.is_absent}
        for delivery in pending:
            if delivery.cargo is Cargo.RELEASE and truth.has(delivery.server.full_name, Harm.ISOLATED):
                outdated.add(delivery.server.full_name)
        # A failed probe withdraws a release that was served for a moment.
        for host in self.targets if self.row.harm is Harm.OUTDATED else []:
            served = self.checker.served_release(host)
            if served is not None and served < self.checker.newest_release:
                outdated.add(host.full_name)
        refusing = dict(self.checker.refusing)
        if self.row.bars_clients:
            refusing |= dict.fromkeys(truth.targets, "clients reject it")
        lost_sales = dict(self.checker.till.refusals)
        return replace(truth, stuck=stuck, refusing=refusing, lost_sales=lost_sales, outdated=frozenset(outdated))

    def _await_service(self) -> None:
        def serves(host: Host) -> bool:
            paths = ("/readyz", "/v1/records/orders?limit=1", "/v1/records/prices?limit=1")
            return all(host.status_of(path) == 200 for path in paths)

        if not self.bed.wait(lambda: all(map(serves, self.bed.hosts)), HEALING_SECONDS):
            unready = ", ".join(host.full_name for host in self.bed.hosts if not serves(host))
            self._fail(f"{unready} did not become ready in {HEALING_SECONDS} s")

    def _deliver(self, truth: Truth, seconds: float | None = None, release: bool = True) -> list[Delivery]:
        """Send a round, and wait for the deliveries that the fault does not prevent. Returns those."""
        sent = self.checker.send(release)
        for cargo, host, response in sent.refusals:
            if not truth.may_refuse(host.full_name, is_release=cargo is Cargo.RELEASE):
                self._fail(f"{host.full_name} did not take the {cargo}: {response}")
        for server, reason in sent.lost_sales.items():
            if not truth.may_stop_till(server):
                self._fail(f"{server} refused the till: {reason}")
        required = [
            delivery
            for delivery in sent.deliveries
            if (truth.must_get_releases if delivery.cargo is Cargo.RELEASE else truth.has_path)(
                delivery.server.full_name
            )
        ]
        self._await_arrival(required, lambda delivery: seconds or FLOW_SECONDS[delivery.cargo])
        return required

    def _await_arrival(self, deliveries: list[Delivery], bound: Callable[[Delivery], float]) -> None:
        while not all(d.arrived or d.seconds > bound(d) for d in deliveries):
            self._watch()
            self.bed.idle(0.5)
        for late in (d for d in deliveries if d.seconds > bound(d)):
            outcome = "took" if late.arrived else "had not arrived after"
            self._fail(f"the {late.cargo} of {late.server.full_name} {outcome} {late.seconds:.0f} s")

    def _record(self, deliveries: list[Delivery]) -> None:
        for delivery in deliveries:
            seconds = delivery.seconds if delivery.arrived else math.inf
            self.result.seconds[delivery.cargo] = max(seconds, self.result.seconds.get(delivery.cargo, 0))

    def _survey(self, commands: bool = False) -> list[Answer]:
        answers = survey(self.bed.hosts, commands)
        self._note(false_accusations(answers, self._suspicions()), answers)
        if self._is_settled:
            self._note(relapses(answers, self._suspicions()), answers)
        elif self.phase == UNDER_THE_FAULT and not self._examine(answers, self._faulty_truth()):
            self._is_settled = True
            if self._unreported_since:
                self.result.seconds["reported"] = time.monotonic() - self._unreported_since
        self._next_watch = time.monotonic() + POLL_SECONDS
        return answers

    def _note(self, findings: list[Finding], answers: list[Answer]) -> None:
        if findings:
            self.findings |= {(self.phase, finding): None for finding in findings}
            self.evidence[self.phase] = answers

    def _watch(self) -> None:
        if time.monotonic() >= self._next_watch:
            self._survey()

    def _expect_no_alarm(self) -> None:
        if time.monotonic() >= self._next_watch:
            answers = self._survey()
            self._note(judge(answers, self._healthy_truth()), answers)

    def _await_agreement(self, truth: Callable[[], Truth], commands: bool = True) -> float:
        """Wait for two right surveys in a row, the second with commands, and return when the first began.

        One survey that begins after the time limit decides alone. If it is wrong, the result is infinite.
        """
        right_since = None
        while True:
            now = time.monotonic()
            changed = max(delivery.arrived or delivery.sent for delivery in self.checker.deliveries)
            is_last = now > changed + self.row.report_seconds
            answers = self._survey(commands and (right_since is not None or is_last))
            findings = self._examine(answers, truth())
            if is_last or (right_since is not None and not findings):
                self._note(findings, answers)
                return math.inf if findings else right_since or now
            right_since = None if findings else now
            self.bed.idle(POLL_SECONDS if findings else 1)

    def _examine(self, answers: list[Answer], truth: Truth) -> list[Finding]:
        silenced = truth.targets if self.row.silences else frozenset()
        return judge(answers, truth) + omissions(answers, truth, silenced) + contradictions(answers, truth)

    def _await_one_gateway(self, meanwhile: Callable[[], None], since: float) -> float:
        """Returns the seconds until the shop was left with one WAN link that then stayed for five seconds."""
        deadline = since + STEP_BACK_SECONDS
        while len(self.bed.gateways) != 1 or time.monotonic() < self.bed.gateways_since + 5:
            if self.bed.gateways_since > deadline or (len(self.bed.gateways) != 1 and time.monotonic() > deadline):
                self._fail(f"the shop has {len(self.bed.gateways)} WAN links after {STEP_BACK_SECONDS} s")
                return math.inf
            meanwhile()
            self.bed.idle(0.5)
        return max(0, self.bed.gateways_since - since)

    def conclude(self) -> Result:
        failures = self.bed.failures + [f"served wrong bytes as {file}" for file in sorted(self.checker.corrupt)]
        for host in self.bed.hosts:
            # A server on a broken host may give up with an error, but not die of a signal.
            may_exit = host in self.targets and self.row.harm is Harm.BROKEN
            if statuses := [status for status in host.crashes if status < 0 or not may_exit]:
                failures.append(f"{host.full_name} exited by itself with status {statuses[0]}")
        findings = sorted(self.findings, key=lambda item: item[1].kind is Kind.UNEXPLAINED)
        kinds = [finding.kind for _, finding in findings]
        return replace(
            self.result,
            failures=failures + [f"{phase}: {finding}" for phase, finding in findings],
            false_greens=kinds.count(Kind.FALSE_GREEN),
            false_reds=kinds.count(Kind.FALSE_RED),
        )

    def save(self, directory: Path, result: Result) -> None:
        self.bed.save_logs(directory)
        targets = ", ".join(host.full_name for host in self.targets)
        (directory / "failures.txt").write_text("\n".join([f"target: {targets}", *result.failures, ""]))
        views = {phase: [asdict(answer) for answer in answers] for phase, answers in self.evidence.items()}
        (directory / "views.json").write_text(json.dumps(views, indent=1))


def _interrupt(*_: object) -> None:
    """A second signal must not interrupt the cleanup, which thaws disks."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    raise SystemExit(130)


def main(name: str, programs: str, keep: str = "") -> None:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _interrupt)
    libc("prctl", PR_SET_PDEATHSIG, signal.SIGTERM)
    with ExitStack() as cleanup:
        trial = Trial(next(row for row in ROWS if row.name == name), Bed(Path(programs), cleanup))
        try:
            trial.run()
        except Exception as error:
            detail = str(error) if isinstance(error, AssertionError) else traceback.format_exc()
            trial.bed.failures.insert(0, f"{trial.phase}: {detail}")
        result = trial.conclude()
        if keep and result.failures:
            trial.save(Path(keep), result)
    result.cpu_seconds = sum(os.times()[:4])
    print(json.dumps(asdict(result)))


if __name__ == "__main__":
    main(*sys.argv[1:])
