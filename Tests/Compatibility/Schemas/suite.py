# SPDX-License-Identifier: Apache-2.0
"""Run the official JSON Schema Test Suite for draft 2020-12. Any wrong verdict is a failure."""

import argparse
import json
import sys
from pathlib import Path

from verdicts import tally

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("suite", type=Path, help="a checkout of json-schema-org/JSON-Schema-Test-Suite")
parser.add_argument("--optional", action="store_true", help="run the optional tests, except those of formats")
parser.add_argument("--verbose", action="store_true", help="print why each refused schema was refused")
arguments = parser.parse_args()
folder = arguments.suite / "tests/draft2020-12" / ("optional" if arguments.optional else "")
files = sorted(folder.glob("*.json"))
if not files:
    parser.error(f"no tests in {folder}")

with tally(arguments.verbose) as result:
    for file in files:
        for group in json.loads(file.read_text()):
            cases = [(test["data"], test["valid"]) for test in group["tests"]]
            result.compare(f"{file.stem} ({group['description']})", group["schema"], cases)
sys.exit(1 if result.counts["wrong"] or not result.counts["passed"] else 0)
