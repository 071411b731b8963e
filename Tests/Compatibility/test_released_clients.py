# SPDX-License-Identifier: Apache-2.0
"""The conformance suite of 0.3.0, with its drivers and programs, passes unchanged against today's servers."""

import shutil
import subprocess

import pytest
from harness import TOP

pytestmark = [pytest.mark.release, pytest.mark.root]

COMMIT = "b789e0fb"
PACKAGES = ["Sources/Client/JavaScript", "Sources/Client/Python"]
SUITE = "Tests/System/Conformance"
# The release's own test of the Python package downloads, so this runs its program from the source instead.
DETAILS = f"""
import sys
from harness import TOP, Sandbox
from shop import Shop, url
with Sandbox() as sandbox:
    shop = Shop(sandbox)
    sandbox.run(sys.executable, TOP / "{SUITE}/python_details.py", env=dict(SERVERS=url(shop.a), TOKEN=shop.token))
"""


@pytest.mark.parametrize("clients", ["released", "current"])
def test_released_programs(sandbox, command, clients):
    tree = sandbox.path
    paths = [*PACKAGES, SUITE, "Tests/System/Faults", "tools/harness", "package.json"]
    archive = subprocess.check_output(["git", "archive", COMMIT, *paths], cwd=TOP)
    subprocess.run(["tar", "-x"], input=archive, cwd=tree, check=True)
    if clients == "current":
        shutil.copy(TOP / "package.json", tree)
        for package in PACKAGES:
            shutil.rmtree(tree / package)
            shutil.copytree(TOP / package, tree / package)
    # One test installs the package from its repository.
    for words in ("init -q", "add .", "-c user.name=test -c user.email=test@example.com commit -qm clients"):
        command("git", "-C", tree, *words.split())

    folders = ":".join(str(tree / name) for name in ("tools", SUITE, "Tests/System/Faults", "Sources/Client/Python"))
    python = ["env", f"PYTHONPATH={folders}", "CONFORMANCE_DRIVERS=javascript python python-async", "/usr/bin/python3"]
    command(*python, "-m", "unittest", "test_clients", "test_javascript")
    command(*python, "-c", DETAILS)
