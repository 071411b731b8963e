# SPDX-License-Identifier: Apache-2.0
"""The centre can wait until a shop holds a write, and says when its copy of a shop's records is stale."""

import time
import unittest

import pytest
from harness import ExitCode, Mesh, Sandbox, eventually, old_programs
from partitions.checker import slot
from partitions.fleet import Fleet

pytestmark = pytest.mark.early

DELIVERED = "site=bistro&ack=delivered&wait=30s"
NDJSON = {"Accept": "application/x-ndjson"}
OMITTED = "no site was given"

# The last item tells whether the body has room for `stale`.
READS = [
    ("GET", "/v1/records/orders/sale?site=bistro", None, None, False),
    ("GET", "/v1/records/orders/sale?site=bistro", None, {"If-None-Match": "*"}, False),
    ("GET", "/v1/records/orders/sale?site=bistro&siblings=all", None, None, True),
    ("GET", "/v1/records/orders/absent?site=bistro", None, None, True),
    ("GET", "/v1/records/orders?site=bistro", None, None, True),
    ("GET", "/v1/records/orders?site=bistro", None, NDJSON, False),
    ("GET", "/v1/records/orders?site=bistro&cents=gt.0&total=true", None, None, True),
    ("POST", "/v1/query/orders", {"site": "bistro"}, None, True),
    ("GET", "/v1/files/orders/scan?site=bistro", None, None, False),
    ("GET", "/v1/files/orders/absent?site=bistro", None, None, True),
    ("GET", "/v1/conflicts?site=bistro", None, None, True),
    ("GET", "/v1/changes?site=bistro&follow=false", None, None, False),
    ("POST", "/v1/changes", {"sites": ["bistro"], "follow": False}, None, False),
    ("POST", "/v1/changes", {"namespaces": ["orders"], "follow": False}, None, False),
]


def warning(response):
    return response.headers.get("Mesh-Warning", "")


class Case(unittest.TestCase):
    def define(self, mesh, centre):
        mesh.namespace(centre, "orders", "register", "site")
        centre.ctl("index", "create", "orders", "cents:number")

    def start_mesh(self, shop_programs=None, second_site="hq"):
        """Start two central servers, and a shop that is linked with only one of each site."""
        self.mesh = Mesh(self.enterContext(Sandbox()))
        self.centres = [self.mesh.join("first"), self.mesh.join("second", second_site, central=True)]
        self.shop = self.mesh.join("till", "bistro")
        self.shop.programs = shop_programs or self.shop.programs
        self.centres[0].start()
        self.define(self.mesh, self.centres[0])
        for server in (self.centres[1], self.shop):
            server.start("--mesh-seeds", self.centres[0].address)
            self.await_namespace(server, "orders")

        def links():
            return sum(
                one["path"][:4] in ("lan ", "wan ") for one in self.shop.http("GET", "/v1/peers").json()["peers"]
            )

        eventually(lambda: links() == len({"hq", second_site}), "one link for each central site")

    def await_namespace(self, server, name):
        eventually(lambda: server.http("GET", f"/v1/records/{name}").status == 200, name)

    def assert_delivered(self, response):
        result = response.json()
        self.assertEqual((result.get("ack"), result.get("reached")), ("delivered", True), result)
        self.assertIn(f"bistro/{self.shop.name}", result["durable_on"])

    def deliver_from(self, centres):
        for centre in centres:
            path = f"/v1/records/orders/{centre.name}"
            self.assert_delivered(centre.http("PUT", f"{path}?{DELIVERED}", 1))
            self.assertEqual(self.shop.http("GET", path).body, b"1")

    def check_reads_around_an_outage(self, centre):
        """This stops the shop."""
        for path in ("records/orders/sale", "files/orders/scan"):
            self.assertEqual(self.shop.http("PUT", f"/v1/{path}?ack=central&wait=30s", {"cents": 5}).status, 201)
        for *request, _ in READS:
            eventually(lambda r=request: (one := centre.http(*r)).status < 500 and not warning(one), request[1])
        self.shop.stop()
        # Polling would keep a response in the replay cache.
        eventually(lambda: "bistro (offline)" in warning(centre.http(*READS[0][:4])), "the warning")
        for *request, has_member in READS:
            with self.subTest(request):
                # A feed waits only briefly for another shard's list of stale sites.
                response = eventually(lambda r=request: warning(one := centre.http(*r)) and one, "the warning")
                self.assertEqual(warning(response).count("bistro (offline)"), 1)
                self.assertEqual(response.headers["Cache-Control"], "no-store")
                self.assertEqual(b'"stale"' in response.body, has_member)
                if has_member:
                    self.assertEqual([one["site"] for one in response.json()["stale"]["sites"]], ["bistro"])


