# SPDX-License-Identifier: Apache-2.0
"""The port on which a new mesh serves published pages."""

import socket

import pytest
from harness import eventually, request

PAGE = "/content/web/"
NAVIGATION = {"Upgrade-Insecure-Requests": "1"}


@pytest.fixture
def server(centre):
    centre.publish({"index.html": b"Soup"})
    eventually(lambda: centre.get(PAGE).status == 200, "the page")
    return centre


def test_only_browsers_move_and_they_keep_the_api(server):
    # The repeats come from the replay cache.
    for _ in range(3):
        stayed = server.get(PAGE)
        assert (stayed.body, stayed.headers["Content-Security-Policy"]) == (b"Soup", "sandbox")
    for host, pages in [
        (f"127.0.0.1:{server.http_port}", f"127.0.0.1:{server.page_port}"),
        ("localhost", "localhost:10081"),
        ("[::1]:55535", "[::1]:65535"),
        ("localhost:55536", "localhost:45536"),
    ]:
        moved = server.get(f"{PAGE}?a=%20", NAVIGATION | {"Host": host})
        assert (moved.status, moved.headers["Location"]) == (307, f"http://{pages}{PAGE}?a=%20")
        assert server.get("/v1/servers", {"Host": host, "Origin": f"http://{pages}"}).status == 200
    page = request(server.page_port, "GET", PAGE, headers=NAVIGATION)
    assert (page.body, page.headers["Content-Security-Policy"]) == (b"Soup", None)
    assert request(server.page_port, "GET", "/v1/records/menu").status == 200
    secret = server.admin("POST", "/v1/tokens", {"name": "kiosk", "allow": ["menu:r"]}).json()["secret"]
    for credential in {"Authorization": f"Bearer {secret}"}, {"Cookie": f"mesh_token={secret}"}:
        assert request(server.page_port, "GET", "/v1/whoami", headers=credential).json()["kind"] == "token"
    assert not server.ctl("content", "status", check=False).stderr


def test_a_taken_port_stops_only_pages_and_only_while_it_is_taken(server):
    server.stop()
    with socket.create_server(("127.0.0.1", server.page_port)):
        server.start(f"--http-urls=http://127.0.0.1:{server.http_port}")
        eventually(lambda: server.get(PAGE).body == b"Soup", "the file")
        assert server.get(PAGE, NAVIGATION).status == 503
        assert f"{server.page_port}: Address already in use" in server.ctl("status", check=False).stderr
    eventually(lambda: server.get(PAGE, NAVIGATION).status == 307, "the page port")

    def urls(port):
        return request(port, "GET", "/v1/servers").json()["servers"][0]["urls"]

    eventually(lambda: urls(server.http_port) == [f"http://127.0.0.1:{server.http_port}"], "the server's URL")
    assert urls(server.page_port) == [f"http://127.0.0.1:{server.page_port}"]


def test_the_default_yields_to_a_setting_and_warns_only_about_pages(centre):
    centre.stop()
    centre.start(f"--metrics-listen=127.0.0.1:{centre.page_port}")
    assert request(centre.page_port, "GET", "/metrics").status == 200
    for name, warns in ("prices.csv", False), ("menu.html", True):
        centre.publish({name: b"Soup"})
        eventually(lambda name=name: centre.get(PAGE + name, NAVIGATION).status == 200, name)
        assert ("content.listen" in centre.ctl("status", check=False).stderr) == warns
