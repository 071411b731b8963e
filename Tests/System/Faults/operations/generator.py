# SPDX-License-Identifier: Apache-2.0
"""Seeded random sequences of the operations that the model allows."""

import itertools
import random
from collections.abc import Collection

from .language import CHOICES, SIGNATURES, Operation, Plan
from .model import Model

# Kinds that need an earlier operation weigh more, because they are seldom possible. Drops use up namespaces.
WEIGHTS = dict.fromkeys(SIGNATURES, 2.0) | {
    "put": 4,
    "delete": 3,
    "retain": 3,
    "erase": 4,
    "stop": 4,
    "start": 3,
    "backup": 3,
    "restore": 5,
    "steal": 3,
    "revoke-since": 4,
    "drop": 1.5,
    "revoke": 0.7,
    "takeover": 4,
    "restore-dump": 4,
    "partition-add": 3,
    "race": 5,
}
# Most fleets on SQLite stay whole, so that they keep two central servers to stop and revoke.
SQLITE_WEIGHTS = WEIGHTS | {"split": 0.5}
FAVOURED_WEIGHT = 4


def candidates(model: Model, kind: str, step: int) -> list[Operation]:
    choices = {
        **CHOICES,
        "SERVER": model.servers,
        "TARGET": model.servers,
        "KEY": [f"key{step}"] if kind == "put" else model.records,
        "TOKEN": [f"token{step}"] if kind == "token-create" else model.tokens,
    }
    products = itertools.product(*(choices[parameter] for parameter in SIGNATURES[kind]))
    operations = (Operation(kind, arguments) for arguments in products)
    return [operation for operation in operations if not model.objection(operation)]


def is_favoured(model: Model, operation: Operation) -> bool:
    """Whether the operation builds on an earlier one, or prepares a combination that is otherwise rare."""
    server, record = model.servers.get(operation["SERVER"]), model.records.get(operation["KEY"])
    deleted = {item.scope.namespace for item in model.records.values() if item.deletion}
    match operation.kind:
        case "steal" | "backup":
            return model.servers[operation.arguments[0]].central
        case "delete" if record and record.scope.namespace in model.short_period:
            return True
        case "retain" if operation["NAMESPACE"] in deleted:
            return True
    # A command at a stolen server is what a later --since can undo.
    return server is not None and server.stolen


def generate(seed: int, length: int, skipped: Collection[str] = ()) -> Plan:
    """Even seeds use PostgreSQL. Raise ValueError if the kinds that are not skipped run out too early."""
    rng, model = random.Random(seed), Model.after(Plan(postgres=seed % 2 == 0))
    kind_weights = WEIGHTS if model.postgres else SQLITE_WEIGHTS
    sequence: list[Operation] = []
    for step in range(1, length + 1):
        options = {kind: found for kind in WEIGHTS if kind not in skipped and (found := candidates(model, kind, step))}
        if not options:
            raise ValueError(f"seed {seed}: no operation is possible at step {step}; skip fewer kinds")
        [kind] = rng.choices(list(options), [kind_weights[kind] for kind in options])
        weights = [FAVOURED_WEIGHT if is_favoured(model, operation) else 1 for operation in options[kind]]
        sequence += rng.choices(options[kind], weights)
        model.apply(sequence[-1])
    if "start" not in skipped:
        # What an offline server would bring back shows only when it returns.
        sequence += candidates(model, "start", length)
    return Plan(sequence, model.postgres)
