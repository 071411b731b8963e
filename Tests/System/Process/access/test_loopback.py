# SPDX-License-Identifier: Apache-2.0
"""By default, other users of a server's host have no access. Lab/test_installer.py has the upgrade's real trial."""

import json
import signal
from http import HTTPStatus

import pytest
from harness import eventually, request

from ..tooling.node import Node

SOUP = "/v1/records/menu/soup"
NOBODY = ["/usr/bin/setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]


def lockouts(server):
    issues = json.loads(server.ctl("status", "-o", "json", check=False).stdout).get("issues", [])
    return [issue for issue in issues if issue["parameters"].get("cause") == "local_token_missing"]


def check_in(server, phase):
    return server.admin("POST", "/v1/upgrade", {"release": "1.2", "phase": phase})


def assert_no_lockout(server):
    assert server.http("GET", SOUP).status == HTTPStatus.UNAUTHORIZED
    assert (lockouts(server), check_in(server, "installing").status) == ([], HTTPStatus.OK)


class TestANewServer:
    @pytest.fixture(scope="class")
    def server(self, shared_mesh):
        shared_mesh.sandbox.use_default_loopback()
        server = Node(shared_mesh, "centre")
        server.namespace("menu")
        server.ctl("put", "menu", "soup", "450")
        server.publish({"index.html": b"Soup"})
        return server

    @pytest.mark.parametrize("path", [SOUP, "/v1/namespaces", "/v1/status", "/metrics", "/content/web/"])
    def test_both_ports_ask_for_a_token_and_say_how_to_get_one(self, server, path):
        for port in server.http_port, server.page_port:
            refused = request(port, "GET", path)
            assert refused.status == HTTPStatus.UNAUTHORIZED
            assert "meshctl token create" in refused.json()["detail"]

    def test_a_revoked_client_gains_nothing_by_dropping_its_header(self, server):
        till = server.token("till", "menu:w")
        assert server.http("GET", SOUP, headers=till).body == b"450"
        server.admin("DELETE", "/v1/tokens/till")
        for headers in till, None:
            assert server.http("DELETE", SOUP, headers=headers).status == HTTPStatus.UNAUTHORIZED
        assert server.ctl("get", "menu", "soup").stdout.strip() == "450"

    @pytest.mark.root
    def test_another_user_reads_neither_the_api_nor_a_file(self, server):
        # These are the modes of a packaged server's directory and its parents.
        server.sandbox.path.chmod(0o755)
        server.data.chmod(0o711)
        curl = [*NOBODY, "curl", "-qs", "--noproxy", "*", "-o/dev/null", "-w%{http_code}"]
        assert server.sandbox.run(*curl, server.url + SOUP).stdout == "401"
        socket = ["--unix-socket", server.data / "admin.sock", f"http://localhost{SOUP}"]
        assert server.sandbox.run(*curl, *socket, check=False).stdout == "000"
        files = [path for path in server.data.iterdir() if path.name != "content"]
        readable = server.sandbox.run(*NOBODY, "find", *files, "-readable", check=False).stdout
        assert (server.data / "node.key" in files, readable) == (True, "")

    def test_no_refusal_harms_its_health_or_an_upgrade_even_after_a_restart(self, server):
        for _ in range(2):
            assert_no_lockout(server)
            server.stop()
            server.start()


def test_a_new_server_whose_first_start_failed_was_never_open(mesh):
    mesh.sandbox.use_default_loopback()
    server = mesh.join("centre")
    server.start("--http-tls-certificate=missing.crt", "--http-tls-key=missing.key", wait=False)
    assert server.process.wait(60) != 0
    server.start()
    assert_no_lockout(server)


def test_a_server_that_had_chosen_tokens_was_never_open(centre):
    centre.stop()
    centre.sandbox.use_default_loopback()
    for flags in ["--http-loopback=token"], []:
        centre.start(*flags)
        assert_no_lockout(centre)
        centre.stop()


class TestAServerThatWasOpen:
    @pytest.fixture
    def server(self, centre):
        centre.stop()
        centre.sandbox.use_default_loopback()
        centre.start()
        return centre

    def test_one_refusal_fails_the_trial_and_names_the_remedy(self, server):
        server.stop(signal.SIGKILL)
        server.start()
        server.http("GET", "/v1/whoami", headers={"Sec-Fetch-Site": "same-origin"})
        server.http("GET", SOUP, headers={"Via": "1.1 proxy"})
        server.http("GET", "/wp-login.php")
        assert check_in(server, "installing").status == HTTPStatus.OK
        server.http("GET", SOUP)
        assert "'http.loopback: open' in the fleet file" in check_in(server, "installing").json()["detail"]
        assert [issue["code"] for issue in eventually(lambda: lockouts(server), "the issue")] == ["requests_refused"]
        assert check_in(server, "restoring").status == HTTPStatus.OK

    def test_an_operator_can_confirm_the_refusal(self, server):
        server.stop()
        server.start("--http-loopback=token")
        assert_no_lockout(server)

    def test_it_starts_with_a_corrupt_record_of_the_upgrade(self, server):
        server.stop()
        (server.data / "loopback-watch").write_bytes(b"{\0")
        server.start()
        assert_no_lockout(server)
