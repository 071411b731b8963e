# SPDX-License-Identifier: Apache-2.0
"""The commands, flags and settings that the programs accept."""

import json
from collections.abc import Iterator
from typing import Any

from .sandbox import Sandbox


def describe(command: dict[str, Any], parent: str = "", shared: tuple[str, ...] = ()) -> Iterator[str]:
    """`shared` has the flags of the parent commands, which a subcommand accepts too."""
    path = f"{parent} {command['commandName']}".strip()
    if command["commandName"] == "help":
        return
    yield f"command {path}"
    yield from (f"flag {path} {name}" for name in shared)
    position = 0
    for argument in command.get("arguments", []):
        names = [("--" if name["kind"] == "long" else "-") + name["name"] for name in argument.get("names", [])]
        if argument["kind"] == "positional":
            position += 1
            names = [str(position)]
        if "--help" in names or (parent and "--version" in names):
            continue
        for name in names:
            yield f"{argument['kind']} {path} {name}"
        if argument["kind"] == "flag" and "--version" not in names:
            shared += tuple(names)
        if not argument["isOptional"]:
            yield f"required {path} {names[0]}"
    for subcommand in command.get("subcommands", []):
        yield from describe(subcommand, path, shared)


def is_setting(sandbox: Sandbox, key: str) -> bool:
    """Ask meshd. It validates variables first; the missing file then keeps it from starting."""
    variable = "MESH_" + key.upper().replace(".", "_")
    result = sandbox.run("meshd", "--config=missing.yaml", check=False, env={variable: "1"})
    return result.returncode == 64 and f"'{key}'" not in result.stderr


def collect(sandbox: Sandbox) -> set[str]:
    lines: set[str] = set()
    for program in ("meshd", "meshctl"):
        lines.update(describe(json.loads(sandbox.run(program, "--experimental-dump-help").stdout)["command"]))
    keys = {line.split(" --")[1].replace("-", ".") for line in lines if " meshd --" in line} - {"config"}
    return lines | {f"setting {key}" for key in keys if is_setting(sandbox, key)}
