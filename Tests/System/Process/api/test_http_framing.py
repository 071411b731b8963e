# SPDX-License-Identifier: Apache-2.0
"""HTTP/1 as bytes on a socket."""

import re
import socket
import time
from contextlib import suppress

from harness import eventually

MENU = "/v1/records/menu"
CLOSE = "Connection: close"


def head(target, *headers, method="GET", version="1.1"):
    return "\r\n".join([f"{method} {target} HTTP/{version}", "Host: localhost", *headers, "", ""])


def put(key, body):
    return head(f"{MENU}/{key}", "Content-Type: text/plain", f"Content-Length: {len(body)}", method="PUT") + body


def exchange(server, *requests, size=-1, half_close=False):
    """Send requests on one connection, and read `size` bytes or until the server closes it."""
    with socket.create_connection(("127.0.0.1", server.http_port), timeout=60) as client:
        client.sendall("".join(requests).encode())
        if half_close:
            client.shutdown(socket.SHUT_WR)
        with client.makefile("rb") as reader:
            return reader.read(size).decode()


def test_pipelined_responses_keep_their_order(server):
    requests = [put("a", "one"), head(f"{MENU}/a"), head(MENU), put("a", "two"), head("/v1/status")]
    text = exchange(server, *requests, head(f"{MENU}/a", CLOSE))
    assert re.findall(r"HTTP/1.1 (\d+)", text) == ["201"] + ["200"] * 5
    assert text.split("\r\n\r\n")[2].startswith("one")
    assert text.endswith("two")


def test_a_response_to_head_has_no_body(server):
    server.put("menu/b", "four")
    requests = [head(f"{MENU}/{key}", method="HEAD") for key in ("b", "none")]
    found, missing, last, body = exchange(server, *requests, head(f"{MENU}/b", CLOSE)).split("\r\n\r\n")
    assert "Content-Length: 4" in found
    assert (missing[:12], last[:12], body) == ("HTTP/1.1 404", "HTTP/1.1 200", "four")


def test_continue_is_sent_only_for_an_acceptable_record(server):
    for length, expected in [(3, "HTTP/1.1 100 Continue\r\n\r\n"), (9_999_999, "HTTP/1.1 413")]:
        request = head(f"{MENU}/c", "Expect: 100-continue", f"Content-Length: {length}", method="PUT")
        assert exchange(server, request, size=len(expected)) == expected


def test_http_1_0_gets_keep_alive_but_no_chunks(server):
    server.put("menu/d")
    lines = "Accept: application/x-ndjson"
    old = exchange(server, head(MENU, lines, version="1.0"))
    assert old.startswith("HTTP/1.0 200") and '\r\n\r\n{"author"' in old
    assert "transfer-encoding" not in old.lower()
    assert "transfer-encoding: chunked" in exchange(server, head(MENU, lines, CLOSE)).lower()
    kept = head("/healthz", "Connection: keep-alive", version="1.0")
    assert exchange(server, kept, kept, head("/healthz", version="1.0")).count("ok\n") == 3


def test_a_half_closed_connection_gets_its_responses(server):
    text = exchange(server, put("e", "one"), head(f"{MENU}/e"), half_close=True)
    assert "HTTP/1.1 201" in text and text.endswith("one")


def test_an_upgrade_is_declined_by_closing_after_the_response(server):
    text = exchange(server, head("/healthz", "Upgrade: h2c", "Connection: Upgrade, HTTP2-Settings"))
    assert CLOSE in text and text.endswith("ok\n")


def test_conflicting_or_too_many_headers_store_nothing(server):
    for headers, body, status in [
        (["Transfer-Encoding: chunked"], "0\r\n\r\n", 400),
        (["Content-Length: 2"], "ab", 400),
        ([f"X-{n}: y" for n in range(65)], "a", 431),
        (["Host: other"], "a", 400),
    ]:
        request = head(f"{MENU}/f", "Content-Length: 1", *headers, method="PUT")
        assert exchange(server, request, body).startswith(f"HTTP/1.1 {status} "), headers
        assert server.get("menu/f").status == 404


def test_responses_do_not_pile_up_for_a_client_that_never_reads(centre):
    def is_idle():
        before = centre.cpu_seconds()
        time.sleep(1)
        return centre.cpu_seconds() - before <= 0.05

    assert centre.put("menu/a", "x" * 60_000).status == 201
    with socket.create_connection(("127.0.0.1", centre.http_port), timeout=2) as client:
        # The server may stop reading, or drop the client.
        with suppress(TimeoutError, ConnectionError):
            for _ in range(20_000):
                client.sendall(head(f"{MENU}/a").encode())
        eventually(is_idle, "the server to have read all that it will")
        assert centre.peak_kibibytes() < 400_000
