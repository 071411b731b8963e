# SPDX-License-Identifier: Apache-2.0
import json
import lzma
import subprocess

import pytest


@pytest.fixture
def expected(request, sandbox):
    """Unpack the archive that `each_release` has chosen into the sandbox, and return its expected results."""
    archive = lzma.decompress(request.param.read_bytes())
    subprocess.run(["tar", "-xpf", "-", "--no-same-owner"], input=archive, cwd=sandbox.path, check=True)
    return json.loads((sandbox.path / "expected.json").read_text())
