# SPDX-License-Identifier: Apache-2.0
"""The harness keeps parallel tests apart, and leaves nothing behind."""

import os
import sys
from pathlib import Path

import pytest
from harness import TOP, free_port
from harness.namespaces import isolated


def test_two_processes_never_get_the_same_port(sandbox):
    ours = {free_port() for _ in range(200)}
    code = "from harness import free_port; print(*(free_port() for _ in range(1000)))"
    theirs = sandbox.run(sys.executable, "-c", code, env={"PYTHONPATH": str(TOP / "tools")}).stdout.split()
    assert len(set(map(int, theirs)) - ours) == 1000


def test_the_reaper_kills_a_daemon_and_keeps_the_exit_status(sandbox):
    script = "setsid sleep 600 > /dev/null 2>&1 & echo $!; exit 3"
    result = sandbox.run(sys.executable, TOP / "tools/harness/reaper.py", "/bin/sh", "-c", script, check=False)
    assert result.returncode == 3
    assert not Path(f"/proc/{int(result.stdout)}").exists()


@pytest.mark.root
def test_isolation_ends_where_it_began():
    def place():
        return [os.readlink(f"/proc/thread-self/{name}") for name in ("ns/net", "ns/mnt", "cwd")]

    before = place()
    with isolated():
        assert set(place()) & set(before) == {os.getcwd()}
    assert place() == before
