# SPDX-License-Identifier: Apache-2.0
"""The Swift tests that the everyday level leaves out."""

import re

import pytest
from harness import BIN, SWIFT_TESTS, TOP

pytestmark = [pytest.mark.early, pytest.mark.online, pytest.mark.timeout(2400)]


def passed_swift_tests(capfd):
    return int(re.search(r"Test run with (\d+) tests .*passed", "".join(capfd.readouterr()))[1])


def test_the_slow_swift_tests_pass(command, capfd):
    # Swift Testing selects tests only by name, and tools/check has run the others.
    source = "".join(file.read_text() for file in TOP.glob("Tests/Unit/**/*.swift"))
    names = re.findall(r"runsSlowTests.*?func (.+?)\(", source, re.DOTALL)
    selection = ["--testing-library", "swift-testing", "--filter", "|".join(rf"\Q{name}(\E" for name in names)]
    command("env", "HOLDFAST_SLOW_TESTS=1", SWIFT_TESTS, *selection)
    assert passed_swift_tests(capfd) >= source.count("runsSlowTests") > 0


def test_the_swift_tests_that_need_tls_pass(command, capfd):
    command(BIN / "tls-tests")
    assert passed_swift_tests(capfd) > 0
