#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""manual.py PROGRAM SECTION: a man page on standard output, from what the program's --help says (ArgumentParser's own dump)."""
import json
import subprocess
import sys

program, section = sys.argv[1:]
dump = json.loads(subprocess.run([program, "--experimental-dump-help"], capture_output=True, text=True, check=True).stdout)


def text(words):
    """A paragraph in roff: no line of it is taken for a request."""
    lines = (words or "").replace("\\", "\\e").replace("-", "\\-").strip().split("\n")
    return "\n".join("\\&" + line.strip() if line.strip()[:1] in (".", "'") else line.strip() for line in lines)


def names(argument):
    if argument["kind"] == "positional":
        name = f"\\fI{text(argument.get('valueName', 'value'))}\\fR"
        return f"[{name}]" if argument["isOptional"] else name
    spelled = [("\\-" if one["kind"] == "short" else "\\-\\-") + text(one["name"]) for one in argument.get("names", [])]
    value = f" \\fI{text(argument.get('valueName', 'value'))}\\fR" if argument["kind"] == "option" else ""
    return ", ".join(f"\\fB{name}\\fR" for name in spelled) + value


def describe(command, path):
    shown = [one for one in command.get("arguments", []) if one.get("shouldDisplay", True)]
    usage = " ".join(names(one) for one in shown if one["kind"] == "positional")
    print(f".SS \"{text(' '.join(path))}\"" if len(path) > 1 else ".SH DESCRIPTION")
    if len(path) > 1:
        print(f".B {text(' '.join(path))}\n[\\fIoptions\\fR] {usage}\n.PP")
    print(text(command.get("abstract", "")))
    if command.get("discussion"):
        print(".PP\n" + text(command["discussion"]).replace("\n\n", "\n.PP\n"))
    for one in shown:
        extra = f" (default: {one['defaultValue']})" if one.get("defaultValue") else ""
        print(f".TP\n{names(one)}\n{text((one.get('abstract') or '') + extra) or chr(92) + '&'}")
    for sub in command.get("subcommands", []):
        if sub["commandName"] != "help" and sub.get("shouldDisplay", True):
            describe(sub, path + [sub["commandName"]])


root = dump["command"]
name = root["commandName"]
print(f".TH {name.upper()} {section} \"\" \"Holdfast\" \"Holdfast\"")
print(f".SH NAME\n{name} \\- {text(root['abstract']).rstrip('.')}")
print(f".SH SYNOPSIS\n.B {name}\n" + ("\\fIcommand\\fR " if root.get("subcommands") else "") + "[\\fIoptions\\fR]")
describe(root, [name])
if name == "meshbridge":
    print(".SH FILES\n.TP\n/etc/meshbridge/bridge.yaml\nThe connectors and their settings.")
else:
    print(".SH FILES\n.TP\n/etc/mesh/mesh.yaml\nThe settings of a server.\n.TP\n/var/lib/mesh\nIts keys and records.")
print(".SH SEE ALSO\n" + ("meshd(8)" if name == "meshctl" else "meshctl(1)"))
