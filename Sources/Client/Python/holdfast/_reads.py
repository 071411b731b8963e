# SPDX-License-Identifier: Apache-2.0
"""The operations that read records and run queries."""

from collections.abc import Mapping, Sequence
from typing import Any, TypedDict, Unpack

from ._effects import Call, Emit, Stream
from ._errors import Refused
from ._request import JSON, Request, check_options, encode, path, query_string
from ._results import Page, Record, Table, read_page, read_record, read_time, read_value
from ._session import Response, Session, log

Selector = Mapping[str, object]


class QueryOptions(TypedDict, total=False):
    text: str
    sort: Sequence[str | Mapping[str, str]]
    fields: Sequence[str]
    facets: Sequence[str]
    total: bool
    limit: int
    page: str
    site: str
    join: Mapping[str, object]


def get(session: Session, namespace: str, key: str, *, site: str | None = None) -> Call[Record | None]:
    """Return None if the key has no value. An unknown namespace raises Refused."""
    request = Request("GET", path("records", namespace, key) + query_string({"site": site}))
    try:
        response = yield from session.send(request)
    except Refused as refusal:
        if refusal.code == "not_found":
            return None
        raise
    headers = response.headers
    value = read_value(response.body, headers.get("Content-Type", ""))
    siblings, expires = int(headers.get("Mesh-Siblings", 0)), read_time(headers.get("Mesh-Expires"))
    return Record(key, value, headers["ETag"].strip('"'), siblings, expires=expires)


def records(
    session: Session, namespace: str, *, prefix: str | None = None, values: bool = True, site: str | None = None
) -> Stream[Record]:
    """Iterate over all records in key order."""
    parameters = {"prefix": prefix, "site": site, "limit": 1000, "values": None if values else False}
    while True:
        page = (yield from session.send(Request("GET", path("records", namespace) + query_string(parameters)))).json()
        for raw in page["records"]:
            yield Emit(read_record(raw))
        if not page.get("next"):
            return
        parameters["after"] = page["next"]


def query(
    session: Session, namespace: str, selector: Selector | None = None, **options: Unpack[QueryOptions]
) -> Call[Page]:
    """Return one page of matches."""
    return read_page(_result((yield from session.send(query_request(namespace, selector, options)))))


def find(
    session: Session, namespace: str, selector: Selector | None = None, **options: Unpack[QueryOptions]
) -> Stream[Record]:
    """Iterate over all matches, which are fetched in pages of `limit`."""
    while True:
        page = yield from query(session, namespace, selector, **options)
        for record in page.records:
            yield Emit(record)
        if page.next is None:
            return
        options["page"] = page.next


def sql(session: Session, select: str, *parameters: object, seconds: int | None = None) -> Call[Table]:
    """Run a SELECT. `seconds` raises the server's time limit."""
    body = encode({"sql": select, "params": parameters, **({} if seconds is None else {"seconds": seconds})})
    return _table((yield from session.send(Request("POST", "/v1/sql", JSON, body, delay=seconds or 0))))


def statement(session: Session, name: str, /, **parameters: object) -> Call[Table]:
    """Run a named statement."""
    return _table((yield from session.send(Request("GET", path("statements", name) + query_string(parameters)))))


def query_request(namespace: str, selector: Selector | None, options: QueryOptions) -> Request:
    check_options(options, QueryOptions)
    return Request("POST", path("query", namespace), JSON, encode({"selector": selector or {}, **options}))


def _result(response: Response) -> Any:
    result = response.json()
    for warning in result.get("warnings", []):
        log.warning("%s", warning["message"])
    return result


def _table(response: Response) -> Table:
    result = _result(response)
    if result.get("cut"):
        detail = f"the result exceeds the limit after {len(result['rows'])} rows; read it in parts with WHERE and LIMIT"
        raise Refused(413, {"code": "limit", "detail": detail})
    return Table(result["columns"], result["rows"])
