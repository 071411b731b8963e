# SPDX-License-Identifier: Apache-2.0
"""The exceptions in Guarantees.md that follow from writing on both sides of a partition."""

import unittest

from harness import Mesh, Sandbox, eventually

PATCH = {"Content-Type": "application/merge-patch+json"}


class BothSides(unittest.TestCase):
    """Each server writes while the other is stopped. The tests look at the result after they have met."""

    @classmethod
    def setUpClass(cls):
        mesh = Mesh(cls.enterClassContext(Sandbox()))
        centre, shop = cls.servers = mesh.join("centre"), mesh.join("shop", "s1")
        centre.start()
        for name, merge in [("events", "log"), ("notes", "register"), ("people", "fields")]:
            mesh.namespace(centre, name, merge)
        cls.write(centre, "PUT", "notes/deleted", b"first")
        cls.write(centre, "PUT", "people/existing", {"a": 1, "b": 2, "c": 3})
        cls.write(centre, "PUT", "people/patched", {"name": "A"})
        shop.start("--mesh-seeds", centre.address)
        cls.wait_until_equal()
        shop.stop()
        assert centre.admin("PUT", "/v1/schemas/people", {"maxProperties": 2}).status == 204
        cls.write_alone(centre)
        cls.write(centre, "DELETE", "notes/deleted")
        centre.stop()
        shop.start("--mesh-seeds", centre.address)
        cls.unreplicated = shop.http("GET", "/v1/records/notes/lock").status
        cls.write_alone(shop)
        cls.write(shop, "PUT", "notes/deleted", b"second")
        cls.write(shop, "PUT", "people/replicated", {"a": 1, "b": 2, "c": 3})
        centre.start("--mesh-seeds", shop.address)
        cls.wait_until_equal()

    @staticmethod
    def write(server, method, path, body=None, headers=None):
        response = server.http(method, f"/v1/records/{path}", body, headers)
        assert response.status < 300, response.body

    @classmethod
    def write_alone(cls, server):
        cls.write(server, "PUT", "events/1", server.name.encode())
        cls.write(server, "PUT", "notes/lock", server.name.encode(), {"If-None-Match": "*"})
        cls.write(server, "PATCH", "people/patched", {server.name: 1}, PATCH)

    @classmethod
    def wait_until_equal(cls):
        def roots(server):
            scopes = server.admin("GET", "/v1/digest").json()["digests"]
            return {one["scope"]: one["root"] for one in scopes if not one["scope"].startswith("_")}

        cls.servers[1].wait_until_caught_up()
        eventually(lambda: roots(cls.servers[0]) == roots(cls.servers[1]) != {}, "equal digests")

    def read(self, path):
        return [server.http("GET", f"/v1/records/{path}") for server in self.servers]

    def test_each_server_shows_its_own_log_entry_first(self):
        self.assertEqual([response.body for response in self.read("events/1")], [b"centre", b"shop"])

    def test_another_server_can_lack_an_acknowledged_write(self):
        self.assertEqual(self.unreplicated, 404)

    def test_two_servers_accept_the_same_condition(self):
        self.assertIn("lock", self.servers[0].ctl("conflicts", check=False).stdout)

    def test_a_concurrent_write_survives_a_delete(self):
        self.assertEqual([response.body for response in self.read("notes/deleted")], [b"second"] * 2)

    def test_existing_replicated_and_merged_records_escape_the_schema(self):
        for key in ("existing", "replicated", "patched"):
            value = self.read(f"people/{key}")[0].json()
            refused = self.servers[0].http("PUT", "/v1/records/people/new", value)
            self.assertEqual((len(value), refused.json()["code"]), (3, "schema_violated"))

    def test_only_the_centre_takes_a_definition(self):
        self.assertEqual(self.servers[1].admin("PUT", "/v1/schemas/people", {}).status, 403)
