# SPDX-License-Identifier: Apache-2.0
"""A new server does not report as absent what it has yet to receive. The tests share one shop, and run in order."""

import os
import signal
import socket
import socketserver
import threading
import time
from contextlib import suppress

import pytest
from harness import Mesh, Sandbox, eventually, free_port

from .driver import COMMANDS, Driver
from .tap import Tap

MENU = "/v1/records/menu"
NOT_FILLED = (503, "not_filled")


class SlowLine(socketserver.ThreadingTCPServer):
    """Relays links to a server, and delivers 256 kB/s from it until it is cut."""

    daemon_threads = True

    def __init__(self, server):
        super().__init__(("127.0.0.1", 0), None)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.is_cut = True
        self._target = ("127.0.0.1", int(server.address.split(":")[1]))
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, _):
        with suppress(OSError), socket.create_connection(self._target) as target:
            threading.Thread(target=self._copy, args=[request, target], daemon=True).start()
            self._copy(target, request)

    def _copy(self, source, destination):
        with suppress(OSError):
            while not self.is_cut and (data := source.recv(8192)):
                destination.sendall(data)
                time.sleep(len(data) / 256_000)


class Shop:
    """The server `new` has never had a link. Its neighbour `old` is filled and stopped."""

    def __init__(self, mesh, centre, line):
        self.centre, self.line = centre, line
        centre.start()
        mesh.namespace(centre, "menu", "register")
        mesh.namespace(centre, "orders", "log", audience="site", writers="site")
        centre.http("PUT", f"{MENU}/first", 1)
        for number in range(128):
            assert centre.http("PUT", f"{MENU}/{number}", os.urandom(32_000)).status == 201
        centre.http("PUT", f"{MENU}/last", 2)
        self.old = mesh.join("old", "shop")
        self.old.start(f"--mesh-seeds={centre.address}")
        eventually(lambda: self.old.http("GET", "/v1/servers").json()["filled"], "the neighbour to fill")
        self.old.stop()
        self.new = mesh.join("new", "shop")
        self.new.start(f"--mesh-seeds={line.address}")


def problem(response):
    return response.status, response.json().get("code")


@pytest.fixture(scope="module")
def shop():
    with Sandbox() as sandbox:
        mesh = Mesh(sandbox)
        centre = mesh.join("centre")
        with SlowLine(centre) as line:
            yield Shop(mesh, centre, line)


@pytest.fixture(scope="module")
def half_filled(shop):
    """The new server, once its line has been cut in the middle of the menu."""
    shop.line.is_cut = False
    shop.new.stop()
    shop.new.start(f"--mesh-seeds={shop.line.address}")
    eventually(lambda: shop.new.http("GET", f"{MENU}/first").status == 200, "the first record")
    shop.line.is_cut = True
    shop.centre.stop(signal.SIGKILL)
    return shop.new


@pytest.fixture(scope="module")
def neighbour_url(shop, half_filled):
    """The neighbour runs at an address that the new server does not know, or it would fill that."""
    shop.old.address = f"127.0.0.1:{free_port()}"
    shop.old.start()
    return f"http://127.0.0.1:{shop.old.http_port}"


@pytest.fixture(params=COMMANDS)
def client(request):
    driver = Driver(request.param)
    yield driver
    driver.kill()


def connect(client, *servers):
    client.call("open", servers=servers, token=None, patience_ms=5000, timeout_ms=10_000)


def test_a_server_that_never_had_a_link_says_so(shop):
    response = shop.new.http("PUT", "/v1/records/orders/1", 1)
    assert problem(response) == NOT_FILLED
    assert "has never reached the centre" in response.json()["detail"]
    assert "has never reached the centre" in shop.new.ctl("check", check=False).stdout
    assert "has never reached the centre" in shop.new.ctl("why", "menu", check=False).stderr


def test_absence_is_not_reported_during_the_fill(half_filled):
    response = half_filled.http("GET", f"{MENU}/last")
    assert problem(response) == NOT_FILLED
    assert "still receiving menu for the first time" in response.json()["detail"]
    for path in (MENU, "/v1/files/menu/last", "/v1/changes?namespace=menu&follow=false"):
        assert problem(half_filled.http("GET", path)) == NOT_FILLED, path
    assert problem(half_filled.http("POST", "/v1/query/menu", {"scan": True})) == NOT_FILLED
    assert problem(half_filled.http("POST", "/v1/changes", {"follow": False})) == NOT_FILLED
    assert problem(half_filled.http("PUT", f"{MENU}/last", 3, {"If-Match": "*"})) == NOT_FILLED
    assert "for the first time" in half_filled.ctl("check", check=False).stdout


def test_it_serves_what_it_has_and_takes_sales(half_filled):
    assert half_filled.http("GET", f"{MENU}/first").json() == 1
    for key in ("orders/1", "menu/special"):
        assert half_filled.http("PUT", f"/v1/records/{key}", 1, {"If-None-Match": "*"}).status == 201


def test_a_client_uses_it_when_there_is_no_other(half_filled, client):
    connect(client, f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{half_filled.http_port}")
    assert client.call("get", namespace="menu", key="first")["value"] == 1
    client.call("put", namespace="orders", key=client.name, value=1)


def test_a_client_finds_the_filled_neighbour_after_a_refusal(half_filled, neighbour_url, client):
    with Tap(half_filled) as tap:
        tap.listed_servers = [{"server": "old", "state": "away", "urls": [neighbour_url], "here": False}]
        connect(client, tap.url)
        assert client.call("get", namespace="menu", key="last")["value"] == 2


def test_a_client_moves_to_the_filled_neighbour_without_a_refusal(half_filled, neighbour_url, client):
    with Tap(half_filled) as tap:
        tap.listed_servers = [{"server": "old", "state": "alive", "urls": [neighbour_url], "here": False}]
        connect(client, tap.url)
        # Only the new server has this key.
        assert half_filled.http("PUT", f"{MENU}/here", 1).status < 300
        eventually(lambda: client.call("get", namespace="menu", key="here") is None, "the client to move", 10)


def test_absence_is_a_fact_once_filled_and_after_a_restart_alone(shop, half_filled):
    shop.centre.start()
    half_filled.stop()
    half_filled.start(f"--mesh-seeds={shop.centre.address}")
    eventually(lambda: half_filled.http("GET", "/v1/servers").json()["filled"], "the fill to end")
    assert half_filled.http("GET", f"{MENU}/last").json() == 2
    assert half_filled.http("GET", f"{MENU}/none").status == 404
    for server in (shop.centre, shop.old, half_filled):
        server.stop()
    half_filled.start()
    assert half_filled.http("GET", f"{MENU}/none").status == 404
    assert half_filled.http("GET", f"{MENU}?limit=1").status == 200
