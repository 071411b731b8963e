# SPDX-License-Identifier: Apache-2.0
"""Reference tables, generated from the programs' help and from the metrics of a running mesh."""

import json
import re
import textwrap
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from harness import Mesh, Sandbox, eventually
from harness.commands import is_setting

from . import markdown

# An object of ArgumentParser's --experimental-dump-help.
Help = dict[str, Any]

# An option that this many commands share is described once.
_SHARED = 10


def _plain(text: str) -> str:
    """Escape what Markdown would take for markup."""
    return re.sub(r"([\\`*<\[]|(?<!\w)_)", r"\\\1", text)


def _help(sandbox: Sandbox, program: str) -> Help:
    command: Help = json.loads(sandbox.run(program, "--experimental-dump-help").stdout)["command"]
    return command


def _long_names(argument: Help) -> list[str]:
    return [name["name"] for name in argument.get("names", []) if name["kind"] == "long"]


def _arguments(command: Help) -> list[Help]:
    return [
        argument
        for argument in command.get("arguments", [])
        if argument.get("shouldDisplay", True) and _long_names(argument) not in (["help"], ["version"])
    ]


def _spelling(argument: Help) -> str:
    value: str = argument.get("valueName", "value").upper()
    if argument["kind"] == "positional":
        return value + ("..." if argument["isRepeating"] else "")
    names = ", ".join(("--" if name["kind"] == "long" else "-") + name["name"] for name in argument["names"])
    return f"{names} {value}" if argument["kind"] == "option" else names


def _description(argument: Help) -> str:
    parts = [argument.get("abstract", ""), argument.get("discussion", "")]
    if any(value not in parts[0] for value in argument.get("allValues", [])):
        parts.append(f"One of: {', '.join(argument['allValues'])}.")
    if argument.get("defaultValue"):
        parts.append(f"Default: {argument['defaultValue']}.")
    if argument["kind"] == "option" and not argument["isOptional"]:
        parts.append("Required.")
    return _plain(" ".join(parts))


def _row(argument: Help) -> tuple[str, str]:
    return f"`{_spelling(argument)}`", _description(argument)


def configuration(sandbox: Sandbox) -> str:
    settings, flags = [], []
    for argument in _arguments(_help(sandbox, "meshd")):
        key = _long_names(argument)[0].replace("-", ".")
        # $MESH_CONFIG is a valid variable, but it names the file and cannot appear in it.
        if key != "config" and is_setting(sandbox, key):
            settings.append((f"`{key}`", _description(argument)))
        else:
            flags.append(_row(argument))
    return "\n\n".join(
        [
            "## Settings",
            markdown.table(["Setting", "Description"], sorted(settings)),
            "## Flags that are not settings",
            markdown.table(["Flag", "Description"], flags),
        ]
    )


def _commands(command: Help, name: str) -> Iterator[tuple[str, Help]]:
    for child in command.get("subcommands", []):
        if child["commandName"] != "help" and child.get("shouldDisplay", True):
            yield f"{name} {child['commandName']}", child
            yield from _commands(child, f"{name} {child['commandName']}")


def _command_section(name: str, command: Help, shared: set[tuple[str, str]]) -> Iterator[str]:
    yield f"{'#' * (name.count(' ') + 1)} {name}"
    yield _plain(command.get("abstract", ""))
    if command.get("discussion"):
        lines = (textwrap.fill(line, 120, break_on_hyphens=False) for line in command["discussion"].splitlines())
        yield "\n".join(["```text", *lines, "```"])
    arguments = _arguments(command)
    positionals = [argument for argument in arguments if argument["kind"] == "positional"]
    if positionals:
        words = (f"[{_spelling(one)}]" if one["isOptional"] else _spelling(one) for one in positionals)
        yield f"Usage: `{name} {' '.join(words)}`"
    if rows := [row for row in map(_row, arguments) if row not in shared]:
        yield markdown.table(["Argument", "Description"], rows)


