# SPDX-License-Identifier: Apache-2.0
"""The rules that compare the servers' claims with the truth. They do no I/O."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto

from .claims import EVERYONE, Answer, Aspect, Claim, claims_of, site_of

CENTRE = "hq/centre"
ACCUSATION = re.compile(
    r"disk_|clock_|certificate_|content_failed|locked|damaged|database_|replaced|revoked|copied|forked"
    r"|no_descriptors|notes_corrupt|version_incompatible|restarting|token_expiring|settings_invalid|incident|url_failing"
)
"""Issue codes that place a fault in the server itself. The others can be the effect of a fault elsewhere."""
SYMPTOMS = ("requests_refused", "requests_slow")
"""Issue codes that are true only of a server whose fault can affect the till."""


class Harm(Enum):
    """What a fault does to its targets."""

    NONE = auto()
    """Nothing is wrong, so no view may raise an alarm."""
    MASKED = auto()
    """Another path exists. All data must flow, and views may report the target or call it well."""
    AILING = auto()
    """Records must flow, and no view may call the target well."""
    OUTDATED = auto()
    """Like AILING, but only releases are affected. A shop does not observe the centre's releases."""
    SLOWED = auto()
    """The target may keep up or not. What arrives decides whether it is well."""
    BROKEN = auto()
    """The target need not replicate, and no view may call it well."""
    ISOLATED = auto()
    """No packet passes between the targets and the other servers."""
    SPLIT = auto()
    """No packet passes between the targets. All data must flow, and no other server may call a target well."""
    DAMAGED = auto()
    """Data was lost. All data must flow, and no view may call the target's site well. Its servers may be well."""


class Outage(Enum):
    """Where a fault may stop the till, besides at a target that is slowed or broken."""

    NONE = auto()
    TARGET = auto()
    SITE = auto()


class Kind(StrEnum):
    FALSE_GREEN = "false green"
    FALSE_RED = "false red"
    UNEXPLAINED = "cause not named"
    MISSING = "missing"
    CONTRADICTION = "contradiction"


@dataclass(frozen=True)
class Finding:
    kind: Kind
    view: str
    observer: str
    subject: str
    detail: str = field(compare=False)

    def __str__(self) -> str:
        return f"{self.kind}: '{self.view}' at {self.observer} {self.detail}"


@dataclass(frozen=True)
class Truth:
    """The injected fault, and what the checker has observed."""

    members: frozenset[str]
    harm: Harm = Harm.NONE
    targets: frozenset[str] = frozenset()
    cause: str = ""
    """A pattern for the part at fault, which `why` must name."""
    headline: str = ""
    """A pattern for the issue that the centre must list for the targets' site."""
    outage: Outage = Outage.NONE
    codes: frozenset[str] = frozenset()
    """The accusations that are true of the targets."""
    stuck: Mapping[str, str] = field(default_factory=dict)
    """The servers whose order, price or release has not arrived, and which it is."""
    refusing: Mapping[str, str] = field(default_factory=dict)
    """The servers at which a client cannot write, and why."""
    lost_sales: Mapping[str, str] = field(default_factory=dict)
    """The servers that refuse the till, and why. Its token or their URL may be the cause, so they may be ready."""
    outdated: frozenset[str] = frozenset()
    """The servers that do not serve the newest release."""

    def has(self, server: str, *harms: Harm) -> bool:
        return server in self.targets and self.harm in harms

    def is_at_target_site(self, subject: str) -> bool:
        return site_of(subject) in map(site_of, self.targets)

    def is_damaged(self, subject: str) -> bool:
        return self.harm is Harm.DAMAGED and self.is_at_target_site(subject)

    def may_stop_till(self, server: str) -> bool:
        if self.outage is Outage.SITE:
            return self.is_at_target_site(server)
        return self.has(server, Harm.SLOWED, Harm.BROKEN) or (self.outage is Outage.TARGET and server in self.targets)

    def are_severed(self, one: str, other: str) -> bool:
        if self.harm is Harm.SPLIT:
            return one != other and {one, other} <= self.targets
        return self.harm is Harm.ISOLATED and (one in self.targets) != (other in self.targets)

    def has_path(self, server: str) -> bool:
        """Whether records must flow between the server and the centre."""
        return not any(self.has(end, Harm.SLOWED, Harm.BROKEN, Harm.ISOLATED) for end in (server, CENTRE))

    def has_lost_path(self, server: str) -> bool:
        """The row fails for that already. A report that the other end is unreachable is then true."""
        return server in self.stuck and self.must_get_releases(server)

    def must_get_releases(self, server: str) -> bool:
        return self.has_path(server) and not self.has(server, Harm.AILING, Harm.OUTDATED)

    def may_refuse(self, server: str, is_release: bool) -> bool:
        is_ailing = self.has(server, Harm.AILING, Harm.OUTDATED)
        return self.has(server, Harm.SLOWED, Harm.BROKEN, Harm.ISOLATED) or (is_release and is_ailing)

    def is_visible(self, server: str, observer: str) -> bool:
        """Whether the server's fault is of a kind that the observer has to report."""
        return server != CENTRE or observer == CENTRE or self.harm is not Harm.OUTDATED


