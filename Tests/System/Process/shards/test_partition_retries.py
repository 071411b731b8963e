# SPDX-License-Identifier: Apache-2.0
"""A request counts once, whichever partitions of the centre receive its attempts."""

import unittest
from http import HTTPStatus

from harness import Sandbox, eventually
from partitions.fleet import Fleet

# A cell lists its last 64 increments, and these push an earlier one out.
LATER = 70


def send(server, method, path, body, key, is_retry=False):
    headers = {"Idempotency-Key": f"{path}/{key}"} | ({"Mesh-Retry": "true"} if is_retry else {})

    def attempt():
        response = server.http(method, f"/v1/records/{path}", body, headers)
        return response.status != 503 and response

    return eventually(attempt, f"{server.name} to accept writes").status


def first_requests(server, key):
    return {
        "stock": send(server, "POST", f"stock/{key}/increment", {"by": 1000}, "first"),
        "prices": send(server, "PUT", f"prices/{key}", 5, "first"),
        "events": send(server, "PUT", f"events/{key}", "once", "first"),
    }


def later_requests(server, key):
    assert send(server, "PUT", f"prices/{key}", 7, "later") == 200
    for number in range(LATER):
        assert send(server, "POST", f"stock/{key}/increment", {"by": 1}, number) == 200


class PartitionRetries(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        fleet = Fleet(cls.enterClassContext(Sandbox()))
        hq = fleet.centres["hq"]
        for name, merge in [("stock", "counter"), ("prices", "register"), ("events", "log")]:
            fleet.mesh.namespace(hq, name, merge)
        fleet.mesh.namespace(hq, "deliveries", "register", "site")
        cls.shop = fleet.add_shop("shop", hq)
        cls.shop.wait_for_log("meshd: ready")
        cls.shop.wait_until_caught_up()
        first_requests(hq, "split")
        later_requests(hq, "split")
        for value in (5, 7):
            assert send(hq, "PUT", "deliveries/d?site=shop", value, value) < 300
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.centres["p1"].wait_until_caught_up()
        for name in ("hq", "p1"):
            first_requests(fleet.centres[name], "filling")
        fleet.finish_split("hq")
        cls.p1, cls.p2 = fleet.centres["p1"], fleet.centres["p2"]

    def expect_once(self, key):
        for namespace, value in [("stock", {"value": 1000 + LATER}), ("prices", 7), ("events", "once")]:

            def agree(path=f"/v1/records/{namespace}/{key}", value=value):
                responses = [server.http("GET", path) for server in (self.p1, self.p2, self.shop)]
                return len({one.headers["ETag"] for one in responses}) == 1 and all(
                    one.json() == value and one.headers.get("Mesh-Siblings", "0") == "0" for one in responses
                )

            eventually(agree, f"{namespace}/{key} to be {value} everywhere")

    def test_another_partition_repeats_the_response(self):
        statuses = first_requests(self.p1, "linked")
        later_requests(self.p1, "linked")
        self.expect_once("linked")
        self.assertEqual(first_requests(self.p2, "linked"), statuses)
        self.expect_once("linked")

    def test_a_request_from_before_the_split_is_remembered(self):
        statuses = {"stock": HTTPStatus.OK, "prices": HTTPStatus.CREATED, "events": HTTPStatus.CREATED}
        for partition in (self.p1, self.p2):
            self.assertEqual(first_requests(partition, "split"), statuses)
            self.assertEqual(send(partition, "PUT", "deliveries/d?site=shop", 5, 5), 201)
            self.assertEqual(partition.http("GET", "/v1/records/deliveries/d?site=shop").json(), 7)
        self.expect_once("split")

    def test_a_refusal_binds_the_other_partition(self):
        path, sale = "stock/refused/increment", {"by": -1, "floor": 0}
        self.assertEqual(send(self.p1, "POST", path, sale, "sale", is_retry=True), 409)
        self.assertEqual(send(self.p2, "POST", path, {"by": 100}, "delivery"), 200)
        self.assertEqual(send(self.p2, "POST", path, sale, "sale"), 409)
        self.assertEqual(send(self.p2, "POST", path, sale, "next"), 200)

    def test_a_retry_during_the_split_counts_once(self):
        later_requests(self.p1, "filling")
        self.expect_once("filling")

    def test_attempts_at_partitions_that_were_cut_off_are_reconciled(self):
        # The node IDs decide which server cancels an increment, so each plays both parts.
        self.p2.stop()
        for key in ("one", "two"):
            first_requests(self.p1, key)
        later_requests(self.p1, "one")
        self.p1.stop()
        self.p2.start()
        for key in ("one", "two"):
            first_requests(self.p2, key)
        later_requests(self.p2, "two")
        self.p1.start()
        for key in ("one", "two"):
            self.expect_once(key)

    def test_a_shop_cannot_claim_a_key_of_the_centre(self):
        for value in (5, 7):
            send(self.shop, "PUT", "prices/claimed", value, value)
        eventually(lambda: self.p1.http("GET", "/v1/records/prices/claimed").json() == 7, "the shop's writes")
        self.assertEqual(send(self.p1, "PUT", "prices/claimed", 9, 7), 200)
        self.assertEqual(self.p1.http("GET", "/v1/records/prices/claimed").json(), 9)
