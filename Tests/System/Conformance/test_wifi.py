# SPDX-License-Identifier: Apache-2.0
"""The tests of test_clients.py at 2 Mbit/s with 1% loss, also in browsers."""

import pytest

from . import test_clients
from .wifi import wifi

pytestmark = [pytest.mark.release, pytest.mark.root]


class Programs(test_clients.Conformance):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.enterClassContext(wifi(cls.shop.servers, mbit=2))


class Chromium(Programs):
    names = ("chromium",)


class Firefox(Programs):
    names = ("firefox",)
