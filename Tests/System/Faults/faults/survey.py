# SPDX-License-Identifier: Apache-2.0
"""Asks every server that responds for its views."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from .claims import Answer
from .host import Host
from .judge import is_in_scope

SECONDS = 10
ROUTES = ("/v1/status", "/v1/peers", "/v1/sites", "/v1/content", "/readyz", "/metrics")
"""With /v1/why, the first four are what the console shows of health."""
COMMANDS = {
    "status": ("status", "--output=json"),
    "peers": ("peers", "--output=json"),
    "sites": ("sites", "--all", "--output=json"),
    "content status": ("content", "status", "--output=json"),
    "check": ("check",),
    "check --fleet": ("check", "--fleet"),
}


def survey(hosts: Sequence[Host], commands: bool) -> list[Answer]:
    """The routes are cheap enough to poll. The commands are not, because each starts a process."""
    with ThreadPoolExecutor(len(hosts)) as pool:
        return [answer for answers in pool.map(lambda host: _ask(host, hosts, commands), hosts) for answer in answers]


def _ask(host: Host, hosts: Sequence[Host], commands: bool) -> list[Answer]:
    if host.fetch("/livez", timeout=3) is None and host.fetch("/livez", timeout=1, admin=True) is None:
        return []
    subjects = [other.full_name for other in hosts if is_in_scope(other.full_name, host.full_name)]
    questions: list[Callable[[], Answer]] = [partial(_get, host, route) for route in ROUTES]
    questions += [partial(_get, host, "/v1/why", subject) for subject in subjects]
    if commands:
        questions += [partial(_run, host, view, words) for view, words in COMMANDS.items()]
        questions += [partial(_run, host, "why", ("why", subject, "--output=json"), subject) for subject in subjects]
    with ThreadPoolExecutor(6) as pool:
        return list(pool.map(lambda question: question(), questions))


def _get(host: Host, route: str, about: str = "") -> Answer:
    """A client without a token may not ask why, so that goes through the admin socket."""
    response = host.fetch(f"{route}/{about}" if about else route, timeout=SECONDS, admin=bool(about))
    if response is None:
        return Answer(route, host.full_name, None, "", about)
    return Answer(route, host.full_name, response.status, response.body.decode(), about)


def _run(host: Host, view: str, words: Sequence[str], about: str = "") -> Answer:
    result = host.ctl(*words, f"--timeout={SECONDS}", check=False)
    return Answer(view, host.full_name, result.returncode, result.stdout or result.stderr, about)
