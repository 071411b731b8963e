# SPDX-License-Identifier: Apache-2.0
"""What the generators of released data share with its tests in Tests/System."""

import json
import subprocess
import threading
import unittest
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self

from harness import TOP, Sandbox, Server, free_port
from harness.brokers import NatsServer, Postgres
from harness.brokers.servers import USER

RELEASES: Path = TOP / "Tests/Compatibility/Releases"
# A position in the change feed and a duration, which differ between starts.
VOLATILE: frozenset[str] = frozenset({"cursor", "took_ms"})
WEBHOOK_SECRET: str = "whsec_" + "A" * 32


class ReleaseTest(unittest.TestCase):
    def for_each_release(self, kind: str, check: Callable[[Sandbox, Any], None], since: str = "b074268e") -> None:
        """Unpack KIND.tar.xz of each release from `since` on, and call `check` with its expected results."""
        releases = [line.split()[0] for line in (RELEASES / "list").read_text().splitlines()]
        for release in releases[releases.index(since) :]:
            with self.subTest(release), Sandbox() as sandbox:
                archive = RELEASES / release / f"{kind}.tar.xz"
                subprocess.run(["tar", "-xpf", archive, "--no-same-owner", "-C", sandbox.path], check=True)
                check(sandbox, json.loads((sandbox.path / "expected.json").read_text()))

    def assert_contains(self, actual: Any, expected: Any, where: str) -> None:
        """Today's response may have additional fields."""
        if isinstance(expected, dict):
            for name in expected.keys() - VOLATILE:
                self.assertIn(name, actual, where)
                self.assert_contains(actual[name], expected[name], f"{where}.{name}")
        elif isinstance(expected, list):
            self.assertEqual(len(actual), len(expected), where)
            for index, item in enumerate(expected):
                self.assert_contains(actual[index], item, f"{where}[{index}]")
        else:
            self.assertEqual(actual, expected, where)

    def assert_responds(self, server: Server, responses: dict[str, Any]) -> None:
        for path, body in responses.items():
            self.assert_contains(server.admin("GET", path).json(), body, f"{server.name} {path}")

    def assert_serves(self, server: Server, responses: dict[str, Any]) -> None:
        """The server has what `fixture.populate` wrote."""
        self.assert_responds(server, responses)
        self.assertEqual(server.admin("GET", "/v1/records/menu/deleted").status, 404)
        self.assertEqual(server.admin("GET", "/v1/records/menu/disputed").headers["Mesh-Siblings"], "1")
        self.assertEqual(server.admin("GET", "/content/web/").body, b"<h1>Menu</h1>")


def load_dump(server: Postgres, database: str) -> None:
    target = ["-h", server.folder, "-p", server.port, "-U", USER, "-d", database]
    server.sandbox.run("/usr/bin/psql", "-Xq", "--set=ON_ERROR_STOP=1", *target, "--file=dump.sql")


def linked_partition(shop: Server) -> str | None:
    """None unless the shop has links with exactly one partition."""
    peers = shop.admin("GET", "/v1/peers").json()["peers"]
    linked = {one["site"] for one in peers if one["role"] == "central" and one["path"].startswith(("lan ", "wan "))}
    return linked.pop() if len(linked) == 1 else None


class Webhook:
    """Accepts every event and keeps it in `events`. A sink needs WEBHOOK_SECRET in the file `secret`."""

    def __init__(self) -> None:
        port = free_port()
        self.settings: dict[str, object] = {"url": f"http://127.0.0.1:{port}/", "secret_file": "secret"}
        self.events: list[dict[str, Any]] = []
        events = self.events

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                events.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(200)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", port), Handler)

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()


def sinks(webhook: Webhook, database: Postgres, nats: NatsServer) -> dict[str, dict[str, object]]:
    """The recorded bridge's sinks. Its progress depends on their names and selections, so do not change those."""
    targets: dict[str, dict[str, object]] = {
        "webhook": webhook.settings,
        "postgres": {"url": f"postgresql://{USER}@127.0.0.1:{database.port}/postgres", "table": "records"},
        "nats": {"url": f"nats://127.0.0.1:{nats.port}", "stream": "RECORDS"},
    }
    return {name: {"type": name, "namespaces": ["orders", "prices"]} | one for name, one in targets.items()}
