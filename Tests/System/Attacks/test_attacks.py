# SPDX-License-Identifier: Apache-2.0
"""Runs the CASES of every module in this folder. They share no code with the servers that they attack."""

import importlib
from pathlib import Path

import pytest

pytestmark = [pytest.mark.root, pytest.mark.early]
MODULES = [importlib.import_module(f".{path.stem}", __package__) for path in sorted(Path(__file__).parent.glob("*.py"))]


@pytest.mark.parametrize("attack", [case for module in MODULES for case in getattr(module, "CASES", [])])
def test_the_mesh_withstands(attack, bed):
    if figures := attack(bed):
        print(figures)
