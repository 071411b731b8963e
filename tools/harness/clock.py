# SPDX-License-Identifier: Apache-2.0
"""Servers whose wall clock libfaketime shifts."""

from pathlib import Path

from .server import Server

FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)


def start_shifted(server: Server, hours: int, *flags: str) -> None:
    """Start a server with a clock that is `hours` ahead. Each flag has the form --name=value."""
    _start(server, [f"FAKETIME={hours:+}h"], flags)


def start_with_clock_file(server: Server, path: Path) -> None:
    """Start a server whose clock follows the offset in a file, such as +2h."""
    _start(server, [f"FAKETIME_TIMESTAMP_FILE={path}", "FAKETIME_CACHE_DURATION=1"], ())


def _start(server: Server, clock: list[str], flags: tuple[str, ...]) -> None:
    # libfaketime hides the command line from a Swift program, so the settings go into the environment.
    settings = (flag.removeprefix("--").partition("=") for flag in (*server.flags, *flags))
    variables = [f"MESH_{name.upper().replace('-', '_')}={value}" for name, _, value in settings]
    server.wrapper = [*variables, f"LD_PRELOAD={FAKETIME}", *clock, "FAKETIME_DONT_FAKE_MONOTONIC=1"]
    server.start(*flags)
    server.wrapper = ()