class Delivery(Case):
    def test_every_write_is_confirmed_at_either_central_server(self):
        self.start_mesh()
        for name, merge in (("stock", "counter"), ("tabs", "fields")):
            self.mesh.namespace(self.centres[0], name, merge, "site")
            self.await_namespace(self.centres[1], name)
        self.deliver_from(self.centres)
        for centre in self.centres:
            key, scan = centre.name, bytes(200_000)
            writes = [{"op": "put", "namespace": name, "key": key, "value": {"a": 2}} for name in ("orders", "tabs")]
            for method, path, body, headers in (
                ("DELETE", f"records/orders/{key}", None, None),
                ("PATCH", f"records/tabs/{key}", {"a": 1}, {"Content-Type": "application/merge-patch+json"}),
                ("POST", f"records/stock/{key}/increment", {"by": 1}, {"Idempotency-Key": key}),
                ("POST", "batch", {"writes": writes}, None),
                ("PUT", f"files/orders/{key}", scan, None),
            ):
                self.assert_delivered(centre.http(method, f"/v1/{path}?{DELIVERED}", body, headers))
            self.assertEqual(self.shop.http("GET", f"/v1/files/orders/{key}").body, scan)
        self.assert_delivered(self.shop.http("PUT", "/v1/records/orders/own?ack=delivered&wait=0s", 1))

    def test_a_write_for_an_offline_shop_is_confirmed_only_after_its_return(self):
        self.start_mesh()
        self.shop.stop()
        absent = self.centres[0].http("DELETE", "/v1/records/orders/absent?site=bistro&ack=delivered&wait=100ms")
        self.assertEqual(absent.status, 202)

        def order(centre, key, wait):
            path = f"/v1/records/orders/{key}?site=bistro&ack=delivered&wait={wait}"
            return centre.http("PUT", path, 1, {"Idempotency-Key": key})

        pairs, polls = [self.centres, self.centres[::-1]], [(self.centres[0], absent.json()["ask"])]
        for author, other in pairs:
            first, path = order(author, author.name, "100ms"), f"/v1/records/orders/{author.name}?site=bistro"
            eventually(lambda o=other, p=path: o.http("GET", p).status == 200, "the order")
            retry = order(other, author.name, "100ms")
            self.assertEqual((first.status, retry.status, retry.json()["etags"]), (202, 202, first.json()["etags"]))
            polls += [(author, first.json()["ask"]), (other, retry.json()["ask"])]
            # The shop catches up without the overwritten order, so its successor has to count for it.
            overwrite = author.ctl("put", "orders", author.name, "2", "--site=bistro", "--ack=delivered", check=False)
            self.assertEqual(overwrite.returncode, ExitCode.DEGRADED, overwrite.stderr)

        # A repeated deletion waits for the first server's, and so does its poll at the second.
        path = "/v1/records/orders/old?site=bistro"
        for method, body, status in (("PUT", 1, 200), ("DELETE", None, 404)):
            self.centres[0].http(method, path, body)
            eventually(lambda s=status: self.centres[1].http("GET", path).status == s, method)
        batch = {
            "namespace": "orders",
            "writes": [{"op": "delete", "key": "old"}, {"op": "put", "key": "a", "value": 1}],
        }
        mixed = self.centres[1].http("POST", "/v1/batch?site=bistro&ack=delivered&wait=0s", batch)
        self.assertEqual((mixed.status, mixed.json()["sequences"][0]), (202, 0))
        polls.append((self.centres[1], mixed.json()["ask"]))
        for server, poll in polls:
            self.assertEqual(server.http("GET", f"{poll}&wait=0s").status, 202)

        self.shop.start("--mesh-seeds", self.centres[0].address)
        for server, poll in reversed(polls):
            self.assert_delivered(server.http("GET", f"{poll}&wait=30s"))
            self.assertEqual(self.shop.http("GET", "/v1/records/orders/a").body, b"1")
            deleted = self.shop.http("GET", "/v1/records/orders/old")
            self.assertEqual((deleted.status, "ETag" in deleted.headers), (404, True))
        for author, other in pairs:
            self.assertEqual(self.shop.http("GET", f"/v1/records/orders/{author.name}").body, b"2")
            self.assert_delivered(order(other, author.name, "30s"))

    @pytest.mark.release
    def test_a_shop_of_the_previous_release_confirms(self):
        self.start_mesh(old_programs())
        self.deliver_from(self.centres)
        eventually(lambda: not warning(self.centres[0].http("GET", "/v1/records/orders?site=bistro")), "its report")

    @pytest.mark.release
    def test_a_second_central_site_gets_confirmations(self):
        self.start_mesh(second_site="dc")
        self.deliver_from(self.centres)


