# SPDX-License-Identifier: Apache-2.0
"""Compares what was observed of the fleet with the model. It does no I/O."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from .model import Disk, Expect, Model, Scope

CONFIRMED = ("done", "rows_deleted")


@dataclass(frozen=True)
class Violation:
    rule: str
    detail: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.detail}"


@dataclass(frozen=True)
class Report:
    """A central server's report on one erasure: each server as SITE/NAME with its state. Names can repeat."""

    states: Sequence[tuple[str, str]]
    complete: bool


@dataclass
class View:
    """The responses of one online server. A number is an HTTP status."""

    listings: dict[Scope, list[str] | int] = field(default_factory=dict)
    """The key of each record in a scope, marked if its value is wrong, or the status of the refusal."""
    queries: dict[Scope, list[str] | int] = field(default_factory=dict)
    """The same through the query index, for the scopes that have one."""
    writes: dict[str, int] = field(default_factory=dict)
    """The result of a write to each namespace that must refuse it."""
    tokens: dict[str, int] = field(default_factory=dict)
    digests: dict[str, str] = field(default_factory=dict)
    reports: dict[str, Report] = field(default_factory=dict)
    """The report for each erased key whose erasure the server knows."""
    operator_reports: dict[str, Report] = field(default_factory=dict)
    """What `meshctl erasures` shows, which adds the servers that the centre knows only by their tickets."""


@dataclass(frozen=True)
class Observation:
    views: Mapping[Disk, View]
    residue: Mapping[Disk, set[str]]
    """The erased keys whose name or value each server stores anywhere, including stopped and former servers."""
    rows: Mapping[Disk, set[str]] = field(default_factory=dict)
    """The part of the residue that is in PostgreSQL."""


def check_progress(model: Model, views: Mapping[Disk, View]) -> list[Violation]:
    """Apply the rules that need only the digests and the reports."""
    violations = list(check_digests(model, {disk: view.digests for disk, view in views.items()}))
    for centre in (disk for disk in model.online if disk.central):
        for key in model.erased:
            violations += check_confirmations(model, key, centre, views[centre].reports.get(key))
    return violations


def check(model: Model, observation: Observation) -> list[Violation]:
    violations = check_progress(model, observation.views)
    for disk in model.online:
        view = observation.views[disk]
        violations += check_records(model, disk, view)
        violations += check_access(model, disk, view)
        if disk.central:
            for key, report in view.reports.items():
                known = known_residue(model, disk, report, observation.residue)
                violations += check_report(model, key, disk, report, known)
            for key, report in view.operator_reports.items():
                violations += check_report(model, key, disk, report, observation.residue)
        for key in sorted(observation.residue[disk]):
            # A site that has left the group may count as unconfirmed instead, which check_report covers.
            if model.holds(disk, model.records[key].scope):
                place = "rows" if key in observation.rows.get(disk, ()) else "files"
                violations.append(Violation("residue", f"the {place} of {disk.name} contain the erased {key}"))
    for disk, keys in observation.rows.items():
        if disk.handed_over:
            violations += [Violation("residue", f"{disk.name} has left {key} in its database") for key in sorted(keys)]
    return violations


def check_records(model: Model, disk: Disk, view: View) -> Iterator[Violation]:
    listings = [(scope, view.listings[scope], f"{scope} at {disk.name}") for scope in model.scopes(disk)]
    listings += [(scope, listing, f"the index of {scope} at {disk.name}") for scope, listing in view.queries.items()]
    for scope, listing, place in listings:
        holder = model.responder(disk, scope.site)
        if not model.holds(holder, scope):
            if listing != 403:
                yield Violation("admitted", f"{place} is not refused with 403, although the site has left the group")
            continue
        if isinstance(listing, int):
            if scope.namespace not in model.dropped or listing >= 500:
                yield Violation("unavailable", f"listing {place} gets {listing}")
            continue
        expected = {key: model.expect(holder, item) for key, item in model.records.items() if item.scope == scope}
        for key, count in Counter(listing).items():
            if key not in expected or count > 1:
                yield Violation("phantom", f"{place} has {key} more often than it was written")
            elif expected[key] not in (Expect.PRESENT, Expect.EITHER):
                yield Violation("revived", f"{place} serves {key}, which is {expected[key].value}")
        for key in expected:
            if expected[key] is Expect.PRESENT and key not in listing:
                yield Violation("lost", f"{place} lacks {key}")


