# SPDX-License-Identifier: Apache-2.0
"""When the JavaScript and Python clients leave a server, in virtual time and with a patience of 2 s."""

import json
import runpy
import subprocess
from pathlib import Path

import pytest
from harness import TOP

# The server answers probes for `alive` seconds. The client makes its first check after `asleep` seconds.
DEFAULTS = {"delay": 0, "upload": 0, "alive": 0, "asleep": 0}
CASES = {
    "a paused server": ({}, 2),
    "a long wait at a paused server": ({"delay": 30}, 4),
    "a server that dies after its probe at 3 s": ({"alive": 3.1}, 5),
    "a late check": ({"asleep": 5}, 6.5),
    "a small upload": ({"upload": 64_000}, 4),
    "a large upload": ({"upload": 64_000_000}, 12),
    "a lost request": ({"alive": 999}, 8),
    "a lost upload": ({"alive": 999, "upload": 400_000}, 108),
}


def javascript(**case):
    script = Path(__file__).with_name("javascript") / "liveness.js"
    return float(subprocess.check_output(["node", script, json.dumps(case)]))


def python(delay, upload, alive, asleep):
    module = runpy.run_path(str(TOP / "Sources/Client/Python/holdfast/_liveness.py"))
    liveness = module["Liveness"](2, {"other": upload})
    wait = module["Wait"](0, delay)
    now = asleep
    while now < liveness.limit(delay) and not (verdict := liveness.check(wait, now)).is_gone:
        if verdict.probes and now < alive:
            liveness.heard_at = now
        now += verdict.pause
    return now


@pytest.mark.parametrize("client", [javascript, python])
@pytest.mark.parametrize("name", CASES)
def test_the_time_until_a_client_leaves(client, name):
    case, seconds = CASES[name]
    assert client(**DEFAULTS | case) == seconds


def test_a_request_waits_while_an_earlier_one_advances():
    assert javascript(**DEFAULTS | {"alive": 999, "earlier": 60.1}) == 68
