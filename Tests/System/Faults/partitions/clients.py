# SPDX-License-Identifier: Apache-2.0
"""The scenario's clients: shops that take orders, and consumers of the whole fleet's orders."""

import http.client
import json
import sys
import threading
import traceback
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from harness import Server

from .checker import Order

NETWORK_ERRORS = (OSError, http.client.HTTPException)


class Till(threading.Thread):
    """Writes orders at one shop. Every second one waits for the centre."""

    def __init__(self, site: str, shop: Server, pause: float) -> None:
        super().__init__(daemon=True)
        self.site, self.shop, self.pause = site, shop, pause
        self.stopping = threading.Event()
        self.attempted: list[Order] = []
        self.acknowledged: dict[str, list[Order]] = {"local": [], "central": []}

    def run(self) -> None:
        while not self.stopping.wait(self.pause):
            key = f"order-{len(self.attempted)}"
            level = "central" if len(self.attempted) % 2 else "local"
            self.attempted.append((self.site, key))
            try:
                response = self.shop.http("PUT", f"/v1/records/orders/{key}?ack={level}&wait=30s", {"key": key})
            except NETWORK_ERRORS:
                continue
            # 202 means that the order is stored here, and that the centre has not confirmed it yet.
            if response.status in (200, 201, 202):
                self.acknowledged["local" if response.status == 202 else level].append((self.site, key))


class FeedConsumer(threading.Thread):
    """Applies each page together with its progress, and moves to another central server after every failure."""

    def __init__(self, servers: Callable[[], Iterable[Server]]) -> None:
        super().__init__(daemon=True)
        self.servers = servers
        self.stopping = threading.Event()
        self.received: list[Order] = []
        self._progress: dict[str, Any] = {"scopes": {}}

    def run(self) -> None:
        while not self.stopping.wait(0.1):
            for server in self.servers():
                try:
                    self._follow(server)
                except (*NETWORK_ERRORS, json.JSONDecodeError):
                    continue

    def _follow(self, server: Server) -> None:
        with closing(http.client.HTTPConnection("127.0.0.1", server.http_port, timeout=40)) as connection:
            body = json.dumps({"namespaces": ["orders"], "progress": self._progress})
            connection.request("POST", "/v1/changes", body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            while response.status == 200 and not self.stopping.is_set() and (line := response.readline()):
                self._apply(json.loads(line))

    def _apply(self, page: dict[str, Any]) -> None:
        self.received += [(event["site"], event["key"]) for event in page["events"] if event["type"] == "change"]
        self._progress["cursor"] = page["progress"]["cursor"]
        for scope, entries in page["progress"]["scopes"].items():
            merged = self._progress["scopes"].get(scope, {}) | entries
            self._progress["scopes"][scope] = {name: value for name, value in merged.items() if value is not None}


class Webhook(ThreadingHTTPServer):
    """Receives meshbridge's events. Like any receiver, it drops a repeated id."""

    def __init__(self) -> None:
        by_id: dict[str, Order] = {}

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self) -> None:
                event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                if "subject" in event:
                    by_id[event["id"]] = (event["source"].rsplit("/", 1)[1], event["subject"])
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self._by_id = by_id
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request: object, client_address: object) -> None:
        """A bridge that stops resets its connection."""
        if not isinstance(sys.exception(), ConnectionError):
            traceback.print_exc()

    @property
    def received(self) -> Counter[Order]:
        return Counter(self._by_id.copy().values())