class Warnings(Case):
    def test_an_omitted_or_offline_site_is_reported_once_there_is_a_shop(self):
        mesh = Mesh(self.enterContext(Sandbox()))
        centre, self.shop = mesh.join("centre"), mesh.join("till", "bistro")
        centre.start()
        self.define(mesh, centre)
        mesh.namespace(centre, "menu", "register")
        mesh.namespace(centre, "prices", "register", "site", "central")
        requests = [
            ("PUT", "/v1/records/orders/a?", 1),
            ("PUT", "/v1/files/orders/b?", b"1"),
            ("POST", "/v1/batch?", {"namespace": "orders", "writes": [{"op": "delete", "key": "c"}]}),
            *(("GET", f"/v1/records/orders{rest}", None) for rest in ("/a?", "/absent?", "?", "?cents=gt.0&")),
        ]
        for request in requests:
            self.assertEqual(warning(centre.http(*request)), "", request)

        self.shop.start("--mesh-seeds", centre.address)
        self.await_namespace(self.shop, "orders")
        eventually(lambda: OMITTED in warning(centre.http("POST", "/v1/query/orders", {})), "the warning")
        for method, path, body in requests:
            self.assertIn(OMITTED, warning(centre.http(method, path, body)), path)
            self.assertEqual(warning(centre.http(method, f"{path}site=hq", body)), "", path)
            self.assertEqual(warning(self.shop.http(method, path, body)), "", path)
        read = centre.ctl("get", "orders", "a")
        self.assertEqual((read.stdout.strip(), read.stderr.count(OMITTED)), ("1", 1))
        self.assertEqual(centre.ctl("export", "prices", "--site=*").stderr, "")
        self.assertNotIn(OMITTED, centre.ctl("bridge", "status", "--namespace=orders", check=False).stderr)

        for server, name in ((centre, "orders"), (centre, "menu"), (self.shop, "menu")):
            self.assertEqual(server.http("PUT", f"/v1/records/{name}/d?ack=delivered", 1).json()["code"], "bad_ack")
        policy = centre.ctl("namespace", "set", "orders", "--ack=delivered", f"--keys={mesh.keys}", check=False)
        self.assertIn("--ack must be", policy.stderr)

        self.check_reads_around_an_outage(centre)
        for path in ("menu", "menu?site=bistro", "prices?site=bistro", "orders?site=hq"):
            self.assertEqual(warning(centre.http("GET", f"/v1/records/{path}")), "", path)
        written = centre.http("PUT", "/v1/records/orders/e?site=bistro&ack=site:1", 1).json()
        self.assertTrue(written["reached"])
        self.assertIn("use ack=delivered", written["warning"])

    @pytest.mark.release
    def test_an_idle_shop_is_never_stale(self):
        self.start_mesh()

        def warnings():
            return "".join(warning(one.http("GET", "/v1/records/orders?site=bistro")) for one in self.centres)

        eventually(lambda: not warnings(), "the shop's first report")
        for _ in range(100):
            time.sleep(2)
            self.assertEqual(warnings(), "")


class Shards(Case):
    def test_another_shard_answers_like_the_shops_own(self):
        fleet = Fleet(self.enterContext(Sandbox()))
        self.define(fleet.mesh, fleet.centres["hq"])
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")
        self.shop = fleet.add_shop("bistro", fleet.centres["p1"])
        self.shop.wait_for_log("meshd: ready")
        self.await_namespace(self.shop, "orders")
        self.deliver_from(fleet.centres.values())
        other = fleet.centres["p1" if slot("bistro") >> 15 else "p2"]
        self.assertIn(OMITTED, warning(other.http("GET", "/v1/records/orders")))
        self.assertEqual(warning(other.http("GET", "/v1/records/orders?site=hq")), "")
        self.check_reads_around_an_outage(other)
        self.assertEqual(other.http("PUT", "/v1/records/orders/late?site=bistro&ack=delivered", 1).status, 202)
