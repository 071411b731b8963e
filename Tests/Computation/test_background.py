# SPDX-License-Identifier: Apache-2.0
"""Tests that only compute. They share one worker, which gets the processor time that the servers leave."""

import os
import re

import pytest
from harness import BIN, SWIFT_TESTS, TOP, is_release_check

# A test may get almost no processor time until the other workers have finished.
pytestmark = [pytest.mark.early, pytest.mark.online, pytest.mark.timeout(7200 if is_release_check() else 2400)]
NICE = ["nice", "-n", "19"]
LONG_SIMULATIONS = [
    "--mix --seed 1 --seeds 50",
    "--content --seeds 200",
    "--days 120 --retain 10 --seeds 2",
    "--days 120 --retain 10 --suspend --seed 4",
]


def passed_swift_tests(capfd):
    return int(re.search(r"Test run with (\d+) tests .*passed", "".join(capfd.readouterr()))[1])


def test_the_slow_swift_tests_pass(command, capfd):
    # Swift Testing selects tests only by name, and tools/check has run the others.
    source = "".join(file.read_text() for file in TOP.glob("Tests/Unit/**/*.swift"))
    names = re.findall(r"runsSlowTests.*?func (.+?)\(", source, re.DOTALL)
    selection = ["--testing-library", "swift-testing", "--filter", "|".join(rf"\Q{name}(\E" for name in names)]
    command(*NICE, "env", "HOLDFAST_SLOW_TESTS=1", SWIFT_TESTS, *selection)
    assert passed_swift_tests(capfd) >= source.count("runsSlowTests") > 0


def test_the_swift_tests_that_need_tls_pass(command, capfd):
    command(BIN / "tls-tests")
    assert passed_swift_tests(capfd) > 0


def test_every_scenario_satisfies_the_oracle(command):
    command(*NICE, BIN / "meshsim", *sorted(TOP.glob("cluster/scenarios/*.scenario")))


def test_unguided_fuzzing_finds_no_crash(command):
    command(*NICE, "Tests/Fuzz/run", "--unguided", 2)


@pytest.mark.parametrize("options", ["--mix --seed 1 --seeds 3", "--content --seeds 20"])
def test_a_short_simulation_satisfies_the_oracle(command, options):
    command(*NICE, BIN / "meshsim", *options.split())


@pytest.mark.release
def test_the_oracle_detects_every_mutant(command):
    command(*NICE, "Tests/Simulation/mutants/run")


@pytest.mark.release
@pytest.mark.parametrize("options", LONG_SIMULATIONS)
def test_a_long_simulation_satisfies_the_oracle(command, options):
    command(*NICE, BIN / "meshsim", *options.split())


@pytest.mark.release
def test_guided_fuzzing_finds_no_crash(command):
    command(*NICE, "Tests/Fuzz/run", os.environ.get("FUZZ_SECONDS", 10))
