# SPDX-License-Identifier: Apache-2.0
"""During an upgrade, only some servers know a delegated token. The others' 401 must not hide their responses."""

import json
import time
from contextlib import ExitStack

import pytest

from .driver import COMMANDS, Driver
from .tap import Message, Tap


def refusal(status, code):
    problem = {"title": "Refused", "status": status, "code": code, "detail": "by the test"}
    return Message(status, {"content-type": "application/problem+json"}, json.dumps(problem).encode())


@pytest.mark.parametrize("name", COMMANDS)
def test_the_server_that_knows_the_token_decides(mesh, name):
    server = mesh.join("centre")
    server.start("--http-loopback=token")
    for namespace in ("orders", "prices"):
        mesh.namespace(server, namespace, "register")
    server.ctl("token", "create", "--allow=orders:w", "--allow=_delegate:w", "--out=token")
    token = (mesh.sandbox.path / "token").read_text().strip()
    busy = refusal(503, "busy")
    refusals = []

    def as_in_0_3_0(request):
        if request.line == "POST /v1/tokens/delegated":
            return refusal(405, "method")
        return refusal(401, "unauthorised")

    def slowly_busy(_):
        time.sleep(0.5)
        return busy

    def connect(timeout_ms=20_000):
        client = Driver(name)
        stack.callback(client.kill)
        client.call("open", servers=[old.url, new.url], token=token, patience_ms=20_000, timeout_ms=timeout_ms)
        return client

    def put(namespace, **options):
        return connect(**options).attempt("put", namespace=namespace, key="a", value=1)

    with Tap(server) as old, Tap(server) as new, ExitStack() as stack:
        old.respond = as_in_0_3_0
        new.respond = lambda request: refusals.pop() if refusals else new.forward(request)
        token = connect().call("call", call="delegate", options={})["secret"]
        assert put("prices").get("code") == "forbidden"
        refusals.append(busy)
        assert "ok" in put("orders")
        new.respond = slowly_busy
        # Swift waits for half of the timeout, even in the last attempt.
        assert put("orders", timeout_ms=6000 if name == "swift" else 500).get("error") == "unavailable"
