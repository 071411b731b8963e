# SPDX-License-Identifier: Apache-2.0
"""No input crashes a decoder, a parser or the engine."""

import os

import pytest

pytestmark = [pytest.mark.early, pytest.mark.online, pytest.mark.timeout(2400)]


def test_unguided_fuzzing_finds_no_crash(command):
    command("Tests/Fuzz/run", "--unguided", 2)


@pytest.mark.release
@pytest.mark.timeout(7200)
def test_guided_fuzzing_finds_no_crash(command):
    command("Tests/Fuzz/run", os.environ.get("FUZZ_SECONDS", 10))