def _is_central(server: str) -> bool:
    return site_of(server) == site_of(CENTRE)


def is_in_scope(server: str, observer: str) -> bool:
    """The centre reports on every server, and a shop on its own servers and the centre."""
    return _is_central(server) or _is_central(observer) or site_of(server) == site_of(observer)


def judge(answers: Iterable[Answer], truth: Truth) -> list[Finding]:
    """Everything that must be right once the views have had their time to notice."""
    answers = list(answers)
    findings = [*_unexplained(answers, truth), *_unlisted(answers, truth)]
    for claim in (claim for answer in answers for claim in claims_of(answer)):
        if claim.is_well:
            findings += _false_greens(claim, truth)
        if reason := _why_false_red(claim, truth):
            findings.append(_finding(Kind.FALSE_RED, claim, claim.subject, reason))
    return list(dict.fromkeys(findings))


def false_accusations(answers: Iterable[Answer], truth: Truth) -> list[Finding]:
    """What no delay excuses: a fault of its own, attributed to a server that never had one."""
    claims = (claim for answer in answers for claim in claims_of(answer))
    return [_finding(Kind.FALSE_RED, c, c.subject, "it has no such fault") for c in claims if _accuses(c, truth)]


def relapses(answers: Iterable[Answer], truth: Truth) -> list[Finding]:
    """What is wrong at any moment after the views have noticed the fault, whatever data is in transit."""
    kind = Kind.FALSE_RED if truth.harm is Harm.NONE else Kind.FALSE_GREEN
    return [finding for finding in judge(answers, truth) if finding.kind is kind]


def _finding(kind: Kind, claim: Claim, subject: str, reason: str) -> Finding:
    view = f"{claim.answer.view} {claim.answer.about}".strip()
    about = "" if subject == EVERYONE else f" of {subject}"
    return Finding(kind, view, claim.answer.observer, subject, f'said "{claim.said}"{about}, but {reason}')


def subjects_of(claim: Claim, truth: Truth) -> list[str]:
    return sorted(server for server in truth.members if claim.subject in (server, site_of(server), EVERYONE))


def _false_greens(claim: Claim, truth: Truth) -> Iterator[Finding]:
    observer = claim.answer.observer
    for server in subjects_of(claim, truth):
        if is_in_scope(server, observer) and (reason := _why_unwell(server, claim.aspect, observer, truth)):
            yield _finding(Kind.FALSE_GREEN, claim, server, reason)
        is_about_site = claim.subject != server and claim.aspect is Aspect.HEALTH
        if is_in_scope(server, observer) and is_about_site and truth.is_damaged(server):
            yield _finding(Kind.FALSE_GREEN, claim, site_of(server), "nobody has acknowledged its damage")


def _why_unwell(server: str, aspect: Aspect, observer: str, truth: Truth) -> str | None:
    refusal = f"it took no write ({truth.refusing[server]})" if server in truth.refusing else None
    if aspect is Aspect.READINESS:
        return refusal
    if aspect is Aspect.CONTENT:
        # An observer that is cut off cannot know of a newer release.
        is_known = not truth.are_severed(observer, CENTRE) and (_is_central(observer) or not _is_central(server))
        return "it does not serve the newest release" if is_known and server in truth.outdated else None
    if not truth.is_visible(server, observer):
        return None
    if server in truth.lost_sales:
        return f"it refuses the till ({truth.lost_sales[server]})"
    if truth.has(server, Harm.AILING, Harm.OUTDATED, Harm.BROKEN):
        return "it has the fault"
    # To the server itself, a split looks like a dead neighbour.
    if truth.has(server, Harm.SPLIT) and server != observer:
        return "its shop is split"
    if truth.are_severed(server, observer) or truth.are_severed(server, CENTRE):
        return "it is cut off"
    return refusal or truth.stuck.get(server)


def _accuses(claim: Claim, truth: Truth) -> bool:
    if claim.code in SYMPTOMS:
        return not truth.may_stop_till(claim.subject)
    is_true = claim.subject in truth.targets and claim.code in truth.codes
    return not claim.is_well and not is_true and ACCUSATION.match(claim.code) is not None


def is_cut_off_by_copy(claim: Claim, truth: Truth) -> bool:
    """A peer keeps one link per node, so a server and its copy take turns in losing contact with it."""
    if claim.is_well or claim.answer.observer not in truth.targets or "copied" not in truth.codes:
        return False
    # While the copy has all the links, the server has no route to the centre. Each issue is a claim of its own.
    if claim.subject == CENTRE and (claim.code == "away" or claim.said == "health issues"):
        return True
    if claim.subject == site_of(CENTRE) and claim.said.startswith(("dark", "0 of ")):
        return True
    return claim.code == "suspect" or claim.said == "health unknown"


