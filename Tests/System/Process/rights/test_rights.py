# SPDX-License-Identifier: Apache-2.0
"""Rights to bounded counters: spread over a site, requested across the mesh, handed over, inherited and released."""

import json
import signal
import unittest
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import Sandbox, Server, eventually, old_programs
from partitions.checker import slot
from partitions.fleet import Fleet


def change(server, amounts, query="", namespace="stock", name=None):
    writes = [
        {"op": "increment", "namespace": namespace, "key": key, "by": by} | ({"floor": 0} if by < 0 else {})
        for key, by in amounts.items()
    ]
    headers = {"Idempotency-Key": name or uuid.uuid4().hex}
    return server.http("POST", f"/v1/batch?{query}", {"writes": writes}, headers)


def sell(server, key, amount=1, namespace="stock", wait="20s"):
    return change(server, {key: -amount}, f"wait={wait}", namespace).status


def holders(server, key, query=""):
    view = server.http("GET", f"/v1/rights/stock/{key}{query}").json()
    return {one["server"].split("/")[-1]: one["rights"] for one in view.get("holders", [])}


def alive(server):
    return {one["node"] for one in server.admin("GET", "/v1/peers").json()["peers"] if one["state"] == "alive"}


def standing(server):
    return {one["server"].split("/")[1]: one for one in server.admin("GET", "/v1/rights").json()["servers"]}


class RightsTestCase(unittest.TestCase):
    def setUp(self):
        self.fleet = Fleet(self.enterContext(Sandbox()))
        self.centre = self.fleet.centres["hq"]
        self.fleet.mesh.namespace(self.centre, "stock", "counter", "site", "site")
        self.fleet.mesh.namespace(self.centre, "cards", "counter")
        self.seeds = {}

    def open_shop(self, names, site="s1", old="", release="2662e05"):
        servers = [Server(self.fleet.sandbox, name) for name in names]
        for server in servers:
            if server.name in old:
                server.programs = old_programs(release)
            server.ctl("join", self.fleet.mesh.ticket(server.name, site), f"--data={server.data}")
            self.seeds[server.name] = [one.address for one in [self.centre, *servers] if one is not server]
            self.start(server)
        for server in [*servers, self.centre]:
            eventually(lambda s=server: alive(s) | {s.name} >= set(names), "the shop to form")
            eventually(lambda s=server: s.http("GET", "/v1/records/cards").status == 200, "the namespaces")
        for server in servers:
            # A new server does not report a counter as sold out.
            if server.name not in old:
                server.wait_until_caught_up()
        return servers

    def start(self, server):
        server.start("--mesh-seeds", ",".join(self.seeds[server.name]))

    def add(self, server, amounts, query="site=s1", **options):
        response = change(server, amounts, query, **options)
        self.assertEqual(response.status, 200, response.body)

    def expect_value(self, servers, path, value):
        for server in servers:
            eventually(lambda s=server: s.http("GET", f"/v1/records/{path}").json() == {"value": value}, path, 30)

    def expect_holders(self, servers, key, expected):
        for server in servers:
            eventually(lambda s=server: holders(s, key, "?site=s1") == expected, f"{expected} at {server.name}", 30)

    def kill(self, victim, survivors):
        victim.stop(signal.SIGKILL)
        for server in survivors:
            eventually(lambda s=server: not standing(s)[victim.name]["reachable"], "the death to be noticed")


