# SPDX-License-Identifier: Apache-2.0
"""Teaches schemathesis two rules that OpenAPI cannot express.

`Mesh-Retry`, `Mesh-Idempotency` and `series` need an idempotency key, and a field's name is limited in bytes rather
than characters.
"""

import uuid

import schemathesis


def fitting(name):
    return name[:63] if len(name) <= 255 < len(name.encode(errors="replace")) else name


@schemathesis.hook
def before_call(_context, case, _arguments):
    if case.media_type == "application/merge-patch+json" and isinstance(case.body, dict):
        case.body = {fitting(name): value for name, value in case.body.items()}
    # An increment always needs the key, and schemathesis omits it to check that.
    if case.path.endswith("/increment") or "Idempotency-Key" in case.headers:
        return
    if case.headers.get("Mesh-Retry") == "true" or "Mesh-Idempotency" in case.headers or "series" in case.query:
        case.headers["Idempotency-Key"] = uuid.uuid4().hex
