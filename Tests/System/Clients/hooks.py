# SPDX-License-Identifier: Apache-2.0
"""Teaches schemathesis a rule that OpenAPI cannot express: `Mesh-Retry` and `series` need an idempotency key."""

import uuid

import schemathesis


@schemathesis.hook
def before_call(_context, case, _arguments):
    # An increment always needs the key, and schemathesis omits it to check that.
    if case.path.endswith("/increment") or "Idempotency-Key" in case.headers:
        return
    if case.headers.get("Mesh-Retry") == "true" or "series" in case.query:
        case.headers["Idempotency-Key"] = uuid.uuid4().hex
