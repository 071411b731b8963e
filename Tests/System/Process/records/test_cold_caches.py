# SPDX-License-Identifier: Apache-2.0
"""Requests that miss the caches leave the event loop, and keep their order."""

import re
import socket
import unittest

from harness import Mesh, Sandbox, eventually


class ColdCaches(unittest.TestCase):
    def test_pipelined_requests_with_a_token_from_another_server(self):
        sandbox = self.enterContext(Sandbox())
        mesh = Mesh(sandbox)
        centre, second = mesh.join("centre"), mesh.join("second")
        centre.start()
        second.start("--mesh-seeds", centre.address)
        mesh.namespace(centre, "menu", "register")
        secret = centre.admin("POST", "/v1/tokens", {"name": "app", "allow": ["menu:w"]}).json()["secret"]
        token = {"Authorization": f"Bearer {secret}"}
        eventually(lambda: second.http("GET", "/v1/records/menu", headers=token).status == 200, "the token")
        # Until then, a restarted server cannot tell a wrong token from one that it has not received.
        second.wait_until_caught_up()
        second.stop()
        second.start()

        def message(method, body="", credential=secret):
            head = f"{method} /v1/records/menu/soup HTTP/1.1\r\nHost: localhost\r\n"
            return f"{head}Authorization: Bearer {credential}\r\nContent-Length: {len(body)}\r\n\r\n{body}"

        requests = [message("PUT", "leek"), message("PUT", "pea", "wrong"), message("GET"), message("DELETE")]
        with socket.create_connection(("127.0.0.1", second.http_port), timeout=20) as connection:
            connection.sendall("".join([*requests, message("GET")]).encode())
            connection.shutdown(socket.SHUT_WR)
            received = connection.makefile("rb").read().decode()
        self.assertEqual(re.findall(r"HTTP/1.1 (\d+)", received), ["201", "401", "200", "200", "404"])
        self.assertIn("\r\n\r\nleek", received)
