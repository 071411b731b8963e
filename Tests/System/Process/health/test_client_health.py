# SPDX-License-Identifier: Apache-2.0
"""A server reports what its clients experience. ClientHealthTests has the thresholds, HealthTimingTests the rest."""

import http.client
import json
import socket
import time
from contextlib import closing

from harness import eventually
from harness.clock import start_shifted

from ..tooling.node import Node


def issues(node):
    """The server's own issues, by code and cause."""
    found = node.admin("GET", "/v1/status").json()["issues"]
    own = (issue for issue in found if issue["subject"].endswith("/" + node.name))
    return {(issue["code"], issue["parameters"].get("cause")): issue for issue in own}


def wait_for(node, *expected, traffic=lambda: None):
    def are_reported():
        traffic()
        time.sleep(1)
        return set(issues(node)) == set(expected)

    eventually(are_reported, f"{node.name} to report exactly {expected}", 90)
    return issues(node)


def expiring_token(node, name, days):
    token = {"name": name, "allow": ["menu:w"], "expires_ms": int(time.time() + days * 86_400) * 1000}
    return {"Authorization": "Bearer " + node.admin("POST", "/v1/tokens", token).json()["secret"]}


def get_from(host, node, headers):
    with closing(http.client.HTTPConnection("127.0.0.1", node.http_port, 30, (host, 0))) as client:
        client.request("GET", "/v1/records/menu/a", headers=headers)
        return client.getresponse().status


def begin_tls_from(host, node):
    with socket.create_connection(("127.0.0.1", node.http_port), 30, (host, 0)) as client:
        client.sendall(b"\x16\x03\x01\x00\x04\x01\x00\x00\x00")
        assert client.recv(64).startswith(b"HTTP/1.1 400")


def test_faults_of_clients_and_settings_are_reported(sandbox, mesh):
    settings = sandbox.path / "mesh.yaml"
    settings.write_text("content.keep: 3\n")
    node = Node(mesh, "centre", f"--config={settings}")
    node.namespace("menu")
    reader = node.token("reader", "menu:r")
    stolen = node.token("stolen", "menu:w")
    expired = expiring_token(node, "old", -1)
    brief = expiring_token(node, "brief", 1)
    node.ctl("token", "revoke", "stolen")
    node.put("menu/a")

    def harmless():
        assert node.get("menu/missing", brief).status == 404
        assert node.put("menu/a", "x", brief | {"If-None-Match": "*"}).status == 412
        assert node.admin("GET", "/v1/records/mneu/a").status == 404
        for headers in (stolen, {"Authorization": "Bearer x"}, {"Host": "other.test"}):
            assert get_from("127.0.0.2", node, headers) in (401, 403)

    def faulty():
        harmless()
        begin_tls_from("127.0.0.3", node)
        assert node.put("menu/a", "x", reader).status == 403
        assert "expired" in node.get("menu/a", expired).json()["detail"]

    settings.write_text("content.keep: hunter2\n")
    forbidden = "requests_refused", "forbidden"
    invalid = "settings_invalid", None
    assert get_from("127.0.0.3", node, reader) in (200, 404)
    refusals = forbidden, ("requests_refused", "token_expired"), ("requests_refused", "tls_not_offered")
    found = wait_for(node, *refusals, invalid, traffic=faulty)
    assert "100 % of the writes with the token reader, such as in menu" in found[forbidden]["message"]
    assert f"content.keep is wrong in {settings}:1" in found[invalid]["message"]
    assert "hunter2" not in json.dumps(found[invalid])
    assert node.get("/readyz").status == 200
    assert b'mesh_trouble{code="requests_refused"} 1' in node.get("/metrics").body
    settings.write_text("content.keep: 4\n")
    eventually(lambda: invalid not in issues(node), "the corrected settings to be noticed")


def test_a_token_in_use_is_reported_before_it_expires(centre):
    till = expiring_token(centre, "till", 365)
    expiring_token(centre, "unused", 360)
    centre.stop()
    start_shifted(centre, 345 * 24, "--backup-max-age=0")
    (issue,) = wait_for(centre, ("token_expiring", None), traffic=lambda: centre.get("menu", till)).values()
    assert issue["message"] == "the token till, which clients of hq/centre use, expires in 20 days"


def test_the_third_crash_is_reported_and_an_orderly_stop_clears_it(centre):
    for _ in range(3):
        assert not issues(centre)
        centre.kill()
        # This makes each run ten minutes longer.
        starts = centre.data / "starts"
        starts.write_text("".join(f"{int(line) - 600}\n" for line in starts.read_text().split()))
        centre.start()
    wait_for(centre, ("restarting", None))
    centre.stop()
    centre.start()
    assert not issues(centre)


def advertising(mesh, name, url, *flags):
    node = mesh.join(name)
    node.start(f"--http-urls={url.format(node.http_port)}", *flags)
    return node


def test_a_tls_certificate_without_the_advertised_name_is_reported(sandbox, mesh):
    def issue(host):
        sandbox.run("meshctl", "site", "certificate", "hq", "--keys=keys", "--host", host, "--out", sandbox.path)

    issue("other.test")
    flags = "--http-tls-certificate=hq.crt", "--http-tls-key=hq.key", "--http-hosts=shop.test"
    node = advertising(mesh, "centre", "https://127.0.0.1:{0},https://shop.test:{0}", *flags)
    wait_for(node, ("url_failing", "certificate"))
    issue("shop.test")
    wait_for(node)
    (sandbox.path / "hq.key").unlink()
    wait_for(node, ("settings_invalid", None))
