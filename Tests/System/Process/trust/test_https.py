# SPDX-License-Identifier: Apache-2.0
"""The API and content over TLS."""

import os
import socket
import ssl

import pytest
from harness import ExitCode, eventually

from ..tooling.node import refusal


def issue(sandbox, host):
    sandbox.run("meshctl", "site", "certificate", "hq", "--keys=keys", "--host", host, "--out", sandbox.path)


@pytest.fixture
def port(sandbox, centre):
    issue(sandbox, "127.0.0.1")
    centre.stop()
    centre.start("--http-tls-certificate=hq.crt", "--http-tls-key=hq.key")
    return centre.http_port


def curl(sandbox, *arguments):
    return sandbox.run("/usr/bin/curl", "-sS", "--cacert", "keys/tls.crt", *arguments).stdout


def test_records_and_large_files_are_served_only_over_tls(sandbox, centre, port):
    curl(sandbox, f"https://localhost:{port}/v1/records/menu/soup", "-XPUT", "-d{}")
    assert curl(sandbox, f"https://127.0.0.1:{port}/v1/records/menu/soup") == "{}"
    with pytest.raises(ConnectionError):
        centre.get("/healthz")
    film = os.urandom(3_000_000)
    centre.publish({"film": film})
    url = f"https://127.0.0.1:{port}/content/web/film"
    eventually(lambda: curl(sandbox, url, "-ofilm", "-w%{http_code}") == "200", "the release")
    assert (sandbox.path / "film").read_bytes() == film


def test_meshctl_verifies_the_authority_and_the_host(sandbox, port):
    def digest(host, *flags):
        return sandbox.run("meshctl", "digest", f"--url=https://{host}:{port}", *flags, check=False)

    for host in ("127.0.0.1", "localhost"):
        assert digest(host, "--authority=keys/tls.crt").returncode == ExitCode.SUCCESS
    assert "not signed by a trusted CA" in refusal(digest("127.0.0.1"), os.EX_UNAVAILABLE)
    assert "for a different host" in refusal(
        digest("[::ffff:127.0.0.1]", "--authority=keys/tls.crt"), os.EX_UNAVAILABLE
    )


def test_a_running_server_takes_a_new_certificate_but_not_a_broken_key(sandbox, mesh, port):
    health = f"https://127.0.0.1:{port}/healthz"
    assert curl(sandbox, health) == "ok\n"
    key = sandbox.path / "hq.key"
    intact = key.read_bytes()
    key.write_text("no key")
    assert curl(sandbox, health) == "ok\n"
    key.write_bytes(intact)
    issue(sandbox, "127.0.0.9")
    assert curl(sandbox, health) == "ok\n"
    context = ssl.create_default_context(cafile=mesh.keys / "tls.crt")
    with context.wrap_socket(socket.create_connection(("127.0.0.1", port)), server_hostname="localhost") as client:
        assert ("IP Address", "127.0.0.9") in client.getpeercert()["subjectAltName"]


def test_a_server_does_not_start_without_its_certificate(sandbox, mesh):
    centre = mesh.join("centre")
    for flags, message in [
        ([], "http.tls.certificate and http.tls.key"),
        (["--http-tls-certificate=y"], "cannot read a PEM certificate from y"),
    ]:
        result = sandbox.run("meshd", *centre.flags, "--http-tls-key=x", *flags, check=False)
        assert result.returncode != ExitCode.SUCCESS and message in result.stderr