class Spreading(RightsTestCase):
    def test_stock_from_the_centre_sells_offline_and_each_seat_once(self):
        a, b = self.open_shop("ab")
        seats = [f"seat{number}" for number in range(999)]
        self.add(self.centre, dict.fromkeys(seats, 1) | {"soup": 50})
        self.expect_value([a, b], "stock/soup", 50)
        self.centre.stop()
        self.assertEqual([sell(a, "soup", 25, wait="0s"), sell(b, "soup", 25, wait="0s")], [200, 200])
        owners = Counter(name for seat in seats[:100] for name in holders(a, seat))
        self.assertGreater(min(owners["a"], owners["b"]), 30)

        with ThreadPoolExecutor(2) as tills:
            for first in range(0, 40, 4):
                for row in (seats[first : first + 1], seats[first + 1 : first + 4]):
                    orders = [dict.fromkeys(row, -1), dict.fromkeys(reversed(row), -1)]
                    responses = tills.map(change, (a, b), orders, ["wait=20s"] * 2)
                    self.assertEqual(sorted(one.status for one in responses), [200, 409], row)
        self.add(b, dict.fromkeys(seats[100:400], -1), "wait=20s")

    def test_earlier_stock_is_spread_when_its_servers_appear(self):
        self.add(self.centre, {"soup": 50})
        a, b = self.open_shop("ab")
        self.expect_holders([a, b], "soup", {"a": 25, "b": 25})
        sale = {"namespace": "stock", "writes": [{"op": "increment", "key": "soup", "by": -30, "floor": 0}]}
        dry = a.http("POST", "/v1/batch/dry-run?wait=20s", sale, {"Idempotency-Key": "dry"})
        self.assertEqual((dry.json()["code"], holders(b, "soup")), ("outcome_unknown", {"a": 25, "b": 25}))
        self.kill(b, [a])
        self.add(a, {"tea": 10})
        self.assertEqual(holders(a, "tea"), {"a": 10})
        self.start(b)
        self.expect_holders([a, b, self.centre], "tea", {"a": 5, "b": 5})
        self.add(self.centre, {"tea": -10}, "site=s1&wait=20s")

    def test_an_addition_that_two_servers_applied_gives_its_rights_once(self):
        a, b = self.open_shop("ab")
        self.centre.stop()
        self.add(a, {"soup": 10}, "ack=site:2&wait=20s", name="delivery")
        for server in (a, b):
            server.stop(signal.SIGKILL)
        self.centre.start()
        self.add(self.centre, {"soup": 10, "marker": 1}, name="delivery")
        self.assertEqual(holders(self.centre, "soup", "?site=s1"), {"a": 5, "b": 5})
        for server in (a, b):
            self.start(server)
        self.expect_value([a, b], "stock/marker", 1)
        self.assertEqual(holders(a, "soup").get("a", 0) + holders(b, "soup").get("b", 0), 10)
        self.assertEqual([sell(a, "soup", 7), sell(b, "soup", 3), sell(b, "soup")], [200, 200, 409])

    @pytest.mark.release
    def test_an_old_server_sells_its_share_and_spreads_its_own_stock_once_upgraded(self):
        a, b, c = self.open_shop("abc", old="b")
        self.add(self.centre, {"soup": 30})
        self.expect_value([a, b], "stock/soup", 30)
        self.assertEqual(sell(b, "soup", 5, wait="0s"), 200)
        self.kill(c, [a])
        a.ctl("rights", "release", "c", "--confirm=c")
        self.assertEqual(sell(a, "soup", 25), 200)
        self.expect_value([a, b], "stock/soup", 0)
        self.assertEqual(sell(b, "soup"), 409)

        self.add(b, {"tea": 12}, "")
        self.assertEqual(sell(b, "tea", 2), 200)
        self.expect_holders([a], "tea", {"b": 10})
        b.stop()
        b.programs = a.programs
        self.start(b)
        self.expect_holders([a, b], "tea", {"a": 5, "b": 5})
        self.assertEqual([sell(a, "tea", 10), sell(b, "tea")], [200, 409])


class Routing(RightsTestCase):
    def test_a_gift_card_is_spent_at_every_server_before_and_after_a_split(self):
        sites = [next(f"s{n}" for n in range(50) if slot(f"s{n}") >> 15 == half) for half in (0, 1)]
        a, b = self.open_shop("ab", sites[0])
        c, d = self.open_shop("cd", sites[1])

        def spend_at_the_other_shop(prefix):
            for issuer, shop in [(a, c), (a, d), (b, c), (b, d), (d, a)]:
                card = prefix + issuer.name + shop.name
                self.add(issuer, {card: 5000}, "", namespace="cards")
                self.expect_value([shop], f"cards/{card}", 5000)
                self.assertEqual(sell(shop, card, 1000, "cards"), 200, card)
                self.assertEqual(sell(issuer, card, 4000, "cards"), 200, card)

        spend_at_the_other_shop("before-")
        self.add(self.centre, {"central": 100}, "", namespace="cards")
        self.add(self.centre, {"own": 2}, "")
        self.add(self.centre, {"soup": 7}, "site=later")
        self.fleet.begin_split("hq", ["p1", "p2"])
        self.fleet.finish_split("hq")
        p1, p2 = self.fleet.centres.values()
        spend_at_the_other_shop("after-")
        self.assertEqual([sell(one, "central", 25, "cards") for one in (d, p2, p1, b)], [200] * 4)
        self.assertEqual([sell(one, "own") for one in (p1, p2)], [200, 200])
        self.expect_value([p1, p2], "stock/own", 0)
        later = self.fleet.add_shop("later", p1)
        eventually(lambda: holders(p1, "soup", "?site=later") == {later.name: 7}, "the stock")


