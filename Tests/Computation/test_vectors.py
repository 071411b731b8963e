# SPDX-License-Identifier: Apache-2.0

import sys

import pytest


@pytest.mark.smoke
def test_the_independent_verifier_agrees_with_the_format_vectors(command):
    command(sys.executable, "tools/verify-export.py", "--vectors", "Tests/Unit/VectorTests/Vectors")
