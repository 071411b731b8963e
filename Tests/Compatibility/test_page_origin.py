# SPDX-License-Identifier: Apache-2.0
"""A mesh from before the page port keeps the URLs of its pages until its operator moves them."""

import re

import pytest
from harness import Server, eventually, request

from .compat.released import RELEASES

PAGE = "/content/web/"
NAVIGATION = {"Sec-Fetch-Mode": "navigate"}


@pytest.mark.parametrize("expected", [RELEASES / "b789e0fb/data.tar.xz"], indirect=True)
def test_a_new_server_of_an_old_mesh_keeps_its_urls_and_its_remedy_works(sandbox, expected):
    centre, server = Server(sandbox, "centre"), Server(sandbox, "new")
    centre.start()
    sandbox.run("meshctl", "ticket", "create", "--keys=keys", "--site=new", "--node=new", "--out=ticket")
    server.ctl("join", "ticket")
    server.start(f"--mesh-seeds={centre.address}")
    for one in centre, server:
        eventually(lambda one=one: one.http("GET", PAGE, headers=NAVIGATION).status == 200, "the page")
        assert "Content-Security-Policy" not in one.http("GET", PAGE).headers
    eventually(lambda: server.ctl("check", check=False).returncode == 0, "a healthy server")
    assert not server.ctl("check", check=False).stderr
    assert server.http("GET", "/v1/whoami", headers={"Via": "1.1 proxy"}).status == 401

    setting, port = re.search(r"set '(.*?)'.* port (\d+)", server.ctl("status", check=False).stderr).groups()
    (sandbox.path / "mesh.yaml").write_text(setting)
    server.stop()
    server.start("--config=mesh.yaml")
    eventually(lambda: request(int(port), "GET", PAGE, headers=NAVIGATION).body == b"<h1>Menu</h1>", "the moved page")
    assert server.http("GET", PAGE, headers=NAVIGATION).headers["Location"] == f"http://127.0.0.1:{port}{PAGE}"
    assert not server.http("GET", "/v1/whoami").json()["shares_origin"]
    assert "content.listen" not in server.ctl("status", check=False).stderr
