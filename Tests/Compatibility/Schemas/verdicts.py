# SPDX-License-Identifier: Apache-2.0
"""Compare the verdicts of a real server with expected ones."""

import json
from collections import Counter
from contextlib import contextmanager

from harness import Mesh, Sandbox


class Tally:
    def __init__(self, server, verbose):
        self.server = server
        self.verbose = verbose
        self.counts = Counter()

    def compare(self, name, schema, cases):
        """Each case is a value and whether it is valid. A refused schema is no wrong verdict."""
        defined = self.server.admin("PUT", "/v1/schemas/values", json.dumps(schema).encode())
        if defined.status != 204:
            assert defined.json()["code"] == "bad_schema", defined.body
            self.counts["refused"] += len(cases)
            if self.verbose:
                print(f"refused {name}: {defined.json()['detail']}")
            return
        for value, is_valid in cases:
            body = json.dumps(value).encode()
            response = self.server.http("PUT", "/v1/records/values/k", body, {"Content-Type": "application/json"})
            if response.status in ((200, 201) if is_valid else (422,)):
                self.counts["passed"] += 1
                self.counts["valid"] += is_valid
            else:
                self.counts["wrong"] += 1
                print(f"WRONG {name}: {body.decode()}: {response.status} {response.body.decode()}")

    def __str__(self):
        passed, valid, refused, wrong = (self.counts[name] for name in ("passed", "valid", "refused", "wrong"))
        return f"{passed} passed ({valid} valid), {refused} refused, {wrong} wrong"


@contextmanager
def tally(verbose=True):
    with Sandbox() as sandbox:
        mesh = Mesh(sandbox)
        server = mesh.join("centre")
        server.start()
        mesh.namespace(server, "values", "register")
        result = Tally(server, verbose)
        yield result
        print(result)
