# SPDX-License-Identifier: Apache-2.0
"""A consumer of the paged feed that was away applies erasures with the function that the manual shows."""

import http.client
import json
import re
import unittest
from pathlib import Path

from harness import Mesh, Sandbox, eventually

MANUAL = Path(__file__).resolve().parents[4] / "Sources/Core/MeshReplication/MeshReplication.docc/FeedProgress.md"


class MissedErasures(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.centre.start()
        self.mesh.namespace(self.centre, "orders", "log", "site")
        self.progress = {"scopes": {}}

    def read(self, **options):
        response = self.centre.http("POST", "/v1/changes", {"follow": False, "progress": self.progress, **options})
        self.assertEqual(response.status, 200, response.body)
        pages = [json.loads(line) for line in response.body.splitlines()]
        for page in pages:
            self.progress["cursor"] = page["progress"]["cursor"]
            for scope, update in page["progress"]["scopes"].items():
                entries = self.progress["scopes"].get(scope, {}) | update
                self.progress["scopes"][scope] = {name: value for name, value in entries.items() if value}
        return [event for page in pages for event in page["events"]]

    def put(self, key, value):
        self.assertEqual(self.centre.http("PUT", f"/v1/records/orders/{key}", [value]).status, 201)

    def erase(self, *arguments):
        self.centre.ctl("erase", "orders", *arguments, "--yes", "--wait=60", f"--keys={self.mesh.keys}")

    def test_arrive_once_and_spare_other_keys_and_later_writes(self):
        manual = {}
        exec(re.search(r"```python\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1], manual)
        for number, key in enumerate(["ann", "anna", "zo%C3%AB/1", "zo%C3%AB/2", "zo"]):
            self.put(key, number)
        archive = self.read(erasures=True)
        self.erase("ann")
        self.put("ann", 5)
        archive += self.read()
        self.assertEqual({event["type"] for event in archive}, {"change"})

        (first,) = self.read(erasures=True)
        self.erase("--prefix=zoë/")
        (second,) = self.read(erasures=True)

        for event in (first, second):
            archive = [entry for entry in archive if not manual["is_erased"](entry, event["erased"])]
        self.assertEqual([entry["text"] for entry in archive], ["[1]", "[4]", "[5]"])
        self.assertEqual(self.read(erasures=True), [])

    def test_never_come_as_a_bare_key_which_would_cover_later_entries(self):
        self.put("ann", 1)
        self.read(erasures=True)
        self.centre.ctl("erase", "orders", "ann", "--yes", f"--keys={self.mesh.keys}")
        events = eventually(lambda: [one for one in self.read(erasures=True) if one["type"] == "erasure"], "the event")
        self.assertEqual([("key" in one, "erased" in one) for one in events], [(False, True)])

    def test_are_listed_while_the_server_still_carries_one_out(self):
        self.put("ann", 1)
        self.put("bob", 2)
        self.erase("ann")
        self.centre.ctl("erase", "orders", "bob", "--yes", f"--keys={self.mesh.keys}")
        eventually(lambda: self.centre.http("GET", "/v1/records/orders/bob").status == 404, "the removal")
        self.assertEqual([event["type"] for event in self.read(erasures=True, start="now")], ["erasure"] * 2)

    def test_keyed_events_also_spare_later_entries(self):
        manual = {}
        exec(re.search(r"```python\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1], manual)
        self.put("ann", 1)
        connection = http.client.HTTPConnection("127.0.0.1", self.centre.http_port, timeout=60)
        self.addCleanup(connection.close)
        body = json.dumps({"erasures": True, "keyed": True})
        connection.request("POST", "/v1/changes", body, {"Content-Type": "application/json"})
        events = (event for line in connection.getresponse() for event in json.loads(line)["events"])
        earlier = next(events)
        self.erase("ann")
        keyed = next(events)
        self.assertEqual(keyed.get("key"), "ann")
        self.put("ann", 2)
        later = self.read()[-1]
        self.assertEqual([manual["is_erased"](one, keyed["erased"]) for one in (earlier, later)], [True, False])

    def test_need_a_token_for_the_whole_namespace(self):
        for name, grant, namespaces, status in (
            ("whole", "orders:r", ["orders"], 200),
            ("part", "orders:r:ann", ["orders"], 403),
            ("unnamed", "orders:r:ann", [], 400),
        ):
            path = self.sandbox.path / name
            self.centre.ctl("token", "create", f"--name={name}", f"--allow={grant}", f"--out={path}")
            request = {"follow": False, "erasures": True, "namespaces": namespaces}
            headers = {"Authorization": f"Bearer {path.read_text().strip()}"}
            self.assertEqual(self.centre.http("POST", "/v1/changes", request, headers).status, status, name)
