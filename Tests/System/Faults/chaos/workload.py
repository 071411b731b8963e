# SPDX-License-Identifier: Apache-2.0
"""The endless sequences of requests that clients send."""

import hashlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from random import Random

from .checker import Value, Write

SHORT_HOLD = "short-"


@dataclass(frozen=True)
class Request:
    write: Write
    method: str
    path: str
    body: bytes | None
    replicated: bool = True
    """Whether it asks for `ack=site:2` instead of `local`."""
    replaces: Value | None = None
    parameters: str = ""

    @property
    def is_sale(self) -> bool:
        return self.path == "/v1/batch"

    @property
    def content_type(self) -> str:
        if self.path.startswith("/v1/files/"):
            return "application/octet-stream"
        return "application/merge-patch+json" if self.method == "PATCH" else "application/json"


def _encode(value: object) -> bytes:
    return json.dumps(value).encode()


def sales(client: str, random: Random, replicated: bool) -> Iterator[Request]:
    """Sales, four in five of one item, and now and then a single increment."""
    for number in count():
        name = f"{client}-{number}"
        if random.random() < 0.1:
            key = f"stock/returns-{random.randrange(2)}"
            path = f"/v1/records/{key}/increment"
            yield Request(Write(name, adds={key: 1}), "POST", path, _encode({"by": 1}), replicated)
            continue
        item = "popular" if random.random() < 0.8 else f"item-{random.randrange(50)}"
        order = {"item": item, "cents": random.randrange(10_000)}
        batch = [
            {"namespace": "orders", "op": "put", "key": name, "value": order},
            {"namespace": "stock", "op": "increment", "key": item, "by": -1},
        ]
        write = Write(name, sets={f"orders/{name}": order}, adds={f"stock/{item}": -1})
        yield Request(write, "POST", "/v1/batch", _encode({"writes": batch}), replicated)


def receipts(client: str) -> Iterator[Request]:
    for number in count():
        key, value = f"receipts/{client}-{number}", {"sale": number}
        write = Write(key, {key: value}, numbers=())
        yield Request(write, "PUT", f"/v1/records/{key}", _encode(value), parameters="&series=receipt")


def holds(client: str) -> Iterator[Request]:
    """Every second hold must expire during the run, and the others must outlast it."""
    for number in count():
        value = {"seat": number}
        for prefix, ttl, result in ((SHORT_HOLD, "2s", None), ("long-", "7d", value)):
            key = f"holds/{prefix}{client}-{number}"
            write = Write(key, {key: result})
            yield Request(write, "PUT", f"/v1/records/{key}", _encode(value), parameters=f"&ttl={ttl}")


def file_value(content: bytes) -> Value:
    return {"sha256": hashlib.sha256(content).hexdigest()}


def files(client: str, random: Random) -> Iterator[Request]:
    """Files have up to four chunks."""
    for number in count():
        key, content = f"photos/{client}-{number}", random.randbytes(random.randrange(200_000))
        yield Request(Write(key, {key: file_value(content)}), "PUT", f"/v1/files/{key}", content)


def documents(client: str, namespace: str, random: Random) -> Iterator[Request]:
    """Keys that go open, paid, deleted. Some stop early, so that a deletion cannot hide an earlier error."""
    for number in count():
        name = f"{client}-{number}"
        key = f"{namespace}/{name}"
        path = f"/v1/records/{key}"
        opened = {"state": "open", "table": random.randrange(100)}
        paid = opened | {"state": "paid"}
        method, change = ("PATCH", {"state": "paid"}) if namespace == "tabs" else ("PUT", paid)
        steps = [
            Request(Write(f"{name}-open", {key: opened}), "PUT", path, _encode(opened)),
            Request(Write(f"{name}-pay", {key: paid}), method, path, _encode(change), replaces=opened),
            Request(Write(f"{name}-delete", {key: None}), "DELETE", path, None, replaces=paid),
        ]
        yield from steps[: random.choice((1, 2, 2, 3, 3, 3))]