class Stopping(RightsTestCase):
    def stocked_shop(self, names, **options):
        servers = self.open_shop(names, **options)
        self.add(self.centre, dict.fromkeys(["pie", "rice", "tea"], 5 * len(names)))
        self.expect_holders(servers, "tea", dict.fromkeys(names, 5))
        return servers

    def test_the_last_server_sells_everything_and_returns_the_shares_through_the_centre(self):
        a, b, c = self.stocked_shop("abc")
        self.assertEqual(sell(c, "pie", 2), 200)
        self.assertEqual([c.stop(), a.stop()], [0, 0])
        self.assertEqual([sell(b, "pie", 13), sell(b, "pie")], [200, 409])
        self.assertIn("s1/c has handed its rights to s1/b", b.ctl("rights", "status").stderr)
        self.expect_value([self.centre], "stock/pie?site=s1", 0)
        b.stop()
        self.start(c)
        self.assertEqual([sell(c, "tea", 5), sell(c, "tea", wait="1s"), sell(c, "pie")], [200, 503, 409])

    def test_a_rolling_restart_and_a_joint_stop_leave_each_server_its_share(self):
        a, b = self.stocked_shop("ab")
        self.centre.stop()
        for leaving, staying, key in [(a, b, "pie"), (b, a, "rice")]:
            leaving.stop()
            self.assertEqual(sell(staying, key, 10), 200)
            self.start(leaving)
            self.assertEqual([sell(leaving, "tea"), sell(leaving, key)], [200, 409])
        with ThreadPoolExecutor(2) as pool:
            self.assertEqual(list(pool.map(Server.stop, (a, b))), [0, 0])
        self.start(b)
        self.assertEqual([sell(b, "tea", 4), sell(b, "tea", wait="1s")], [200, 503])

    def test_a_server_whose_share_is_with_a_dead_neighbour_waits_for_a_release(self):
        a, b = self.stocked_shop("ab")
        b.stop()
        self.centre.stop()
        a.stop(signal.SIGKILL)
        self.start(b)
        refusal = change(b, {"pie": -1}, "wait=5s")
        self.assertEqual((refusal.status, b"meshctl rights release" in refusal.body), (503, True))
        eventually(lambda: standing(b)["a"]["stranded"] == 3, "stranded rights")
        b.ctl("rights", "release", "a", "--confirm=a")
        self.assertEqual(sell(b, "pie", 10), 200)
        self.start(a)
        self.assertEqual([sell(a, "tea", 5), sell(a, "pie")], [200, 409])
        self.expect_holders([a, b], "rice", {"a": 5, "b": 5})

    def test_a_successor_that_restarts_waits_for_the_last_sales_or_an_operator(self):
        a, b, c = self.stocked_shop("abc")
        for server in (b, c):
            server.stop(signal.SIGKILL)
        self.centre.ctl("revoke", "s1/b", "--confirm=b", "--erase", f"--keys={self.fleet.mesh.keys}")
        eventually(lambda: "b" not in standing(a), "the revocation")
        a.stop(signal.SIGKILL)
        self.start(a)
        self.assertEqual(sell(a, "pie", 5), 200)
        self.assertIn(b"meshctl rights resume", change(a, {"pie": -1}, "wait=1s").body)
        a.ctl("rights", "resume", "--confirm=a")
        a.stop(signal.SIGKILL)
        self.start(a)
        self.assertEqual(sell(a, "pie", 5), 200)

    @pytest.mark.release
    def test_a_stop_hands_over_100_000_counters(self):
        a, b = self.open_shop("ab")
        self.centre.stop()
        for first in range(0, 100_000, 1000):
            self.add(b, {f"seat{number}": 2 for number in range(first, first + 1000)}, "ack=site:2&wait=30s")
        self.expect_holders([a], "seat99999", {"a": 1, "b": 1})
        self.assertEqual(b.stop(), 0)
        self.assertEqual(standing(a)["b"]["holder"], "s1/a")
        self.add(a, {f"seat{number}": -2 for number in range(99, 100_000, 100)}, "wait=20s")
        self.assertEqual(sell(a, "seat99999"), 409)

    @pytest.mark.release
    def test_a_server_keeps_its_share_beside_an_old_neighbour(self):
        a, b = self.stocked_shop("ab", old="a", release="b789e0fb")
        self.assertEqual(b.stop(), 0)
        self.assertEqual([sell(a, "pie", 5), sell(a, "pie", wait="1s")], [200, 503])
        a.stop()
        self.start(b)
        self.assertEqual(sell(b, "pie", 5), 200)


