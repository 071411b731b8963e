# SPDX-License-Identifier: Apache-2.0
"""A centre on PostgreSQL learns that a shop holds a write."""

from .suite import StoreTest


class Delivery(StoreTest):
    def test_a_write_from_before_a_takeover_is_confirmed(self):
        centre, holder = self.serve(standbys=1)
        path, headers = "/v1/records/orders/1?site=s1&ack=delivered", {"Idempotency-Key": "1"}
        self.assertEqual(holder.http("PUT", path, 1, headers).status, 202)
        holder.stop()
        holder = centre.holder(besides=holder)
        shop = self.shop(centre)
        result = holder.http("PUT", f"{path}&wait=30s", 1, headers).json()
        self.assertEqual((result["reached"], result["durable_on"]), (True, ["hq/hq", "s1/shop"]))
        self.assertEqual(shop.http("GET", "/v1/records/orders/1").body, b"1")
