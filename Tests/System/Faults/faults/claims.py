# SPDX-License-Identifier: Apache-2.0
"""Reduces the output of each view to claims: that a server or a site is well, or that it is not."""

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from .checker import CHANNEL

EVERYONE = "*"
"""As a subject: every server in the observer's scope."""


class Aspect(Enum):
    HEALTH = auto()
    CONTENT = auto()
    READINESS = auto()


@dataclass(frozen=True)
class Answer:
    """What a command printed or a route returned at the server `observer`."""

    view: str
    observer: str
    status: int | None
    """The exit code or the HTTP status; None without a response."""
    text: str
    about: str = ""
    """The argument of `why`."""

    @property
    def body(self) -> Any:
        """The text as JSON; None if it is not JSON."""
        try:
            return json.loads(self.text)
        except ValueError:
            return None

    @property
    def is_valid(self) -> bool:
        """Whether the view gave a result, good or bad, rather than an error."""
        statuses = {200, 503} if self.view == "/readyz" else {200} if self.view.startswith("/") else {0, 1, 2, 3}
        return self.status in statuses and (self.view in _TEXT_VIEWS or self.body is not None)


@dataclass(frozen=True)
class Claim:
    answer: Answer
    subject: str
    """SITE/NAME, a site or EVERYONE."""
    is_well: bool
    said: str
    code: str = ""
    aspect: Aspect = Aspect.HEALTH


def site_of(server: str) -> str:
    return server.partition("/")[0]


def claims_of(answer: Answer) -> list[Claim]:
    """A view that fails calls nobody well, so it counts as an alarm without a subject."""
    if answer.status is None:
        return [Claim(answer, EVERYONE, False, "no response")]
    if answer.view in _TEXT_VIEWS:
        return list(_TEXT_VIEWS[answer.view](answer))
    if (body := answer.body) is None or answer.status >= 300:
        return [Claim(answer, EVERYONE, False, f"failed with {answer.status}: {answer.text.strip()}")]
    return list(_JSON_VIEWS[answer.view](answer, body))


def _exit_code(answer: Answer, subject: str, aspect: Aspect = Aspect.HEALTH) -> Iterator[Claim]:
    """Exit code 0 vouches for the subject. Any other may be about anything that the observer sees."""
    if not answer.view.startswith("/"):
        said = f"exit code {answer.status}" + ("" if answer.view in _JSON_VIEWS else f": {answer.text.strip()}")
        yield Claim(answer, subject if answer.status == 0 else EVERYONE, answer.status == 0, said, aspect=aspect)


def _issue(answer: Answer, issue: Any) -> Claim:
    return Claim(answer, issue["subject"], False, f"{issue['code']}: {issue['message']}", issue["code"])


def _health(answer: Answer, server: str, health: Any) -> Iterator[Claim]:
    yield Claim(answer, server, health["state"] == "ok", f"health {health['state']}")
    yield from (_issue(answer, issue) for issue in health["issues"])


def _status(answer: Answer, body: Any) -> Iterator[Claim]:
    yield from _exit_code(answer, site_of(answer.observer))
    if "locked" in body:
        yield Claim(answer, answer.observer, False, "locked", "locked")
        return
    yield from (_issue(answer, issue) for issue in body["issues"])
    if not body["issues"]:
        yield Claim(answer, site_of(answer.observer), True, "no issues")
    if "health" in body:
        yield from _health(answer, answer.observer, body["health"])
    if body.get("centre_reachable") is False:
        yield Claim(answer, answer.observer, False, "centre unreachable")


def _peers(answer: Answer, body: Any) -> Iterator[Claim]:
    yield from _exit_code(answer, site_of(answer.observer))
    yield from (_issue(answer, issue) for issue in body["issues"])
    for row in body["peers"]:
        name, state = f"{row['site']}/{row['node']}", row["state"]
        if state in ("left", "revoked"):
            continue
        codes = [*([] if state in ("self", "alive") else [state]), *(row.get("trouble") or [])]
        yield from (Claim(answer, name, False, code, code) for code in codes)
        if row.get("content") == "ok":
            yield Claim(answer, name, True, "content ok", aspect=Aspect.CONTENT)
        if "health" in row:
            yield from _health(answer, name, row["health"])
            continue
        # Up to release 0.2.0 a row has no verdict, and reads as well if nothing marks it.
        is_marked = row.get("content", "ok") != "ok" or row.get("behind") or row.get("unsent")
        if not codes and not is_marked and all(issue["subject"] != name for issue in body["issues"]):
            yield Claim(answer, name, True, f"{state}, without trouble or lag")


