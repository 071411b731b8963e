# SPDX-License-Identifier: Apache-2.0
"""Performs operations on real servers, as an operator and a client would."""

import hashlib
import itertools
import json
import re
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException

from chaos.receipts import Number, numbers
from harness import Mesh, Response, Sandbox, Server, eventually
from harness.pgcluster import Database

from .checker import Violation
from .language import (
    CENTRE,
    FIRST_SERVERS,
    GROUP,
    INDEXED_NAMESPACES,
    NAMESPACES,
    SERVERS,
    SHOPS,
    TILL_NAMESPACE,
    Operation,
)
from .model import Disk, Model, Scope, scope_at
from .nodes import Node, PostgresNode
from .values import FIELD, HOLD_NAMESPACE, SEAT_NAMESPACE, put_request, records_path, stored_key

SHORT_PERIOD_SECONDS = 2
PERIODS = {"short": f"{SHORT_PERIOD_SECONDS}s", "forever": "forever"}
WITHOUT_NETWORK = ("unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
# A server restarts to apply a rotation, in the case of the mesh secret up to a minute later.
CONNECTION_ERRORS = (OSError, HTTPException)
INCOMPLETE, NO_SERVER_RESPONDS = 2, 69


class Failure(Exception):
    def __init__(self, *violations: Violation) -> None:
        super().__init__(*violations)
        self.violations = violations


class Fleet:
    """Reads the model but never changes it. Perform an operation here first, and then apply it to the model."""

    def __init__(self, sandbox: Sandbox, cluster: Database | None, model: Model, patience: float) -> None:
        self.sandbox, self.cluster, self.model, self.patience = sandbox, cluster, model, patience
        self.nodes: dict[str, Node] = {}
        self.former: dict[Disk, Node] = {}
        self.secrets: dict[str, str] = {}
        self.erasures: dict[str, str] = {}
        self.receipts: dict[str, tuple[Number, ...]] = {}
        self._thefts: dict[str, str] = {}
        self._numbers = itertools.count(1)
        mesh = Mesh(sandbox)
        for name in FIRST_SERVERS:
            self._add_node(name)
        for name, site in FIRST_SERVERS.items():
            mesh.ticket(name, site)
            self._join(name)
        for namespace in NAMESPACES:
            self._define("c1", namespace)
        mesh.namespace(self.nodes["c1"].active, HOLD_NAMESPACE, "register", audience="site")
        mesh.namespace(self.nodes["c1"].active, SEAT_NAMESPACE, "counter", audience="site")
        for namespace in INDEXED_NAMESPACES:
            self._put_as_admin("c1", f"/v1/indexes/{namespace}", {"fields": [FIELD]})

    @contextmanager
    def reach(self, name: str) -> Iterator[Server]:
        try:
            yield self.nodes[name].active
        except CONNECTION_ERRORS as error:
            raise Failure(Violation("unavailable", f"{name}: {error!r}")) from error

    def perform(self, operation: Operation) -> None:
        if operation["TARGET"]:
            self._perform_on_target(operation, operation["TARGET"])
        else:
            self._perform_command(operation, operation["SERVER"])

    def write(self, name: str, scope: Scope, key: str, method: str = "PUT") -> None:
        """Retry at the same server until it acknowledges the write."""
        path, body = put_request(scope, key)
        if method == "DELETE":
            path, body = records_path(scope, key), None
        headers = {"Idempotency-Key": f"request-{next(self._numbers)}"}
        deadline = time.monotonic() + self.patience
        while True:
            try:
                response = self.nodes[name].active.http(method, path, body, headers)
            except CONNECTION_ERRORS as error:
                rule, result = "unavailable", repr(error)
            else:
                if response.status < 300:
                    if "series=" in path:
                        self.receipts[key] = numbers(response.json())
                    return
                rule, result = "refused" if response.status < 500 else "unavailable", describe(response)
            if rule == "refused" or time.monotonic() > deadline:
                raise Failure(Violation(rule, f"{method} of {key} in {scope} at {name}: {result}"))
            time.sleep(0.2)

    def _perform_command(self, operation: Operation, name: str) -> None:
        key, token, namespace = operation["KEY"], operation["TOKEN"], operation["NAMESPACE"]
        match operation.kind:
            case "put" if self.model.servers[name].online:
                self.write(name, scope_at(SERVERS[name], namespace), key)
            case "put":
                with self._isolated(name):
                    scope = scope_at(SERVERS[name], namespace)
                    self._put_as_admin(name, *put_request(scope, key))
            case "delete":
                self.write(name, self.model.records[key].scope, key, "DELETE")
            case "token-create":
                secret = self.sandbox.path / f"{token}.token"
                options = [f"--site={operation['SITE']}", f"--allow={TILL_NAMESPACE}:a", f"--out={secret}"]
                self.ctl(name, "token", "create", f"--name={token}", *options)
                self.secrets[token] = secret.read_text().strip()
            case "token-revoke":
                self.ctl(name, "token", "revoke", token, f"--site={self.model.tokens[token].scope.site}")
            case "group-add" | "group-remove":
                self.ctl(name, *operation.kind.split("-"), GROUP, operation["SHOP"], "--yes")
            case "retain":
                self._define(name, namespace, "--change", "--yes", f"--retain={PERIODS[operation['PERIOD']]}")
            case "drop":
                self.ctl(name, "namespace", "drop", namespace, f"--confirm={namespace}")
            case "erase":
                scope = self.model.records[key].scope
                site = [f"--site={scope.site}"] if scope.site else []
                output = self.ctl(name, "erase", scope.namespace, stored_key(key), "--yes", *site)
                [self.erasures[key]] = [line.split()[1] for line in output.splitlines() if line.startswith("erasure ")]
            case "backup":
                self.ctl(name, "backup", f"{name}.backup")
            case "dump":
                self._on_postgres(name).dump()
            case "split":
                self._split(name, self.model.unused_partitions[: int(operation["PARTS"])])
            case "partition-add":
                second = f"{SERVERS[name]}b"
                place = f"{SERVERS[name]}/{second}={self._add_node(second).addresses}"
                self.ctl(name, "partition", "add", place, f"--out={second}.ticket")
                self._join(second)
            case "rotate":
                self._rotate(name, operation["ROLE"])

    def _perform_on_target(self, operation: Operation, name: str) -> None:
        node = self.nodes[name]
        if operation.kind in ("restore", "restore-dump", "replace"):
            self._await_copies(self.model.servers[name])
        match operation.kind:
            case "stop":
                node.stop()
            case "start":
                self._start(name)
            case "takeover":
                self._on_postgres(name).take_over(operation["CAUSE"])
            case "restore":
                node.wipe()
                self.ctl(name, "restore", f"{name}.backup", f"--data={node.hosts[0].data}")
                self._start(name)
            case "restore-dump":
                self._on_postgres(name).restore_dump()
                if not node.running:
                    self._start(name)
            case "replace":
                subject = self._subject(operation["SERVER"], name)
                node.stop(signal.SIGKILL)
                self.former[self.model.servers[name]] = node
                for new, old in zip(self._add_node(name).hosts, node.hosts, strict=True):
                    new.address = old.address
                self.ctl(operation["SERVER"], "replace", subject, f"--confirm={name}", f"--out={name}.ticket")
                self._join(name)
            case "steal":
                # --since takes whole seconds, and no write of the target may share that second with the theft.
                second = int(time.time()) + 1
                eventually(lambda: time.time() > second, "the next second")
                self._thefts[name] = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(second))
            case "revoke" | "revoke-since":
                self._revoke(operation["SERVER"], name, since=operation.kind == "revoke-since")
                node.stop(signal.SIGKILL)

    def _await_copies(self, target: Disk) -> None:
        """Wait until other servers store backup copies of the removals that only the target holds.

        The digests can agree before the centre has written a copy. A missing copy is no violation in itself, because
        the target's backup may have the removal. The checks after the operation decide.
        """
        others = [self.nodes[disk.name] for disk in self.model.online if disk is not target]
        missing = {self._removal_key(name).encode() for name in self.model.removals_held_only_by(target)}
        deadline = time.monotonic() + self.patience
        while missing and time.monotonic() < deadline:
            time.sleep(0.1)
            missing -= {key for node in others for key in node.search_files(missing) | node.search_rows(missing)}

    def _removal_key(self, name: str) -> str:
        """The part of its record's key that identifies an erasure or a token's revocation."""
        if name in self.erasures:
            return self.erasures[name]
        return f"revoked/{hashlib.blake2b(self.secrets[name].encode(), digest_size=32).hexdigest()[:32]}"

    def _subject(self, name: str, target: str) -> str:
        """Name the target by its ticket if its name could select a server that it has replaced."""
        server, disk = self.model.servers[name], self.model.servers[target]
        is_reused = any(old.name == target for old in self.model.former)
        if is_reused and (disk.revoked or not self.model.knows(server, disk)):
            tickets = json.loads(self.ctl(name, "ticket", "list", "--output=json"))
            return str([one["ticket"] for one in tickets if one["node"] == target][-1])
        return f"{disk.site}/{target}"

    def _revoke(self, name: str, target: str, since: bool) -> None:
        options = [f"--confirm={target}", "--erase", *([f"--since={self._thefts[target]}"] if since else [])]
        is_known = self.model.knows(self.model.servers[name], self.model.servers[target])
        partial = None if is_known else "--since was not applied"
        self.ctl(name, "revoke", self._subject(name, target), *options, partial_if=partial)

    def _rotate(self, name: str, role: str) -> None:
        def generation() -> int:
            root = self.nodes[name].active.admin("GET", "/v1/root").json()
            return int(root.get("secret_epoch" if role == "secret" else "version", 0))

        kept = self._keep_unknown_servers(name) if role == "enrol" else []
        before = eventually(generation, f"the keys of {name}", self.patience)
        self.ctl(name, "keys", "rotate", role, "--confirm=test", *kept)
        eventually(lambda: generation() > before, f"{name} to use the new key", self.patience)

    def _keep_unknown_servers(self, name: str) -> list[str]:
        """A rebuilt centre shows the servers that it does not know as unused tickets, which a rotation would expel."""
        disks = (*self.model.servers.values(), *self.model.former)
        if all(self.model.knows(self.model.servers[name], disk) for disk in disks):
            return []
        return [f"--include={one}" for one in self.ctl(name, "ticket", "list", "--unused", "--output=name").split()]

    def _split(self, name: str, partitions: list[str]) -> None:
        site = SERVERS[name]
        into = [f"--into={new}/{new}={self._add_node(new).addresses}" for new in partitions]
        seeds = [f"--seed={host.address}" for host in self.nodes[name].hosts]
        self._revoke_predecessors(name)
        split = ("partition", "split", site, *into, *seeds, "--out-dir=.")
        try:
            self.ctl(name, *split)
        except Failure as refusal:
            advice = re.findall(r"# (\w+)\s+meshctl revoke (\w+)", str(refusal))
            if not advice or not all(self.model.servers[old].revoked for old, _ in advice):
                raise
            for old, identity in advice:
                self.ctl(name, "revoke", identity, f"--confirm={old}", "--erase")
            self.ctl(name, *split)
        for new in partitions:
            self._join(new)
        for disk in self.model.members(site):
            self._await_partitions(disk.name, partitions)
            self.ctl(disk.name, "leave", again_if="try again")
            for host in self.nodes[disk.name].hosts:
                host.process.wait(self.patience)
        for disk in self.model.servers.values():
            if disk.site == site:
                self.former[disk] = self.nodes.pop(disk.name)

    def _revoke_predecessors(self, name: str) -> None:
        """Revoking a replacement gives its name back to the old host. The manual says to revoke that one too."""
        for old in self.model.former:
            successor, qualified = self.model.servers.get(old.name), f"{old.site}/{old.name}"
            if successor and successor.revoked:
                with self.reach(name) as server:
                    peers = server.admin("GET", "/v1/peers").json()["peers"]
                namesakes = [one for one in peers if (one["site"], one["node"]) == (old.site, old.name)]
                if SERVERS[name] == CENTRE and any(one["state"] not in ("left", "revoked") for one in namesakes):
                    self.ctl(name, "revoke", qualified, f"--confirm={old.name}", "--erase")

    def _await_partitions(self, name: str, partitions: list[str]) -> None:
        def are_filling() -> bool:
            listed = self.nodes[name].active.admin("GET", "/v1/partitions").json().get("partitions", [])
            return {one["partition"] for one in listed if one["state"] == "filling"} >= set(partitions)

        eventually(are_filling, f"{name} to list {' and '.join(partitions)} as filling", self.patience)

    def _add_node(self, name: str) -> Node:
        host = Server(self.sandbox, f"{name}-{next(self._numbers)}")
        if self.cluster and SERVERS[name] not in SHOPS:
            self.nodes[name] = PostgresNode(self.cluster, host, Server(self.sandbox, f"{host.name}-standby"))
        else:
            self.nodes[name] = Node(host)
        return self.nodes[name]

    def _on_postgres(self, name: str) -> PostgresNode:
        node = self.nodes[name]
        assert isinstance(node, PostgresNode)
        return node

    def _join(self, name: str) -> None:
        self.ctl(name, "join", f"{name}.ticket", f"--data={self.nodes[name].hosts[0].data}")
        self._start(name)

    def _put_as_admin(self, name: str, path: str, body: object) -> None:
        with self.reach(name) as server:
            if (response := server.admin("PUT", path, body)).status >= 300:
                raise Failure(Violation("refused", f"PUT {path} at {name}: {describe(response)}"))

    def _define(self, name: str, namespace: str, *options: str) -> None:
        policy = NAMESPACES[namespace]
        rules = [f"--audience={policy.audience}", "--writers=any", f"--merge={policy.merge}"]
        self.ctl(name, "namespace", "create", namespace, *rules, *options)

    def ctl(self, name: str, *arguments: str, again_if: str | None = None, partial_if: str | None = None) -> str:
        """Repeat the command while no server responds, or while its error contains `again_if`.

        It must succeed, or else report an incomplete result with the message `partial_if`.
        """
        deadline = time.monotonic() + self.patience
        while (result := self.nodes[name].active.ctl(*arguments, check=False)).returncode != 0:
            is_early = result.returncode == NO_SERVER_RESPONDS or (again_if and again_if in result.stderr)
            if not is_early or time.monotonic() > deadline:
                break
            time.sleep(0.2)
        output = f"meshctl {' '.join(arguments)} at {name} exits {result.returncode}\n{result.stdout}{result.stderr}"
        with (self.sandbox.path / "meshctl.log").open("a") as log:
            log.write(output)
        is_partial = result.returncode == INCOMPLETE and partial_if and partial_if in result.stderr
        if result.returncode != 0 and not is_partial:
            raise Failure(Violation("refused", output.strip()))
        return result.stdout

    def _start(self, name: str) -> None:
        """Seed it with its neighbours and today's central servers, as discovery and a DNS name would."""
        peers = [peer for peer in self.nodes if SERVERS[peer] not in SHOPS or SERVERS[peer] == SERVERS[name]]
        self.nodes[name].start([self.nodes[peer] for peer in peers if peer != name])

    @contextmanager
    def _isolated(self, name: str) -> Iterator[None]:
        """Run a stopped server where only its admin socket can be reached."""
        node = self.nodes[name]
        node.active.wrapper = WITHOUT_NETWORK
        self._start(name)
        node.active.wrapper = ()
        yield
        node.stop(signal.SIGKILL)


def describe(response: Response) -> str:
    return f"{response.status} {response.body.decode(errors='replace')}"
