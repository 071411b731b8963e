# SPDX-License-Identifier: Apache-2.0
"""The rules for a survey as a whole: every view responds, omits nobody and agrees with the others.

Without them, a view that crashed or listed no server would make no false claim.
"""

from collections.abc import Iterator, Sequence

from .claims import EVERYONE, Answer, Aspect, Claim, claims_of, site_of
from .judge import CENTRE, Finding, Kind, Truth, is_cut_off_by_copy, is_in_scope, is_link_to_other_shop, subjects_of


def omissions(answers: Sequence[Answer], truth: Truth, silenced: frozenset[str]) -> list[Finding]:
    """`silenced` names the servers whose fault keeps them from responding."""
    findings = []
    for observer in sorted(truth.members - silenced):
        own = [answer for answer in answers if answer.observer == observer]
        if not own:
            findings.append(Finding(Kind.MISSING, "/livez", observer, observer, "did not respond"))
        for answer in own:
            findings += [Finding(Kind.MISSING, answer.view, observer, *gap) for gap in _gaps(answer, truth)]
    return findings


def _gaps(answer: Answer, truth: Truth) -> Iterator[tuple[str, str]]:
    if not answer.is_valid:
        yield answer.about, f"failed with {answer.status}: {answer.text.strip()}"
        return
    observed = {server for server in truth.members if is_in_scope(server, answer.observer)}
    if answer.view.endswith("peers"):
        rows = [row for row in answer.body["peers"] if row["state"] not in ("left", "revoked")]
        listed = {f"{row['site']}/{row['node']}" for row in rows}
        yield from ((server, f"omits {server}") for server in sorted(observed - listed))
    elif answer.view.endswith("sites"):
        listed = {row["site"] for row in answer.body["sites"]}
        yield from ((site, f"omits {site}") for site in sorted(set(map(site_of, observed)) - listed))


def contradictions(answers: Sequence[Answer], truth: Truth) -> list[Finding]:
    """Views of one observer that differ about one server. `why` is exempt: it also explains the path to the server."""
    claims = [claim for answer in answers if not answer.view.endswith("why") for claim in claims_of(answer)]
    claims = [claim for claim in claims if claim.aspect is Aspect.HEALTH and not is_link_to_other_shop(claim)]
    # Such a loss comes and goes between two requests.
    claims = [claim for claim in claims if not is_cut_off_by_copy(claim, truth)]
    # A lone server and its clone take each other's only link, so the centre really comes and goes.
    if "copied" in truth.codes and truth.members == truth.targets | {CENTRE}:
        claims = [claim for claim in claims if claim.answer.observer == CENTRE or claim.subject != CENTRE]
    # At the centre, no_peers says that every site is offline, and is no verdict on the centre.
    claims = [claim for claim in claims if (claim.subject, claim.code) != (CENTRE, "no_peers")]
    # An incident names the server that caused it, but is a verdict on its site.
    claims = [claim for claim in claims if claim.code != "incident"]
    alarms = {(c.answer.observer, c.subject): c for c in claims if not c.is_well and c.subject in truth.members}
    findings = []
    for claim in (claim for claim in claims if claim.is_well):
        for server in subjects_of(claim, truth):
            if alarm := alarms.get((claim.answer.observer, server)):
                findings.append(_contradiction(claim, alarm, server))
    fleet = [c for c in claims if c.answer.view in ("sites", "check --fleet") and c.subject == EVERYONE]
    for claim in (claim for claim in fleet if claim.is_well):
        others = (other for other in fleet if other.answer.observer == claim.answer.observer and not other.is_well)
        findings += [_contradiction(claim, other, "the fleet") for other in others]
    return list(dict.fromkeys(findings))


def _contradiction(well: Claim, alarm: Claim, subject: str) -> Finding:
    detail = f'said "{well.said}" of {subject}, but \'{alarm.answer.view}\' said "{alarm.said}"'
    return Finding(Kind.CONTRADICTION, well.answer.view, well.answer.observer, subject, detail)