class Releasing(RightsTestCase):
    def test_the_centre_sees_stranded_stock_and_releases_it_while_the_shop_is_online(self):
        a, b = self.open_shop("ab")
        self.add(self.centre, {"soup": 10})
        self.expect_holders([a, b], "soup", {"a": 5, "b": 5})

        def rights(command):
            return self.centre.ctl("rights", *command.split(), check=False)

        def is_reported():
            return b"stock_stranded" in self.centre.admin("GET", "/v1/sites").body

        self.assertIn("is running", rights("release s1/b --confirm=b").stderr)
        self.assertIn("no site", rights("status --site=nowhere").stderr)
        self.kill(b, [a])
        eventually(is_reported, "the health issue")
        self.assertIn("stranded", self.centre.ctl("why", "stock", check=False).stdout)
        eventually(lambda: "stock is stranded" in self.centre.ctl("sites", check=False).stdout, "the first problem")
        self.assertRegex(rights("status --site=s1").stdout, r"s1/b +no +no +1")
        self.assertEqual(self.centre.admin("POST", "/v1/ask/s1/a?question=releaseRights&subject=b").status, 400)
        self.assertIn("to s1/a", rights("release s1/b --confirm=b").stdout)
        self.assertEqual([sell(a, "soup", 10), sell(a, "soup")], [200, 409])
        eventually(lambda: not is_reported(), "the issue to end")
        a.stop()
        eventually(lambda: "a" not in alive(self.centre), "the shop to be offline")
        self.assertIn("s1 is offline, so nothing was released", rights("release s1/a --confirm=a").stderr)

    def test_the_survivors_sell_everything_once_and_the_server_returns(self):
        a, b, c = self.open_shop("abc")
        self.add(self.centre, {"soup": 30, "tea": 30, "rice": 30})
        self.expect_holders([a, b, c], "soup", {"a": 10, "b": 10, "c": 10})
        for name, reason in [("a", "is running"), ("b", "is running"), ("centre", "has no server")]:
            self.assertIn(reason, b.ctl("rights", "release", name, f"--confirm={name}", check=False).stderr)
        self.centre.stop()
        self.kill(a, [b, c])
        self.assertEqual(sell(c, "soup", 30), 503)
        status = b.ctl("rights", "status", "--output=json", check=False)
        self.assertEqual((status.returncode, json.loads(status.stdout)["servers"][0]["stranded"]), (2, 3))
        self.assertRegex(b.ctl("rights", "show", "stock", "soup").stdout, r"s1/a +10 +no")

        for server in (c, b):
            self.assertIn("to s1/b", server.ctl("rights", "release", "s1/a", "--confirm=a").stdout)
        self.assertEqual([sell(c, "soup", 30), sell(b, "soup")], [200, 409])

        # The centre has not seen the death, so it gives the dead server a share of a new delivery.
        for server in (b, c):
            server.stop(signal.SIGKILL)
        self.centre.start()
        self.add(self.centre, {"late": 3})
        self.expect_holders([self.centre], "late", {"a": 1, "b": 1, "c": 1})
        for server in (b, c):
            self.start(server)
        self.expect_value([b, c], "stock/late", 3)
        self.assertEqual(sell(b, "late", 3), 200)

        # Only the heir knows of this sale, and it is down when the released server returns.
        self.centre.stop()
        c.stop(signal.SIGKILL)
        self.assertEqual(sell(b, "tea", 15), 200)
        b.stop()
        for server in (c, a):
            self.start(server)
        eventually(lambda: standing(a)["a"]["released"], "the release to arrive")
        self.assertGreater(standing(a)["b"]["stranded"], 0)
        self.assertEqual(sell(a, "tea", 10, wait="5s"), 503)
        self.start(b)
        self.centre.start()
        self.assertEqual(sell(a, "soup"), 409)
        eventually(lambda: not any(standing(one)["a"]["released"] for one in (a, b, c)), "the release to end")
        self.expect_holders([a, b, c, self.centre], "tea", {"b": 5, "c": 10})
        self.expect_holders([a, b, c], "rice", {"a": 10, "b": 10, "c": 10})
        self.assertEqual([sell(a, "rice", 10), sell(a, "tea", 15)], [200, 200])
