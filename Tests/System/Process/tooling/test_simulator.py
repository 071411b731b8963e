# SPDX-License-Identifier: Apache-2.0
"""A seed gives the same simulation in every process, and the centre reports the known failures."""

import unittest

import pytest
from harness import TOP, Sandbox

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


@pytest.mark.parametrize(
    ("scenario", "seed"),
    [
        ("Tests/Simulation/known-failures/fork-feed-skips", 0x10),
        ("Tests/Simulation/known-failures/fork-field-lost", 8),
        ("Tests/Simulation/known-failures/fork-loser-lost", 4),
        ("Tests/Simulation/known-failures/fork-pages-miss", 4),
        ("Tests/Simulation/known-failures/fork-pages-skip", 7),
        ("cluster/scenarios/fork-overlaps", 0xDE2C9),
    ],
)
def test_a_known_failure_ends_with_an_incident_at_the_centre(sandbox, scenario, seed):
    output = sandbox.run("meshsim", TOP / f"{scenario}.scenario", f"--seed={seed}", "--trace", check=False).stdout
    assert '"fork"' in output.splitlines()[0], output
    assert "which no fault explains" not in output
