# SPDX-License-Identifier: Apache-2.0
"""The previous release's conformance suite, with its drivers and programs, passes unchanged against today's servers."""

import shutil
import subprocess
import sys

import pytest
from harness import TOP
from harness.sandbox import OPEN_LOOPBACK

from .compat.released import PREVIOUS

pytestmark = [pytest.mark.release, pytest.mark.root]

PYTHON = "Sources/Client/Python"
SUITE = "Tests/System/Conformance"
# A page loads the server's client, which now refuses an unknown option.
REMOVED = "test_an_unknown_option_gives_a_warning"
# The release's own test of the Python package downloads, so this runs its program from the source instead.
# Only an installed package has a licence file.
DETAILS = """
import os, unittest
from harness import Sandbox
from Conformance.shop import Shop, url
with Sandbox() as sandbox:
    shop = Shop(sandbox)
    os.environ.update(SERVERS=url(shop.a), TOKEN=shop.token)
    os.chdir(sandbox.path)
    import python_details
    python_details.Details.test_the_package_has_its_licence = None
    unittest.main(python_details)
"""


@pytest.fixture
def tree(sandbox):
    archive = subprocess.check_output(["git", "archive", PREVIOUS], cwd=TOP)
    subprocess.run(["tar", "-x"], input=archive, cwd=sandbox.path, check=True)
    # The changelog's step for programs that call loopback without a token.
    source = sandbox.path / "tools/harness/sandbox.py"
    source.write_text(source.read_text().replace("self.env |= {", f"self.env |= {OPEN_LOOPBACK} | {{"))
    return sandbox.path


def run_suite(command, tree, module, drivers="javascript python python-async"):
    env = ["env", f"--chdir={tree}", f"CONFORMANCE_DRIVERS={drivers}"]
    command(*env, sys.executable, "-m", "pytest", f"--module={SUITE}/{module}.py", "-k", f"not {REMOVED}")


def test_released_clients(command, tree):
    # One test installs the package from its repository.
    for words in ("init -q", "add .", "-c user.name=test -c user.email=test@example.com commit -qm clients"):
        command("git", "-C", tree, *words.split())
    for module in ("test_clients", "test_javascript"):
        run_suite(command, tree, module)
    folders = ":".join(str(tree / name) for name in ("tools", SUITE, "Tests/System", PYTHON))
    command("env", f"PYTHONPATH={folders}", "/usr/bin/python3", "-c", DETAILS)


def test_released_python_drivers_with_the_current_client(command, tree):
    """The suite's other programs use names that the release had deprecated."""
    shutil.rmtree(tree / PYTHON)
    shutil.copytree(TOP / PYTHON, tree / PYTHON)
    run_suite(command, tree, "test_clients", "python python-async")
