# SPDX-License-Identifier: Apache-2.0
"""An operator can run the installer of upgrades from a shell, without its timer."""

import pytest
from harness import eventually

from ....Compatibility.compat.host import Host, package

pytestmark = pytest.mark.root


def test_the_first_upgrade_is_installed_from_any_working_directory(sandbox, centre):
    host = Host(centre, package(sandbox, "90.0"))
    host.run("meshctl", "upgrade", "enable")
    centre.ctl("upgrade", "publish", package(sandbox, "90.1"), "--hold=0")
    eventually(lambda: host.run_installer() == "1.2 installed", "the upgrade")