def is_link_to_other_shop(claim: Claim) -> bool:
    """`peers` lists a linked server of another shop, but must leave its health unknown."""
    is_foreign = claim.answer.view.endswith("peers") and not is_in_scope(claim.subject, claim.answer.observer)
    return is_foreign and (claim.code == "not_observed" or claim.said == "health unknown")


def _why_false_red(claim: Claim, truth: Truth) -> str | None:
    observer = claim.answer.observer
    # An alarm about an address, a scope or a former member stands for the whole mesh.
    subjects = subjects_of(claim, truth) or sorted(truth.members)
    if claim.subject in truth.members and not is_in_scope(claim.subject, observer):
        return None if is_link_to_other_shop(claim) else "a shop reports only on its own servers and the centre"
    if claim.is_well or is_cut_off_by_copy(claim, truth):
        return None
    if _accuses(claim, truth):
        return "it has no such fault"
    if claim.aspect is Aspect.READINESS:
        is_excused = observer in truth.refusing or truth.has(observer, Harm.AILING, Harm.SLOWED, Harm.BROKEN)
        return None if is_excused else "it takes writes"
    is_summary = not claim.code and claim.subject not in truth.members
    if (is_summary or claim.code == "incident") and any(map(truth.is_damaged, subjects)):
        return None
    if claim.code == "away" and all(_are_in_contact(server, observer, truth) for server in subjects):
        return "it is running and reachable"
    if all(_is_healthy(server, observer, truth) for server in subjects):
        return "it is healthy" if claim.subject != EVERYONE else "the mesh is healthy"
    return None


def _are_in_contact(server: str, observer: str, truth: Truth) -> bool:
    is_impaired = any(truth.has(end, Harm.SLOWED, Harm.BROKEN) for end in (server, observer))
    has_lost_path = truth.has_lost_path(server) or truth.has_lost_path(observer)
    return not is_impaired and not has_lost_path and not truth.are_severed(server, observer)


def _is_healthy(server: str, observer: str, truth: Truth) -> bool:
    """Whether the server has no fault, its data flows, and the observer is in a position to know that."""
    if server in truth.lost_sales:
        return False
    if truth.harm in (Harm.NONE, Harm.DAMAGED):
        return server not in truth.stuck and server not in truth.refusing
    if server in truth.targets or server in truth.stuck or server in truth.refusing or not truth.has_path(server):
        return False
    linked = [edge for edge in truth.members - {CENTRE} if truth.has_path(edge) and not truth.has_lost_path(edge)]
    if server == CENTRE and (not linked or truth.has_lost_path(observer)):
        return False
    return not truth.are_severed(server, observer) and not truth.has(observer, Harm.SLOWED)


def _unexplained(answers: list[Answer], truth: Truth) -> Iterator[Finding]:
    """Every server must explain a host's fault. A network fault is visible only to the hosts that it affects."""
    if not truth.cause:
        return
    explanations = [answer for answer in answers if answer.view in ("why", "/v1/why")]
    if truth.harm in (Harm.MASKED, Harm.ISOLATED):
        explanations = [answer for answer in explanations if answer.observer in truth.targets]
        if any(re.search(truth.cause, _explanation(answer), re.IGNORECASE) for answer in explanations):
            return
    else:
        explanations = [a for a in explanations if a.about in truth.targets and truth.is_visible(a.about, a.observer)]
    for answer in explanations:
        if not re.search(truth.cause, _explanation(answer), re.IGNORECASE):
            detail = f'said "{_explanation(answer)}", which does not match /{truth.cause}/'
            yield Finding(Kind.UNEXPLAINED, f"{answer.view} {answer.about}", answer.observer, answer.about, detail)


def _unlisted(answers: list[Answer], truth: Truth) -> Iterator[Finding]:
    """The centre's list of sites must name the cause. Advice does not count, because it may list many causes."""
    for answer in answers:
        if truth.headline and answer.observer == CENTRE and answer.view.endswith("sites") and answer.is_valid:
            rows = [row for row in answer.body["sites"] if truth.is_at_target_site(row["site"])]
            said = ["{code}: {message}".format_map(trouble["issue"]) for row in rows for trouble in row["trouble"]]
            if not any(re.search(truth.headline, issue, re.IGNORECASE) for issue in said):
                detail = f'said "{"; ".join(said) or "nothing"}", which does not match /{truth.headline}/'
                yield Finding(Kind.UNEXPLAINED, answer.view, CENTRE, site_of(min(truth.targets)), detail)


def _explanation(answer: Answer) -> str:
    if (body := answer.body) is None:
        return answer.text.strip() or "nothing"
    return "; ".join(body[key] for key in ("code", "detail", "next") if body.get(key))