def _sites(answer: Answer, body: Any) -> Iterator[Claim]:
    yield from _exit_code(answer, EVERYONE)
    for site in body["sites"]:
        yield Claim(answer, site["site"], site["state"] == "well", site["state"])
        yield from (_issue(answer, trouble["issue"]) for trouble in site["trouble"])


def _why(answer: Answer, body: Any) -> Iterator[Claim]:
    yield from _exit_code(answer, answer.about)
    if body["code"] in ("in_step", "relayed"):
        yield Claim(answer, answer.about, True, f"{body['code']}: {body['detail']}")
    else:
        yield _issue(answer, body["issue"])


def _content(answer: Answer, body: Any) -> Iterator[Claim]:
    yield from _exit_code(answer, EVERYONE, Aspect.CONTENT)
    for channel in body["channels"]:
        for row in [channel["own"], *channel["servers"]] if channel["channel"] == CHANNEL else []:
            # Up to release 0.2.0 there is only the phase.
            state = row.get("state", row["phase"])
            is_well, said = state in ("current", "active"), f"{state} with release {row.get('active')}"
            code = "content_failed" if state == "failed" else ""
            yield Claim(answer, f"{row['site']}/{row['node']}", is_well, said, code, Aspect.CONTENT)


def _readiness(answer: Answer) -> Iterator[Claim]:
    said = f"{answer.status} {answer.text.strip()}"
    yield Claim(answer, answer.observer, answer.status == 200, said, aspect=Aspect.READINESS)


def _metrics(answer: Answer) -> Iterator[Claim]:
    if answer.status != 200:
        yield Claim(answer, EVERYONE, False, f"failed with {answer.status}")
        return
    series = {name: float(value) for name, value in re.findall(r"^(mesh_\S+) (\S+)$", answer.text, re.MULTILINE)}
    ready = series["mesh_ready"]
    yield Claim(answer, answer.observer, ready == 1, f"mesh_ready {ready:g}", aspect=Aspect.READINESS)
    gauges = ("mesh_trouble{", "mesh_content_channels_behind", "mesh_content_channels_failed")
    alarms = [name for name, value in series.items() if value and name.startswith(gauges)]
    checks = ("mesh_ready", "mesh_centre_reachable", "mesh_check_ok{")
    alarms += [f"{name} 0" for name, value in series.items() if not value and name.startswith(checks)]
    yield Claim(answer, EVERYONE if alarms else answer.observer, not alarms, ", ".join(alarms) or "no trouble")
    for site in re.findall(r'^mesh_site_servers\{site="(.*)"\}', answer.text, re.MULTILINE):
        servers, alive, trouble = (series[f'mesh_site_{n}{{site="{site}"}}'] for n in _SITE_GAUGES)
        said = f"{alive:g} of {servers:g} servers alive, mesh_site_trouble {trouble:g}"
        yield Claim(answer, site, alive == servers and trouble == 0, said)


_SITE_GAUGES = ("servers", "servers_alive", "trouble")

_TEXT_VIEWS: dict[str, Callable[[Answer], Iterator[Claim]]] = {
    "check": lambda answer: _exit_code(answer, site_of(answer.observer)),
    "check --fleet": lambda answer: _exit_code(answer, EVERYONE),
    "/readyz": _readiness,
    "/metrics": _metrics,
}

_JSON_VIEWS: dict[str, Callable[[Answer, Any], Iterator[Claim]]] = {
    "status": _status,
    "/v1/status": _status,
    "peers": _peers,
    "/v1/peers": _peers,
    "sites": _sites,
    "/v1/sites": _sites,
    "why": _why,
    "/v1/why": _why,
    "content status": _content,
    "/v1/content": _content,
}
