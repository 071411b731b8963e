# SPDX-License-Identifier: Apache-2.0
"""The test fleet, the operations on it, and their written form."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

CENTRE = "hq"
FIRST_SERVERS = {"c1": CENTRE, "c2": CENTRE, "a1": "shop1", "a2": "shop1", "b1": "shop2"}
# Splits use these names in order. The first server of p1 is called p1 too, and its second server p1b.
PARTITIONS = ("p1", "p2", "p3", "p4", "p5")
SERVERS = FIRST_SERVERS | {partition + suffix: partition for partition in PARTITIONS for suffix in ("", "b")}
SITES = (CENTRE, "shop1", "shop2")
SHOPS = SITES[1:]
GROUP = "north"


@dataclass(frozen=True)
class Policy:
    audience: str
    merge: str


TILL_NAMESPACE = "orders"
NAMESPACES = {
    TILL_NAMESPACE: Policy("site", "log"),
    "visits": Policy("site", "log"),
    "customers": Policy("site", "register"),
    "offers": Policy(f"group:{GROUP}", "register"),
    "menu": Policy("all", "register"),
}
INDEXED_NAMESPACES = ("customers", "menu")

RACING_COMMANDS = ("apply", "set", "ticket", "token", "publish")

# The values of each kind of argument. KEY and TOKEN are free names.
CHOICES: Mapping[str, Collection[str]] = {
    "SERVER": SERVERS,
    "TARGET": SERVERS,
    "SITE": SITES,
    "SHOP": SHOPS,
    "NAMESPACE": [name for name in NAMESPACES if name != TILL_NAMESPACE],
    "PERIOD": ("short", "forever"),
    "ROLE": ("enrol", "revoke", "root", "secret"),
    "CAUSE": ("stop", "crash", "freeze"),
    "PARTS": ("2", "3"),
    "FIRST": RACING_COMMANDS,
    "SECOND": RACING_COMMANDS,
}

# SERVER receives the command. TARGET is the server that the operation stops, copies or removes.
SIGNATURES = {
    "put": ("SERVER", "NAMESPACE", "KEY"),
    "delete": ("SERVER", "KEY"),
    "token-create": ("SERVER", "SITE", "TOKEN"),
    "token-revoke": ("SERVER", "TOKEN"),
    "group-add": ("SERVER", "SHOP"),
    "group-remove": ("SERVER", "SHOP"),
    "retain": ("SERVER", "NAMESPACE", "PERIOD"),
    "drop": ("SERVER", "NAMESPACE"),
    "erase": ("SERVER", "KEY"),
    "stop": ("TARGET",),
    "start": ("TARGET",),
    "backup": ("SERVER",),
    "restore": ("TARGET",),
    "replace": ("SERVER", "TARGET"),
    "steal": ("TARGET",),
    "revoke": ("SERVER", "TARGET"),
    "revoke-since": ("SERVER", "TARGET"),
    "rotate": ("SERVER", "ROLE"),
    "split": ("SERVER", "PARTS"),
    "partition-add": ("SERVER",),
    "takeover": ("TARGET", "CAUSE"),
    "dump": ("SERVER",),
    "restore-dump": ("TARGET",),
    "race": ("SERVER", "FIRST", "SECOND"),
    "edits": ("SERVER",),
}
POSTGRES_HEADER = "postgres"


@dataclass(frozen=True)
class Operation:
    kind: str
    arguments: tuple[str, ...]

    def __str__(self) -> str:
        return " ".join((self.kind, *self.arguments))

    def __getitem__(self, parameter: str) -> str:
        """Return the argument for a parameter of the signature, or "" if this kind has no such parameter."""
        return dict(zip(SIGNATURES[self.kind], self.arguments, strict=True)).get(parameter, "")


@dataclass(frozen=True)
class Plan:
    """A sequence, and whether the central servers of its fleet are on PostgreSQL."""

    operations: Sequence[Operation] = ()
    postgres: bool = False


def parse_operation(text: str) -> Operation:
    kind, *arguments = text.split()
    if kind not in SIGNATURES:
        raise ValueError(f"'{text}': unknown operation; use one of {', '.join(SIGNATURES)}")
    if len(arguments) != len(SIGNATURES[kind]):
        raise ValueError(f"'{text}': expected '{kind} {' '.join(SIGNATURES[kind])}'")
    for parameter, argument in zip(SIGNATURES[kind], arguments, strict=True):
        if parameter in CHOICES and argument not in CHOICES[parameter]:
            raise ValueError(f"'{text}': {parameter} must be one of {', '.join(CHOICES[parameter])}")
        if not (argument.isascii() and argument.isalnum()):
            raise ValueError(f"'{text}': {parameter} must consist of letters and digits")
    return Operation(kind, tuple(arguments))


def parse(text: str) -> Plan:
    """Read operations that are separated by line breaks or semicolons. '#' starts a comment."""
    parts = (part.strip() for line in text.splitlines() for part in line.partition("#")[0].split(";"))
    lines = [part for part in parts if part]
    postgres = lines[:1] == [POSTGRES_HEADER]
    return Plan([parse_operation(line) for line in (lines[1:] if postgres else lines)], postgres)


def render(plan: Plan) -> str:
    header = [POSTGRES_HEADER] if plan.postgres else []
    return "".join(f"{line}\n" for line in (*header, *plan.operations))


# Every sequence starts from this state, so that its first operations already have something to remove.
OPENING = parse("""
    group-add c1 shop1; group-add c1 shop2
    put c1 customers customer0; put a1 customers customer1; put b1 customers customer2
    put c2 visits visit0; put a2 visits visit1; put b1 visits visit2
    put c1 offers offer0; put c2 offers offer1; put c1 menu dish0; put c2 menu dish1
    token-create c1 hq pos0; token-create c1 shop1 pos1; token-create c2 shop2 pos2
""").operations
