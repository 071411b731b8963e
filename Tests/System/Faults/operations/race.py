# SPDX-License-Identifier: Apache-2.0
"""Runs two commands at once, and checks that each has had its effect exactly once."""

import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from hashlib import blake2b
from typing import Any

from .checker import Violation
from .fleet import Failure, Fleet


@dataclass(frozen=True)
class Command:
    words: str
    effects: set[str]


class Race:
    """The commands share a key directory, and a new site, namespace and channel, which are all called `name`.

    Their effects are compatible, so either order must leave them all.
    """

    def __init__(self, fleet: Fleet, server: str, name: str) -> None:
        self._fleet = fleet
        self._server = server
        self._name = name
        self._folder = fleet.sandbox.path / name

    def run(self, first: str, second: str) -> None:
        (self._folder / "tokens").mkdir(parents=True)
        self._ctl(f"namespace create {self._name} --audience=site --writers=any --merge=register")
        commands = [self._command(first, "left"), self._command(second, "right")]
        with ThreadPoolExecutor(len(commands)) as pool:
            list(pool.map(self._ctl, [command.words for command in commands]))
        tickets = [ticket for ticket in self._json("ticket list") if ticket["site"] == self._name]
        found = Counter([f"ticket {ticket['node']}" for ticket in tickets] + self._tokens() + self._definitions())
        violations = [
            Violation("overwritten", f"'{command.words}' succeeded, but {effect} exists {found[effect]} times")
            for command in commands
            for effect in sorted(command.effects)
            if found[effect] != 1
        ]
        if violations:
            raise Failure(*violations)
        if tickets:
            # Erasures would wait for the holders of unused tickets.
            self._ctl("ticket cancel --yes " + " ".join(ticket["ticket"] for ticket in tickets))

    def _command(self, kind: str, side: str) -> Command:
        name = self._name
        match kind:
            case "set":
                option = "ack=central" if side == "left" else "retain=30d"
                return Command(f"namespace set {name} --{option} --confirm={name}", {f"{name} {option}"})
            case "ticket":
                return Command(f"ticket create --site={name} --node={side} --out={name}/{side}", {f"ticket {side}"})
            case "token":
                options = f"--site={name} --name={side} --allow={name}:r --out={name}/tokens/same.token"
                return Command(f"token create {options}", {f"token {side}"})
            case "publish":
                (self._folder / side).mkdir()
                (self._folder / side / "index.html").write_text(side)
                return Command(f"content publish {name} {name}/{side} --message={side}", {f"release {side}"})
            case _:
                return self._apply(side)

    def _apply(self, side: str) -> Command:
        name = self._name
        members = ["shared", side]
        declared = {
            "sites": {name: {"servers": members}},
            "namespaces": {name + side: {"audience": "site", "writers": "any", "merge": "log"}},
            "channels": {name: {}},
            "tokens": {member: {"sites": [name], "allow": ["*:r"]} for member in members},
        }
        (self._folder / f"{side}.yaml").write_text(json.dumps(declared))
        effects = {f"{kind} {member}" for kind in ("ticket", "token") for member in members}
        # The mesh's name skips the removal of what the other files have declared.
        words = f"fleet apply {name}/{side}.yaml --out={name} --confirm=test"
        return Command(words, effects | {f"{name}{side} merge=log"})

    def _tokens(self) -> list[str]:
        secrets = [path.read_bytes().strip() for path in self._folder.rglob("*.token*")]
        hashes = {blake2b(secret, digest_size=32).hexdigest() for secret in secrets}
        tokens = self._json(f"token list --site={self._name}")["tokens"]
        if lost := [token["name"] for token in tokens if token.get("hash") not in hashes]:
            raise Failure(Violation("overwritten", f"no file has the secret of the token {lost[0]}"))
        return [f"token {token['name']}" for token in tokens]

    def _definitions(self) -> list[str]:
        namespaces = self._json("namespace list")["namespaces"]
        channels = [one for one in self._json("content list")["channels"] if one["channel"] == self._name]
        options = [f"{one['name']} {key}={value}" for one in namespaces for key, value in one.items()]
        return options + [f"release {release['message']}" for one in channels for release in one["releases"]]

    def _json(self, words: str) -> Any:
        return json.loads(self._ctl(f"{words} --output=json"))

    def _ctl(self, words: str) -> str:
        # An upload runs without the lock, so the server may refuse it once a later release has overtaken it.
        return self._fleet.ctl(self._server, *words.split(), again_if="publish again")
