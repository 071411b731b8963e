# SPDX-License-Identifier: Apache-2.0
"""Applies random edits of a fleet file and their reverts from two key directories."""

import io
import json
import random
import shutil
from collections.abc import Iterator
from typing import Any

from .checker import Violation
from .fleet import Failure, Fleet

SUSPENDED = 1  # The expiry of a token that has left the file.
STEPS = 8
REVERT_SHARE = 0.4
# Each part of a file is absent, or has one of these values.
CHOICES: dict[str, list[str]] = {
    "setting": ["3", "5"],
    "group": ["member"],
    "namespace": ["local", "central"],
    "statement": ["SELECT 1", "SELECT 2"],
    "token": ["*:r", "menu:r"],
}
MEMBERSHIP, DECLARATION, SITE_SUBJECT = 1, 3, 2


class Edits:
    """The file has a site, group, namespace and statement called `name`.

    The result is read from single commands and the signed documents, never from `fleet diff` or `export`.
    """

    def __init__(self, fleet: Fleet, server: str, name: str) -> None:
        self._fleet = fleet
        self._server = server
        self._name = name
        self._folder = fleet.sandbox.path / name
        self._directories = ["keys", f"{name}/keys"]

    def run(self) -> None:
        name = self._name
        rng = random.Random(name)
        shutil.copytree(self._fleet.sandbox.path / "keys", self._folder / "keys")
        self._ctl(f"token create --site={name} --name=manual --allow=menu:r --out={name}/manual.token")
        commits: list[dict[str, str]] = [{part: rng.choice(values) for part, values in CHOICES.items()}]
        for step in range(STEPS):
            # A cancelled ticket is never issued again, so servers are only added.
            servers = [f"s{number}" for number in range(1 + step // 3)]
            self._apply(commits[-1], servers, rng.choice(self._directories))
            self._check(commits[-1], servers)
            is_revert = len(commits) > 1 and rng.random() < REVERT_SHARE
            commits.append(rng.choice(commits[:-1]) if is_revert else edited(commits[-1], rng))
        # Erasures would wait for the holders of unused tickets.
        for keys in self._directories:
            for ticket in self._tickets(keys):
                self._ctl(f"ticket cancel --yes {ticket['ticket']} --keys={keys}")

    def _apply(self, parts: dict[str, str], servers: list[str], keys: str) -> None:
        name = self._name
        site: dict[str, Any] = {"servers": servers}
        file: dict[str, Any] = {"sites": {name: site}, "groups": {name: {}}}
        if "setting" in parts:
            site["settings"] = {"content.keep": parts["setting"]}
        if "group" in parts:
            site["groups"] = [name]
        if "namespace" in parts:
            policy = {"audience": "site", "writers": "any", "merge": "log", "ack": parts["namespace"]}
            file["namespaces"] = {name: policy}
        if "statement" in parts:
            file["statements"] = {name: parts["statement"]}
        if "token" in parts:
            file["tokens"] = {"till": {"sites": [name], "allow": [parts["token"]]}}
        (self._folder / "fleet.yaml").write_text(json.dumps(file))
        arguments = [f"{name}/fleet.yaml", f"--keys={keys}", f"--out={name}"]
        diff = self._fleet.nodes[self._server].active.ctl("fleet", "diff", *arguments, "--output=json", check=False)
        if not diff.stdout:
            raise Failure(Violation("refused", f"fleet diff exits {diff.returncode}\n{diff.stderr}"))
        self._ctl(f"fleet apply {' '.join(arguments)} --confirm={json.loads(diff.stdout)['plan']}")

    def _check(self, parts: dict[str, str], servers: list[str]) -> None:
        expected = parts | {"manual": "menu:r", "tickets": " ".join(servers)}
        if (found := dict(self._observe())) != expected:
            raise Failure(Violation("overwritten", f"the file declares {expected}, but the mesh has {found}"))

    def _observe(self) -> Iterator[tuple[str, str]]:
        name = self._name
        for namespace in self._json("namespace list")["namespaces"]:
            if namespace["name"] == name and namespace.get("current") and namespace["writers"] != "nobody":
                yield "namespace", namespace.get("ack", "local")
        admin = self._fleet.nodes[self._server].active.admin
        for statement in admin("GET", "/v1/statements").json()["statements"]:
            if statement["name"] == name:
                yield "statement", statement["sql"]
        for token in self._json(f"token list --site={name}")["tokens"]:
            if token.get("expires_ms") != SUSPENDED:
                yield ("token" if token["name"] == "till" else token["name"], " ".join(token["allow"]))
        tickets = [ticket["node"] for keys in self._directories for ticket in self._tickets(keys)]
        yield "tickets", " ".join(sorted(tickets))
        # The server lists the changes from the oldest to the newest.
        signed: dict[str, str] = {}
        for change in admin("GET", "/v1/fleet-changes").json()["changes"]:
            signed |= decode(bytes.fromhex(change), name)
        yield from ((part, value) for part, value in signed.items() if value)

    def _tickets(self, keys: str) -> list[Any]:
        return [ticket for ticket in self._json(f"ticket list --keys={keys}") if ticket["site"] == self._name]

    def _json(self, words: str) -> Any:
        return json.loads(self._ctl(f"{words} --output=json"))

    def _ctl(self, words: str) -> str:
        return self._fleet.ctl(self._server, *words.split())


def edited(parts: dict[str, str], rng: random.Random) -> dict[str, str]:
    """Add, change or remove two parts."""
    changes = {part: rng.choice(["", *CHOICES[part]]) for part in rng.sample(list(CHOICES), 2)}
    return {part: value for part, value in (parts | changes).items() if value}


def decode(document: bytes, site: str) -> dict[str, str]:
    """Return the part that a signed change sets for the site, with "" for a removal."""
    # The length, the format and the time come first.
    stream = io.BytesIO(document[11:])

    def number(size: int = 1) -> int:
        return int.from_bytes(stream.read(size), "little")

    def text(size: int = 1) -> str:
        return stream.read(number(size)).decode()

    kind = number()
    if kind == MEMBERSHIP and (text(), text()) == (site, site):
        return {"group": "member" if number() else ""}
    if kind == DECLARATION and text() == "settings" and number() == SITE_SUBJECT and text() == site:
        values = {text(): text(2) for _ in range(number())}
        return {"setting": values.get("content.keep", "")}
    return {}
