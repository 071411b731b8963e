# SPDX-License-Identifier: Apache-2.0
"""Teaches schemathesis four rules that OpenAPI cannot express.

`Mesh-Retry`, `Mesh-Idempotency` and `series` need an idempotency key. A field's name is limited in bytes rather than
characters. A scan resumes only from a token that the server issued. A batch names its site only once.
"""

import re
import uuid

import schemathesis
from schemathesis.openapi.checks import RejectedPositiveData


def fitting(name):
    return name[:63] if len(name) <= 255 < len(name.encode(errors="replace")) else name


@schemathesis.hook
def before_call(_context, case, _arguments):
    if case.media_type == "application/merge-patch+json" and isinstance(case.body, dict):
        case.body = {fitting(name): value for name, value in case.body.items()}
    names_site = case.path.startswith("/v1/batch") and isinstance(case.body, dict) and case.body.get("site") is not None
    if names_site and case.query.get("site") == "hq":
        del case.query["site"]
    # An increment always needs the key, and schemathesis omits it to check that.
    if case.path.endswith("/increment") or "Idempotency-Key" in case.headers:
        return
    if case.headers.get("Mesh-Retry") == "true" or "Mesh-Idempotency" in case.headers or "series" in case.query:
        case.headers["Idempotency-Key"] = uuid.uuid4().hex


def resumes_scan(case):
    query = case.body if case.path == "/v1/query/{namespace}" else case.query
    return re.fullmatch("[0-9a-fA-F]{32}", str(query.get("scan"))) is not None


@schemathesis.hook
def filter_failure(_context, failure, case, response):
    return not (isinstance(failure, RejectedPositiveData) and response.status_code == 412 and resumes_scan(case))
