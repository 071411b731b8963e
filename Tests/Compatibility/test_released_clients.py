# SPDX-License-Identifier: Apache-2.0
"""The conformance suite of each release, with its drivers and programs, passes unchanged against today's servers."""

import shutil
import subprocess
import sys

import pytest
from harness import TOP

pytestmark = [pytest.mark.release, pytest.mark.root]

PACKAGES = ["Sources/Client/JavaScript", "Sources/Client/Python"]
SUITE = "Tests/System/Conformance"
DEBIAN_PYTHON = "/usr/bin/python3"
# The interpreter, the suite's package and its tests. The suite of 0.4.0 imports pytest, and its one other test needs
# the programs of 0.2.0.
RELEASES = {
    "b789e0fb": (DEBIAN_PYTHON, "", ["test_clients", "test_javascript"]),
    "a2088b0d": (
        sys.executable,
        "Conformance.",
        [
            "test_clients",
            "test_javascript.JavaScript",
            "test_javascript.OtherMeshes.test_live_joins_at_a_partitioned_centre_over_tls",
        ],
    ),
}
# The release's own test of the Python package downloads, so this runs its program from the source instead.
# Only an installed package has a licence file.
DETAILS = """
import os, unittest
from harness import Sandbox
from %sshop import Shop, url
with Sandbox() as sandbox:
    shop = Shop(sandbox)
    os.environ.update(SERVERS=url(shop.a), TOKEN=shop.token)
    os.chdir(sandbox.path)
    import python_details
    python_details.Details.test_the_package_has_its_licence = None
    unittest.main(python_details)
"""


@pytest.mark.parametrize("clients", ["released", "current"])
@pytest.mark.parametrize("commit", RELEASES)
def test_released_programs(sandbox, command, commit, clients):
    tree = sandbox.path
    paths = [*PACKAGES, SUITE, "Tests/System/Faults", "tools/harness", "package.json", "LICENSE"]
    archive = subprocess.check_output(["git", "archive", commit, *paths], cwd=TOP)
    subprocess.run(["tar", "-x"], input=archive, cwd=tree, check=True)
    if clients == "current":
        shutil.copy(TOP / "package.json", tree)
        for folder in PACKAGES:
            shutil.rmtree(tree / folder)
            shutil.copytree(TOP / folder, tree / folder)
    # One test installs the package from its repository.
    for words in ("init -q", "add .", "-c user.name=test -c user.email=test@example.com commit -qm clients"):
        command("git", "-C", tree, *words.split())

    python, package, tests = RELEASES[commit]
    names = ("tools", SUITE, "Tests/System", "Tests/System/Faults", "Sources/Client/Python")
    folders = ":".join(str(tree / name) for name in names)
    env = ["env", f"PYTHONPATH={folders}", "CONFORMANCE_DRIVERS=javascript python python-async"]
    command(*env, python, "-m", "unittest", *(package + name for name in tests))
    command(*env, DEBIAN_PYTHON, "-c", DETAILS % package)
