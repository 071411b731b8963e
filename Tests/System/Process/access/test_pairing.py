# SPDX-License-Identifier: Apache-2.0
"""Pairing links and the sessions that they start, through the API and meshctl."""

import contextlib
import os
import pty
import re
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus

from harness import BIN, Mesh, Sandbox, eventually, free_port

ADDRESS = "http://shop.test:7373"


def bearer(secret):
    return {"Authorization": f"Bearer {secret}"}


def code_of(pairing):
    return pairing["links"][0]["url"].split("#pair=")[1]


class Pairing(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.mesh = Mesh(cls.sandbox)
        cls.server = cls.mesh.join("centre")
        cls.flags = ["--http-hosts=shop.test", f"--http-urls={ADDRESS}", f"--content-listen=127.0.0.1:{free_port()}"]
        cls.server.start(*cls.flags)
        for name in ("menu", "wages"):
            cls.mesh.namespace(cls.server, name, "register")
            cls.server.ctl("put", name, "a/1", "one")
        # It advertises no address, and its published pages share the console's origin.
        cls.neighbour = cls.mesh.join("second")
        cls.neighbour_flags = [
            "--content-listen=shared",
            "--http-hosts=shop.test",
            f"--mesh-seeds={cls.server.address}",
        ]
        cls.neighbour.start(*cls.neighbour_flags)
        cls.neighbour.wait_until_caught_up()

    def token(self, name, *allow, **more):
        return bearer(self.server.admin("POST", "/v1/tokens", {"name": name, "allow": allow, **more}).json()["secret"])

    def offer(self, by, server=None, **body):
        response = (server or self.server).http("POST", "/v1/pairings", body, by)
        self.assertEqual(response.status, 201, response.body)
        return response.json()

    def redeem(self, code, server=None):
        return (server or self.server).http("POST", "/v1/pair", {"code": code})

    def pair(self, by, server=None, **body):
        token = self.redeem(code_of(self.offer(by, server, **body)), server).json()
        return token["name"], bearer(token["secret"])

    def status(self, headers, route="GET /v1/whoami", body=None, server=None):
        return (server or self.server).http(*route.split(), body, headers).status

    def listed(self, by):
        return [one["name"] for one in self.server.http("GET", "/v1/pairings", headers=by).json()["sessions"]]

    def test_a_session_ends_for_good_when_its_parent_is_suspended(self):
        parent = self.token("paused", "_operator:w")
        _, phone = self.pair(parent)
        self.assertEqual(self.server.admin("PATCH", "/v1/tokens/paused", {"suspend": True}).status, 204)
        self.assertEqual((self.status(parent), self.status(phone)), (401, 401))
        self.server.admin("PATCH", "/v1/tokens/paused", {"expires_ms": 0})
        self.assertEqual((self.status(parent), self.status(phone)), (200, 401))

    def test_a_link_works_once_and_no_secret_is_written_down(self):
        code = code_of(self.offer(self.token("once", "_operator:r")))
        self.assertEqual(self.redeem(code, self.neighbour).status, 401)
        self.assertEqual(self.status(bearer(code)), 401)
        with ThreadPoolExecutor(8) as pool:
            responses = sorted(pool.map(self.redeem, [code] * 8), key=lambda response: response.status)
        self.assertEqual([response.status for response in responses], [201] + [401] * 7)
        token = responses[0].json()
        self.server.wait_for_log(f"POST /v1/pair by=token/{token['name']}")
        for path in filter(os.path.isfile, self.sandbox.path.rglob("*")):
            with contextlib.suppress(FileNotFoundError):
                self.assertIsNone(re.search(f"{code}|{token['secret']}".encode(), path.read_bytes()), path)

    def test_a_link_ends_by_expiry_cancellation_and_revocation(self):
        parent = self.token("ending", "_operator:r")
        brief, cancelled, orphan = self.offer(parent, link_seconds=1), self.offer(parent), self.offer(parent)
        self.assertEqual(self.status(parent, f"DELETE /v1/pairings/{cancelled['session']['name']}"), 204)
        time.sleep(1.1)
        self.assertEqual([self.redeem(code_of(one)).status for one in (brief, cancelled)], [401, 401])
        self.server.ctl("token", "revoke", "ending")
        self.assertEqual(self.redeem(code_of(orphan)).status, 401)

    def test_a_session_only_reads_what_its_parent_may_and_no_longer(self):
        end = int(time.time() * 1000) + 3_600_000
        _, phone = self.pair(self.token("narrow", "_operator:w", "menu:w:a/", expires_ms=end), days=365)
        self.assertEqual(self.server.http("GET", "/v1/whoami", headers=phone).json()["token"]["expires_ms"], end)
        self.assertEqual(self.status(phone, "GET /v1/records/menu/a/1"), 200)
        for route in ("GET /v1/records/menu/b/1", "GET /v1/records/wages/a/1"):
            self.assertEqual(self.status(phone, route), 403, route)
        for route in ("PUT /v1/records/menu/a/2", "POST /v1/sync", "POST /v1/pairings", "POST /v1/session"):
            self.assertEqual(self.status(phone, route, {}), 403, route)

    def test_pairing_needs_an_operator_token_in_the_header(self):
        cookie = {"Cookie": self.token("kiosk", "_operator:w")["Authorization"].replace("Bearer ", "mesh_token=")}
        for caller in ({}, self.token("app", "*:w"), cookie):
            self.assertEqual(self.status(caller, "POST /v1/pairings", {}), 403)

    def test_bad_requests_name_their_cause(self):
        parent = self.token("careless", "_operator:r", "menu:w:a/")
        for body, words in [
            ({"allow": ["menu:w:a/"]}, "not a read grant"),
            *(({"allow": [grant]}, "does not allow") for grant in ("menu", "*", "_sql", "_session:r:persistent")),
            ({"allow": []}, "1 to 63 grants"),
            *(({"days": days}, "1 to 365") for days in (0, -1, 2**63 - 1)),
            ({"link_seconds": 901}, "1 to 900"),
            *(({"name": name}, "ASCII letters") for name in ("", "é", "a" * 49)),
            *(({"url": url}, "HOST:PORT") for url in ("shop.test", "http://", f"{ADDRESS}/ui", "ftp://shop.test")),
            *(({"url": f"http://{host}:1"}, "own host") for host in ("localhost", "127.0.0.1", "[::1]", "0.0.0.0")),
            ({"url": "http://other.test"}, "http.hosts"),
            ({"day": 1}, "unknown member"),
        ]:
            with self.subTest(body):
                self.assertIn(words, self.server.http("POST", "/v1/pairings", body, parent).json()["detail"])
        self.assertEqual(self.redeem("x" * 2000).status, 413)

    def test_a_viewer_manages_only_its_own_sessions(self):
        first, second = self.token("first", "_operator:r"), self.token("second", "_operator:r")
        (name, phone), (other, other_phone) = self.pair(first), self.pair(second)
        self.assertEqual([self.listed(first), self.listed(phone)], [[name], [name]])
        actor = self.token("actor", "_operator:w")
        for caller, target in ((first, other), (phone, other), (actor, "first")):
            self.assertEqual(self.status(caller, f"DELETE /v1/pairings/{target}"), 404)
        for caller, target in ((phone, name), (actor, other)):
            self.assertEqual(self.status(caller, f"DELETE /v1/pairings/{target}"), 204)
        callers = {"phone": phone, "other phone": other_phone, "parent": first}
        self.assertEqual(
            {case: self.status(caller) for case, caller in callers.items()},
            {"phone": HTTPStatus.UNAUTHORIZED, "other phone": HTTPStatus.UNAUTHORIZED, "parent": HTTPStatus.OK},
        )

    def test_links_and_sessions_share_a_limit(self):
        parent = self.token("eager", "_operator:r")
        name, _ = self.pair(parent)
        for _ in range(31):
            self.offer(parent)
        self.assertIn("has 32 sessions", self.server.http("POST", "/v1/pairings", {}, parent).json()["detail"])
        self.server.ctl("session", "revoke", name)
        self.offer(parent)

    def test_a_stored_session_is_refused_where_pages_share_the_origin(self):
        name, phone = self.pair(self.token("roaming", "_operator:r"))
        eventually(lambda: name in self.neighbour.ctl("session", "list").stdout, "the session to replicate")
        self.assertIn("content.listen", self.neighbour.http("GET", "/v1/whoami", headers=phone).json()["detail"])

    def test_revoking_a_token_ends_a_session_that_the_revoking_server_never_saw(self):
        parent = self.token("leaver", "_operator:r")
        eventually(lambda: self.status(parent, server=self.neighbour) == 200, "the token to replicate")
        self.server.stop()
        _, phone = self.pair(parent, self.neighbour, url=ADDRESS)
        self.assertEqual(self.status(phone, server=self.neighbour), 200)
        self.neighbour.stop()
        self.server.start(*self.flags)
        self.server.ctl("token", "revoke", "leaver")
        self.token("leaver", "_operator:r")
        self.neighbour.start(*self.neighbour_flags)
        eventually(lambda: self.status(phone, server=self.neighbour) == 401, "the session to end")

    def test_meshctl_names_the_missing_settings(self):
        self.assertIn("set http.listen", self.neighbour.ctl("session", "pair", check=False).stderr)
        result = self.neighbour.ctl("session", "pair", "--address", ADDRESS)
        self.assertRegex(result.stdout, rf"\A{ADDRESS}/ui/#pair=\w+\n\Z")
        self.assertIn("set content.listen", result.stderr)

    def test_meshctl_draws_a_code_that_a_scanner_reads(self):
        master, terminal = pty.openpty()
        self.addCleanup(os.close, master)
        command = [BIN / "meshctl", "session", "pair", "--name=drawn", "--allow=menu", "--data", self.server.data]
        screen = b""
        with subprocess.Popen(command, stdout=terminal, stderr=terminal), contextlib.suppress(OSError):
            os.close(terminal)
            while chunk := os.read(master, 4096):
                screen += chunk
        lines = re.findall(r"m([ ▀▄█]+)\x1b", screen.decode())
        rows = ["".join("1111" if cell in dark else "0000" for cell in line) for line in lines for dark in ("▀█", "▄█")]
        image = self.sandbox.path / "terminal.pbm"
        image.write_text(f"P1 {len(rows[0])} {len(rows) * 4}\n" + "".join(f"{' '.join(row)}\n" * 4 for row in rows))
        link = subprocess.check_output(["zbarimg", "--raw", "--quiet", "--nodbus", image], text=True).strip()
        token = self.redeem(link.removeprefix(f"{ADDRESS}/ui/#pair=")).json()
        self.assertRegex(self.server.ctl("session", "list").stdout, rf"{token['name']} .* menu:r\n")
        self.server.ctl("session", "revoke", token["name"])
        self.assertEqual(self.status(bearer(token["secret"])), 401)