def _shared_options(users: dict[tuple[str, str], list[str]], names: list[str]) -> Iterator[str]:
    """Group the options that the same commands take. Each group lists those commands, or the others if fewer."""
    groups = defaultdict(list)
    for row in sorted(users):
        groups[tuple(users[row])].append(row)
    for takers, rows in sorted(groups.items(), key=lambda group: -len(group[0])):
        others = tuple(name for name in names if name not in takers)
        lead, listed = ("For every command except", others) if 0 < len(others) < len(takers) else ("For", takers)
        yield f"{lead} " + ", ".join(f"`{name.removeprefix('meshctl ')}`" for name in listed) + ":"
        yield markdown.table(["Option", "Description"], rows)


def meshctl(sandbox: Sandbox) -> str:
    root = _help(sandbox, "meshctl")
    commands = sorted(_commands(root, "meshctl"), key=lambda pair: pair[0])
    users = defaultdict(list)
    for name, command in commands:
        for argument in filter(_long_names, _arguments(command)):
            users[_row(argument)].append(name)
    shared = {row: takers for row, takers in users.items() if len(takers) >= _SHARED}
    runnable = [name for name, command in commands if not command.get("subcommands")]
    index = [
        (f"[`{name.split()[1]}`](#{markdown.slug(name)})", _plain(command.get("abstract", "")))
        for name, command in commands
        if name.count(" ") == 1
    ]
    parts = ["## Commands", markdown.table(["Command", "Purpose"], index)]
    parts += ["## Shared options", *_shared_options(shared, runnable)]
    parts += (part for name, command in commands for part in _command_section(name, command, set(shared)))
    return "\n\n".join(filter(None, parts))


def metrics(sandbox: Sandbox) -> str:
    mesh = Mesh(sandbox)
    centre, shop = mesh.join("centre"), mesh.join("shop", site="s1")
    centre.start()
    shop.start("--mesh-seeds", centre.address)

    def scrape() -> str | None:
        # These two have no sample until the servers have exchanged clocks and compared records.
        text = centre.admin("GET", "/metrics").body.decode()
        late = ["\nmesh_clock_offset_seconds ", '\nmesh_site_behind_records{site="s1"']
        return text if all(sample in text for sample in late) else None

    text = eventually(scrape, "the metrics of two linked servers")
    # This family shows its labels only while a site has an issue, which here is a matter of chance.
    text += 'mesh_site_issues{site="s1",code="away"} 1\n'
    rows = []
    for name, description, kind in re.findall(r"^# HELP (\w+) (.*)\n# TYPE \w+ (\w+)", text, re.MULTILINE):
        samples = " ".join(re.findall(rf"^{name}\{{(.*)\}}", text, re.MULTILINE))
        labels = ", ".join(f"`{label}`" for label in sorted(set(re.findall(r'(\w+)="', samples))))
        rows.append((f"`{name}`", kind, labels, _plain(description)))
    events = ", ".join(f"`{event}`" for event in sorted(re.findall(r'^mesh_events_total\{event="(\w+)"', text, re.M)))
    return "\n\n".join(
        [
            "## Metric families",
            markdown.table(["Name", "Type", "Labels", "Description"], rows),
            "## Events",
            textwrap.fill(f"The values of the label `event`: {events}.", 120),
        ]
    )


def update(write: bool) -> list[str]:
    """Regenerate each page's marked region. Unless `write` is set, only report the pages that would change."""
    problems = []
    with Sandbox() as sandbox:
        for name, generate in [("Configuration.md", configuration), ("Meshctl.md", meshctl), ("Metrics.md", metrics)]:
            page = markdown.MANUAL / "Reference" / name
            new = markdown.with_generated(page, [generate(sandbox)])
            if write:
                page.write_text(new)
            elif new != page.read_text():
                problems.append(f"{name} does not match the programs; run tools/manual/run generate")
    return problems
