# SPDX-License-Identifier: Apache-2.0
"""A seed gives the same simulation in every process, and the centre reports the known failures."""

import re
import unittest

import pytest
from harness import TOP, ExitCode, Sandbox

KNOWN_FAILURES = "Tests/Simulation/known-failures"
# Each server loses its copies of the certificates to bit flips, and writes them again in the order of a Dictionary.
STEPS = ["at 4s stop {}", *["at 5s rot {} notes"] * 60, "at 6s start {}", "at 7s scrub {}", "at 8s stop {}"]
SCENARIO = "\n".join(
    [
        "sites 1 servers 3",
        "marks rot-in-notes scrubbed",
        "at 3s write s1-1 notes 5",
        *(step.format(server) for server in ("s1-1", "s1-2", "s1-3") for step in STEPS),
        "end 9s",
    ]
)


class DeterminismTests(unittest.TestCase):
    def test_events_and_disks_are_equal_across_processes(self):
        sandbox = self.enterContext(Sandbox())
        (sandbox.path / "rot.scenario").write_text(SCENARIO)

        def traces(*options):
            output = sandbox.run("meshsim", "rot.scenario", "--trace", *options).stdout
            return [line for line in output.splitlines() if line.startswith("trace ")]

        together = traces("--seed=1", "--seeds=3")
        self.assertEqual(len({line.partition(":")[2] for line in together}), 3)
        self.assertEqual(traces("--seed=2", "--seeds=2"), together[1:])


def simulate_fork(sandbox, scenario, seed):
    """Run one seed, which must end with a fork incident at the centre and no incident without a cause."""
    result = sandbox.run("meshsim", TOP / f"{scenario}.scenario", f"--seed={seed}", "--trace", check=False)
    assert '"fork"' in result.stdout.splitlines()[0], result.stdout
    assert "which no fault explains" not in result.stdout
    return result


@pytest.mark.parametrize(
    ("name", "seed", "failure"),
    [
        pytest.param("fork-feed-skips", 25, r"roaming consumer of s1 reported \[\]", id="a consumer misses an entry"),
        pytest.param("fork-field-lost", 6, "in cards@all lost", id="a field is lost"),
        pytest.param("fork-loser-lost", 4, "in notes@all lost", id="a write is missing"),
        pytest.param("fork-pages-miss", 156, "in notes@all lost", id="a write is missing while pages are read"),
    ],
)
def test_a_known_failure_ends_with_an_incident_at_the_centre(sandbox, name, seed, failure):
    result = simulate_fork(sandbox, f"{KNOWN_FAILURES}/{name}", seed)
    assert result.returncode == ExitCode.ERROR, "the seed no longer fails: find another, or update the guarantees"
    assert re.search(f"^FAILED {name}: .*{failure}", result.stdout, re.MULTILINE), result.stdout


@pytest.mark.parametrize(
    ("scenario", "seed"),
    [
        pytest.param(f"{KNOWN_FAILURES}/fork-pages-skip", 7, id="fork-pages-skip"),
        pytest.param("cluster/scenarios/fork-overlaps", 0xDE2C9, id="fork-overlaps"),
    ],
)
def test_a_known_failure_without_a_failing_seed_still_reports_its_fork(sandbox, scenario, seed):
    result = simulate_fork(sandbox, scenario, seed)
    assert result.returncode == ExitCode.SUCCESS, result.stdout
