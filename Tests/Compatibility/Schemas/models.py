# SPDX-License-Identifier: Apache-2.0
"""Print schemas that pydantic generates, with the verdicts of jsonschema, in the format of the official suite."""

import datetime
import enum
import ipaddress
import json
import uuid
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple

import jsonschema
import pydantic
from pydantic import BaseModel, ConfigDict, Field, StringConstraints


class Size(enum.Enum):
    SMALL = "S"
    LARGE = "L"


class Line(BaseModel):
    model_config = ConfigDict(extra="forbid")
    sku: str = Field(pattern=r"^(AB|CD)-\d{2,5}$")
    quantity: int = Field(gt=0, le=1000, multiple_of=2)
    price: Decimal = Field(max_digits=6, decimal_places=2, ge=0)
    size: Size | None = None


class Cash(BaseModel):
    kind: Literal["cash"]
    tendered: Decimal


class Card(BaseModel):
    kind: Literal["card", "voucher"]
    last4: str = Field(min_length=4, max_length=4)


class Order(BaseModel):
    id: uuid.UUID
    placed: datetime.datetime
    lines: list[Line] = Field(min_length=1)
    payment: Cash | Card = Field(discriminator="kind")
    tags: set[str] = set()
    note: str | None = Field(None, deprecated=True, examples=["no onions"])


class Category(BaseModel):
    name: str
    children: list["Category"] = []


class Point(NamedTuple):
    x: float
    y: float


class Shelf(BaseModel):
    corner: Point
    slot: tuple[int, str]
    stock: dict[Annotated[str, StringConstraints(pattern=r"^[a-z]+$")], pydantic.NonNegativeInt]
    by_size: dict[Size, list[int | str]] = Field(max_length=2)
    sscc: int = Field(le=340123450000000012)


class Device(BaseModel):
    url: pydantic.HttpUrl
    address: ipaddress.IPv4Address
    secret: pydantic.SecretStr
    logo: pydantic.Base64Bytes
    disk: pydantic.ByteSize
    options: pydantic.Json[list[int]]
    interval: datetime.timedelta
    mode: Literal[1, "auto", None]
    extra: Any = None


ORDER = {
    "id": "00000000-0000-4000-8000-000000000000",
    "placed": "2026-01-02T03:04:05Z",
    "lines": [{"sku": "AB-17", "quantity": 2, "price": "12.50", "size": "S"}],
    "tags": ["a", "b"],
}
SAMPLES = [
    (Order, ORDER | {"payment": {"kind": "cash", "tendered": "20"}, "note": None}),
    (Order, ORDER | {"payment": {"kind": "card", "last4": "1234"}}),
    (Category, {"name": "food", "children": [{"name": "soup", "children": [{"name": "cold"}]}]}),
    (Shelf, {"corner": [1.5, 2], "slot": [1, "a"], "stock": {"tea": 3}, "by_size": {"S": [1, "x"]}, "sscc": 1}),
    (
        Device,
        {"url": "http://shop.example/", "address": "10.0.0.1", "secret": "s", "logo": "aGk=", "disk": "2 GB"}
        | {"options": "[1]", "interval": "PT5S", "mode": "auto"},
    ),
]
REPLACEMENTS = [None, True, 0, 1, -1, 2.0, 2.5, 1002, 340123450000000012, 340123450000000013, [], [1, 1.0], {}]
REPLACEMENTS += ["", "a", "L", "cash", "card", "CD-123", "+.", "1.234", "0012.3400", "12345.6", "é😀é😀"]


def mutations(value):
    """Yield the value with one part replaced, removed or added."""
    yield from REPLACEMENTS
    if isinstance(value, dict):
        yield value | {"Unknown": 1}
        for name, member in value.items():
            yield {key: other for key, other in value.items() if key != name}
            yield from (value | {name: changed} for changed in mutations(member))
    elif isinstance(value, list):
        yield value + value[-1:]
        for index, element in enumerate(value):
            yield from ([*value[:index], changed, *value[index + 1 :]] for changed in mutations(element))


def groups():
    for model, sample in SAMPLES:
        dumped = json.loads(model.model_validate(sample).model_dump_json())
        for mode, value in (("validation", sample), ("serialization", dumped)):
            schema = model.model_json_schema(mode=mode)
            oracle = jsonschema.Draft202012Validator(schema)
            assert oracle.is_valid(value), (model, mode)
            tests = [{"data": case, "valid": oracle.is_valid(case)} for case in (value, *mutations(value))]
            yield {"description": f"{model.__name__} ({mode})", "schema": schema, "tests": tests}


if __name__ == "__main__":
    print(json.dumps(list(groups())))
