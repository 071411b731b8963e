# SPDX-License-Identifier: Apache-2.0
"""How the clients' calls relate to the operations of the HTTP API, and what they leave out on purpose."""

import re

# The operations under these paths are meant for applications.
PATHS = "/v1/(records|files|batch|query|sql|statements|changes|conflicts|acknowledgements|tokens/delegated)"
RECORD = "/v1/records/{namespace}/{key}"
FILE = "/v1/files/{namespace}/{key}"

# Each call has its operation and the arguments with which it succeeds.
CALLS = {
    "put": (f"PUT {RECORD}", {"namespace": "items", "key": "a", "value": {"cents": 1}}),
    "get": (f"GET {RECORD}", {"namespace": "items", "key": "a"}),
    "patch": (f"PATCH {RECORD}", {"namespace": "tabs", "key": "a", "value": {"soup": 1}}),
    "delete": (f"DELETE {RECORD}", {"namespace": "tabs", "key": "a"}),
    "increment": (f"POST {RECORD}/increment", {"namespace": "stock", "key": "a", "by": 1}),
    "batch": ("POST /v1/batch", {"writes": [{"op": "put", "namespace": "photos", "key": "b", "value": 1}]}),
    "put_file": (f"PUT {FILE}", {"namespace": "photos", "key": "a", "path": "photo"}),
    "get_file": (f"GET {FILE}", {"namespace": "photos", "key": "a", "path": "copy"}),
    "delete_file": (f"DELETE {FILE}", {"namespace": "photos", "key": "a"}),
    "list": ("GET /v1/records/{namespace}", {"namespace": "items"}),
    "query": ("POST /v1/query/{namespace}", {"namespace": "items"}),
    "sql": ("POST /v1/sql", {"sql": "SELECT cents FROM items"}),
    "statement": ("GET /v1/statements/{name}", {"name": "prices"}),
    "changes": ("GET /v1/changes", {"namespace": "items"}),
    "delegate": ("POST /v1/tokens/delegated", {}),
}

# These calls read or delete what another call writes.
PREPARED_BY = {
    **dict.fromkeys(["get", "list", "query", "sql", "statement", "changes"], "put"),
    **dict.fromkeys(["get_file", "delete_file"], "put_file"),
    "delete": "patch",
}

WITHOUT_CALL = {
    "GET /v1/acknowledgements/.*": "Only one server knows the URL. Repeating the write with its key waits again.",
    "GET /v1/conflicts": "It serves the console and meshctl. Applications see `siblings` on each record.",
    "POST /v1/batch/dry-run": "It serves imports.",
    "POST /v1/changes.*": "The paged feed serves connectors.",
    "GET /v1/statements|(PUT|DELETE) /v1/statements/.*": "Operators manage statements.",
}

# The patterns match "CLIENT CALL option NAME" or "CLIENT CALL member PATH".
OMITTED = {
    r".* (get|get_file|list|query) option If-(None-)?Match": "The clients keep no cache to validate.",
    r".* option Last-Event-ID": "It is how EventSource resumes. The clients resume by themselves.",
    r".* option Mesh-Fencing-Token": "It serves connectors that hold a lock at another system.",
    r".* option Mesh-Idempotency": "`consume` sets it for the writes of its handler.",
    r".* (get option (siblings|after)|get_file option upload)": "The clients only count siblings; HTTP reads them.",
    r".* get_file option (If-)?Range": "The call fetches a whole file. Python has no call for a part of one.",
    r".* list (option limit|member next)": "The call reads all pages.",
    r".* list option (order|select|text|facets|total|page|scan)": "These turn a list into a query.",
    r".* query member scan\.resume": "The call runs a scan to its end.",
    r".* batch option namespace": "Each write names its namespace.",
    r".* changes option follow": "A feed always follows, and `list` reads the current records.",
    r".* changes member Mesh-Warning": "It concerns no single change, so it goes to the client's handler or log.",
    r".* member (records\.)?(text|base64|value)": "The clients decode these into one value.",
    r".* member v": "The version is that of the URL.",
}

# A request header has the option that sets it, that option's value, and what must then be in the header.
HEADER_OPTIONS = {
    "If-Match": ("if_match", "0123", "0123"),
    "If-None-Match": ("if_absent", True, "*"),
    "Idempotency-Key": ("idempotency_key", "sale-17", "sale-17"),
    "Mesh-Retry": ("retry", True, "true"),
    "Prefer": ("skip_unchanged", True, "skip-unchanged"),
}

# A response header has its text, and the members that the caller must then see.
HEADER_MEMBERS = {
    "ETag": ('"0123"', {"etag": "0123"}),
    "Mesh-Replayed": ("true", {"replayed": True}),
    "Mesh-Siblings": ("7", {"siblings": 7}),
    "Mesh-Numbers": ('[{"number":7,"series":"a/b/c/d"}]', {"numbers": [{"number": 7, "series": "a/b/c/d"}]}),
    "Mesh-Writes": ("new=1, changed=2, unchanged=3", {"writes": {"new": 1, "changed": 2, "unchanged": 3}}),
    "Mesh-Warning": ("mind; the gap", {"warnings": [{"message": "mind; the gap"}]}),
}

# These options and members take less than their type allows.
EXAMPLES = {
    "ack": "delivered",
    "wait": "3s",
    "ttl": "2h",
    "floor": 0,
    "content_type": "application/vnd.till+json",
    "base64": "AP8=",
    "expires": "2031-02-03T04:05:06Z",
    "selector": {"cents": {"$lt": 7}},
    "sort": [{"cents": "desc"}],
    "join": {"namespace": "stock", "key": "{cents}"},
    "joined": [{"key": "b", "etag": "0123"}],
}


def is_excused(subject, reasons=OMITTED):
    return any(re.fullmatch(pattern, subject) for pattern in reasons)