def check_access(model: Model, disk: Disk, view: View) -> Iterator[Violation]:
    for namespace, status in view.writes.items():
        if not 400 <= status < 500:
            reason = "is dropped" if namespace in model.dropped else "belongs to a group that the site has left"
            rule = "admitted" if status < 400 else "unavailable"
            yield Violation(rule, f"{disk.name} answers {status} to a write to {namespace}, which {reason}")
    for name, token in model.tokens.items():
        expected, status = model.expect_token(disk, token), view.tokens[name]
        if expected is Expect.PRESENT and status != 200:
            yield Violation("refused", f"{disk.name} answers {status} to the valid token {name}")
        elif expected not in (Expect.PRESENT, Expect.EITHER) and status != 401:
            rule = "admitted" if status < 500 else "unavailable"
            yield Violation(rule, f"{disk.name} answers {status} to the token {name}, which is {expected.value}")


def check_confirmations(model: Model, key: str, centre: Disk, report: Report | None) -> Iterator[Violation]:
    if report is None:
        yield Violation("forgotten", f"{centre.name} does not know the erasure of {key}")
        return
    confirmed = {name for name, state in report.states if state in CONFIRMED}
    for disk in model.online:
        if model.holds(disk, model.records[key].scope) and f"{disk.site}/{disk.name}" not in confirmed:
            yield Violation("unconfirmed", f"the report of {centre.name} on {key} lacks {disk.name}, which is online")


def known_residue(model: Model, centre: Disk, report: Report, residue: Mapping[Disk, set[str]]) -> dict[Disk, set[str]]:
    """Leave out the disks that a rebuilt centre cannot know, unless its report names them."""
    named = Counter(name for name, _ in report.states)
    hosts = Counter(disk.name for disk in residue)
    return {
        disk: keys
        for disk, keys in residue.items()
        if named[f"{disk.site}/{disk.name}"] >= hosts[disk.name] or model.knows(centre, disk)
    }


def check_report(
    model: Model, key: str, centre: Disk, report: Report, residue: Mapping[Disk, set[str]]
) -> Iterator[Violation]:
    subject = f"the report of {centre.name} on {key}"
    unconfirmed = Counter(name for name, state in report.states if state not in CONFIRMED)
    for disk, keys in residue.items():
        name, member = f"{disk.site}/{disk.name}", not disk.revoked and disk not in model.former
        if key in keys:
            unconfirmed[name] -= 1
            if unconfirmed[name] < 0:
                whose = name if member else f"the former {name}"
                yield Violation("unreported", f"the files of {whose} contain the bytes, but {subject} omits that")
            elif member and report.complete:
                yield Violation("unreported", f"the files of {name} contain the bytes, but {subject} is complete")
            elif member and (name, "unseen") in report.states and model.knows(centre, disk):
                yield Violation("forgotten", f"{subject} has only the ticket of {name}, whose writes the centre holds")


def check_digests(model: Model, digests: Mapping[Disk, Mapping[str, str]]) -> Iterator[Violation]:
    """Equal digests also show that replication has ended, so that an absent record is not merely late."""
    for scope in sorted({scope for roots in digests.values() for scope in roots}):
        servers: dict[str | None, list[str]] = defaultdict(list)
        for disk in model.online:
            if must_replicate(model, disk, scope):
                servers[digests[disk].get(scope)].append(disk.name)
        if len(servers) > 1:
            sides = ("+".join(names) + ("" if root else " (absent)") for root, names in servers.items())
            yield Violation("diverged", f"{scope} differs between {' and '.join(sides)}")


def must_replicate(model: Model, disk: Disk, scope: str) -> bool:
    """The audience in a scope's name decides, so this covers the server's own namespaces too."""
    match scope.partition("@")[2].split("/"):
        case ["site", site]:
            return model.holds_site(disk, site)
        case ["group", _]:
            return disk.central or disk.in_group
        case _:
            return True
