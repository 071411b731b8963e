# SPDX-License-Identifier: Apache-2.0

import pytest

from .bed import Bed


@pytest.fixture
def bed(sandbox):
    bed = Bed(sandbox)
    yield bed
    # A server that does not stop has been harmed.
    bed.close()
