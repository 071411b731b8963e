# SPDX-License-Identifier: Apache-2.0
"""Rights to bounded counters: spread over a site, requested across the mesh, handed over, inherited and released."""

import json
import re
import signal
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus

import pytest
from harness import ExitCode, Sandbox, Server, eventually, old_programs
from partitions.checker import slot
from partitions.fleet import Fleet

SOLD = HTTPStatus.OK
SOLD_OUT = HTTPStatus.CONFLICT
OUT_OF_REACH = HTTPStatus.SERVICE_UNAVAILABLE
SEATS = [f"seat{number}" for number in range(999)]


class ShopServer(Server):
    """It keeps its seeds across restarts."""

    seeds = ()

    @property
    def flags(self):
        return [*super().flags, "--mesh-seeds", ",".join(self.seeds)]


@pytest.fixture(scope="class")
def fleet():
    with Sandbox() as sandbox:
        fleet = Fleet(sandbox)
        fleet.mesh.namespace(fleet.centres["hq"], "stock", "counter", "site", "site")
        fleet.mesh.namespace(fleet.centres["hq"], "cards", "counter")
        yield fleet


@pytest.fixture(scope="class")
def centre(fleet):
    return fleet.centres["hq"]


def open_shop(fleet, names, site="s1", old=""):
    """Start a server for each letter of `names`. Those in `old` run the previous release."""
    centre = fleet.centres["hq"]
    servers = [ShopServer(fleet.sandbox, name) for name in names]
    for server in servers:
        if server.name in old:
            server.programs = old_programs()
        server.ctl("join", fleet.mesh.ticket(server.name, site), f"--data={server.data}")
        server.seeds = [one.address for one in [centre, *servers] if one is not server]
        server.start()
    for server in [*servers, centre]:
        eventually(lambda s=server: alive(s) | {s.name} >= set(names), "the shop to form")
        eventually(lambda s=server: s.http("GET", "/v1/records/cards").status == HTTPStatus.OK, "the namespaces")
    for server in servers:
        # A new server does not report a counter as sold out.
        server.wait_until_caught_up()
    return servers


def stocked_shop(fleet, names):
    """Open a shop in which each server has the rights to five each of pie, rice and tea."""
    servers = open_shop(fleet, names)
    add(fleet.centres["hq"], dict.fromkeys(["pie", "rice", "tea"], 5 * len(names)))
    expect_holders(servers, "tea", dict.fromkeys(names, 5))
    return servers


def change(server, amounts, query="", namespace="stock", name=None):
    writes = [
        {"op": "increment", "namespace": namespace, "key": key, "by": by} | ({"floor": 0} if by < 0 else {})
        for key, by in amounts.items()
    ]
    headers = {"Idempotency-Key": name or uuid.uuid4().hex}
    return server.http("POST", f"/v1/batch?{query}", {"writes": writes}, headers)


def add(server, amounts, query="site=s1", **options):
    response = change(server, amounts, query, **options)
    assert response.status == HTTPStatus.OK, response.body


def sell(server, key, amount=1, namespace="stock", wait="20s"):
    return HTTPStatus(change(server, {key: -amount}, f"wait={wait}", namespace).status)


def release(server, name, check=True):
    return server.ctl("rights", "release", name, f"--confirm={name.split('/')[-1]}", check=check)


def holders(server, key, query=""):
    view = server.http("GET", f"/v1/rights/stock/{key}{query}").json()
    return {one["server"].split("/")[-1]: one["rights"] for one in view.get("holders", [])}


def alive(server):
    return {one["node"] for one in server.admin("GET", "/v1/peers").json()["peers"] if one["state"] == "alive"}


def standing(server):
    return {one["server"].split("/")[1]: one for one in server.admin("GET", "/v1/rights").json()["servers"]}


def reports_stranded_stock(centre):
    return b"stock_stranded" in centre.admin("GET", "/v1/sites").body


def expect_value(servers, path, value):
    for server in servers:
        eventually(lambda s=server: s.http("GET", f"/v1/records/{path}").json() == {"value": value}, path, 30)


def expect_holders(servers, key, expected):
    for server in servers:
        eventually(lambda s=server: holders(s, key, "?site=s1") == expected, f"{expected} at {server.name}", 30)


def kill(victim, survivors):
    victim.stop(signal.SIGKILL)
    for server in survivors:
        eventually(lambda s=server: not standing(s)[victim.name]["reachable"], "the death to be noticed")


class TestAnOfflineShopWithStockFromTheCentre:
    @pytest.fixture(scope="class")
    def shop(self, fleet, centre):
        shop = open_shop(fleet, "ab")
        add(centre, dict.fromkeys(SEATS, 1) | {"soup": 50})
        expect_value(shop, "stock/soup", 50)
        centre.stop()
        return shop

    def test_each_server_sells_its_half_without_waiting(self, shop):
        assert [sell(server, "soup", 25, wait="0s") for server in shop] == [SOLD, SOLD]

    def test_single_seats_are_spread_over_both_servers(self, shop):
        a, _ = shop
        owners = Counter(name for seat in SEATS[:100] for name in holders(a, seat))
        assert min(owners["a"], owners["b"]) > 30

    @pytest.mark.parametrize(
        "rows",
        [
            pytest.param([SEATS[first : first + 1] for first in range(0, 40, 4)], id="one seat"),
            pytest.param([SEATS[first : first + 3] for first in range(1, 40, 4)], id="three seats in opposite orders"),
        ],
    )
    def test_one_of_two_racing_tills_gets_the_seats(self, shop, rows):
        with ThreadPoolExecutor(2) as tills:
            for row in rows:
                orders = [dict.fromkeys(row, -1), dict.fromkeys(reversed(row), -1)]
                responses = tills.map(change, shop, orders, ["wait=20s"] * 2)
                assert sorted(one.status for one in responses) == [SOLD, SOLD_OUT], row

    def test_one_batch_gathers_the_rights_to_300_seats(self, shop):
        _, b = shop
        sale = change(b, dict.fromkeys(SEATS[100:400], -1), "wait=20s")
        assert sale.status == SOLD, sale.body


class TestStockThatArrivesBeforeAServer:
    @pytest.fixture(scope="class")
    def shop(self, fleet, centre):
        add(centre, {"soup": 50})
        return open_shop(fleet, "ab")

    def test_it_is_spread_when_the_shop_opens(self, shop):
        expect_holders(shop, "soup", {"a": 25, "b": 25})

    def test_a_dry_run_gathers_no_rights(self, shop):
        a, b = shop
        expect_holders(shop, "soup", {"a": 25, "b": 25})
        sale = {"namespace": "stock", "writes": [{"op": "increment", "key": "soup", "by": -30, "floor": 0}]}
        dry_run = a.http("POST", "/v1/batch/dry-run?wait=20s", sale, {"Idempotency-Key": "dry"})
        assert dry_run.json()["code"] == "outcome_unknown"
        assert holders(b, "soup") == {"a": 25, "b": 25}

    def test_it_is_spread_when_a_dead_server_returns_and_the_centre_can_take_it_back(self, centre, shop):
        a, b = shop
        kill(b, [a])
        add(a, {"tea": 10})
        assert holders(a, "tea") == {"a": 10}
        b.start()
        expect_holders([a, b, centre], "tea", {"a": 5, "b": 5})
        add(centre, {"tea": -10}, "site=s1&wait=20s")


def test_an_addition_that_two_servers_applied_gives_its_rights_once(fleet, centre):
    a, b = open_shop(fleet, "ab")
    centre.stop()
    add(a, {"soup": 10}, "ack=site:2&wait=20s", name="delivery")
    for server in (a, b):
        server.stop(signal.SIGKILL)
    centre.start()
    add(centre, {"soup": 10, "marker": 1}, name="delivery")
    assert holders(centre, "soup", "?site=s1") == {"a": 5, "b": 5}
    for server in (a, b):
        server.start()
    expect_value([a, b], "stock/marker", 1)
    assert holders(a, "soup").get("a", 0) + holders(b, "soup").get("b", 0) == 10
    assert [sell(a, "soup", 7), sell(b, "soup", 3), sell(b, "soup")] == [SOLD, SOLD, SOLD_OUT]


@pytest.mark.release
class TestAServerOfThePreviousRelease:
    @pytest.fixture(scope="class")
    def shop(self, fleet):
        return open_shop(fleet, "abc", old="b")

    @pytest.fixture(scope="class")
    def first_sale(self, centre, shop):
        a, b, _ = shop
        add(centre, {"soup": 30})
        expect_value([a, b], "stock/soup", 30)
        return sell(b, "soup", 5, wait="0s")

    def test_it_sells_its_share_without_waiting(self, first_sale):
        assert first_sale == SOLD

    @pytest.fixture(scope="class")
    def survivors(self, shop, first_sale):
        a, b, c = shop
        kill(c, [a])
        release(a, "c")
        return a, b

    def test_it_gives_up_the_rest_to_a_new_neighbour(self, survivors):
        new, old = survivors
        assert sell(new, "soup", 25) == SOLD
        expect_value(survivors, "stock/soup", 0)
        assert sell(old, "soup") == SOLD_OUT


class TestRequestsAcrossTheMesh:
    """The shop of a and b and the shop of c and d belong to different partitions once the centre is split."""

    ROUTES = [pytest.param(issuer, till, id=f"from {issuer} to {till}") for issuer, till in "ac ad bc bd da".split()]

    @pytest.fixture(scope="class")
    def servers(self, fleet):
        low, high = (next(f"s{n}" for n in range(50) if slot(f"s{n}") >> 15 == half) for half in (0, 1))
        return {server.name: server for server in open_shop(fleet, "ab", low) + open_shop(fleet, "cd", high)}

    def check_gift_card(self, card, issuer, till):
        add(issuer, {card: 5000}, "", namespace="cards")
        expect_value([till], f"cards/{card}", 5000)
        assert sell(till, card, 1000, "cards") == SOLD
        assert sell(issuer, card, 4000, "cards") == SOLD

    @pytest.mark.parametrize(("issuer", "till"), ROUTES)
    def test_a_gift_card_is_spent_at_the_other_shop(self, servers, issuer, till):
        self.check_gift_card(f"before-{issuer}{till}", servers[issuer], servers[till])

    @pytest.fixture(scope="class")
    def partitions(self, fleet, centre, servers):
        """The centre takes stock of three kinds, and is then split."""
        add(centre, {"central": 100}, "", namespace="cards")
        add(centre, {"own": 2}, "site=hq")
        add(centre, {"soup": 7}, "site=later")
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")
        return list(fleet.centres.values())

    @pytest.mark.parametrize(("issuer", "till"), ROUTES)
    def test_a_gift_card_is_spent_across_partitions(self, servers, partitions, issuer, till):
        self.check_gift_card(f"after-{issuer}{till}", servers[issuer], servers[till])

    def test_a_card_of_the_former_centre_is_spent_at_shops_and_partitions(self, servers, partitions):
        p1, p2 = partitions
        assert [sell(one, "central", 25, "cards") for one in (servers["d"], p2, p1, servers["b"])] == [SOLD] * 4

    def test_each_partition_sells_the_former_centres_own_stock(self, partitions):
        assert [sell(one, "own") for one in partitions] == [SOLD, SOLD]
        expect_value(partitions, "stock/own", 0)

    def test_a_shop_that_opens_after_the_split_gets_its_stock(self, fleet, partitions):
        p1, _ = partitions
        later = fleet.add_shop("later", p1)
        eventually(lambda: holders(p1, "soup", "?site=later") == {later.name: 7}, "the stock")


class TestServersThatStopInTurn:
    @pytest.fixture(scope="class")
    def shop(self, fleet):
        return stocked_shop(fleet, "abc")

    @pytest.fixture(scope="class")
    def last_sales(self, shop):
        """Server b is left alone with 13 pies."""
        a, b, c = shop
        assert sell(c, "pie", 2) == SOLD
        assert [c.stop(), a.stop()] == [ExitCode.SUCCESS] * 2
        return [sell(b, "pie", 13), sell(b, "pie")]

    def test_the_last_server_sells_everything(self, last_sales):
        assert last_sales == [SOLD, SOLD_OUT]

    def test_the_status_names_the_handover(self, shop, last_sales):
        _, b, _ = shop
        assert "s1/c has handed its rights to s1/b" in b.ctl("rights", "status").stderr

    def test_a_share_returns_through_the_centre(self, centre, shop, last_sales):
        _, b, c = shop
        expect_value([centre], "stock/pie?site=s1", 0)
        b.stop()
        c.start()
        assert [sell(c, "tea", 5), sell(c, "tea", wait="1s"), sell(c, "pie")] == [SOLD, OUT_OF_REACH, SOLD_OUT]


def test_a_rolling_restart_and_a_joint_stop_leave_each_server_its_share(fleet, centre):
    a, b = stocked_shop(fleet, "ab")
    centre.stop()
    for leaving, staying, key in [(a, b, "pie"), (b, a, "rice")]:
        leaving.stop()
        assert sell(staying, key, 10) == SOLD
        leaving.start()
        assert [sell(leaving, "tea"), sell(leaving, key)] == [SOLD, SOLD_OUT]
    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(Server.stop, (a, b))) == [ExitCode.SUCCESS] * 2
    b.start()
    assert [sell(b, "tea", 4), sell(b, "tea", wait="1s")] == [SOLD, OUT_OF_REACH]


class TestAShareThatIsWithADeadNeighbour:
    @pytest.fixture(scope="class")
    def shop(self, fleet, centre):
        """Server b hands its share to a, which dies before b returns."""
        a, b = stocked_shop(fleet, "ab")
        b.stop()
        centre.stop()
        a.stop(signal.SIGKILL)
        b.start()
        return a, b

    @pytest.fixture(scope="class")
    def refusal(self, shop):
        """While the sale waits, b stops looking for its neighbour. Until then it refuses a release."""
        _, b = shop
        return change(b, {"pie": -1}, "wait=5s")

    def test_a_sale_is_refused_with_the_remedy(self, refusal):
        assert refusal.status == OUT_OF_REACH
        assert b"meshctl rights release" in refusal.body

    @pytest.fixture(scope="class")
    def sale_after_release(self, shop, refusal):
        _, b = shop
        eventually(lambda: standing(b)["a"]["stranded"] == 3, "stranded rights")
        release(b, "a")
        return sell(b, "pie", 10)

    def test_a_release_frees_both_shares(self, sale_after_release):
        assert sale_after_release == SOLD

    def test_the_neighbour_returns_to_its_share_of_what_is_left(self, shop, sale_after_release):
        a, _ = shop
        a.start()
        assert [sell(a, "tea", 5), sell(a, "pie")] == [SOLD, SOLD_OUT]
        expect_holders(shop, "rice", {"a": 5, "b": 5})


def test_a_successor_that_restarts_waits_for_the_last_sales_or_an_operator(fleet, centre):
    a, b, c = stocked_shop(fleet, "abc")
    for server in (b, c):
        server.stop(signal.SIGKILL)
    centre.ctl("revoke", "s1/b", "--confirm=b", "--erase", f"--keys={fleet.mesh.keys}")
    eventually(lambda: "b" not in standing(a), "the revocation")
    a.stop(signal.SIGKILL)
    a.start()
    assert sell(a, "pie", 5) == SOLD
    assert b"meshctl rights resume" in change(a, {"pie": -1}, "wait=1s").body
    a.ctl("rights", "resume", "--confirm=a")
    a.stop(signal.SIGKILL)
    a.start()
    assert sell(a, "pie", 5) == SOLD


@pytest.mark.soak
def test_a_stop_hands_over_100_000_counters(fleet, centre):
    a, b = open_shop(fleet, "ab")
    centre.stop()
    for first in range(0, 100_000, 1000):
        add(b, {f"seat{number}": 2 for number in range(first, first + 1000)}, "ack=site:2&wait=30s")
    expect_holders([a], "seat99999", {"a": 1, "b": 1})
    assert b.stop() == ExitCode.SUCCESS
    assert standing(a)["b"]["holder"] == "s1/a"
    add(a, {f"seat{number}": -2 for number in range(99, 100_000, 100)}, "wait=20s")
    assert sell(a, "seat99999") == SOLD_OUT


class TestAReleaseFromTheCentre:
    @pytest.fixture(scope="class")
    def shop(self, fleet, centre):
        shop = open_shop(fleet, "ab")
        add(centre, {"soup": 10})
        expect_holders(shop, "soup", {"a": 5, "b": 5})
        return shop

    def test_a_running_server_is_not_released(self, centre, shop):
        assert "is running" in release(centre, "s1/b", check=False).stderr

    def test_an_unknown_site_has_no_status(self, centre, shop):
        assert "no site" in centre.ctl("rights", "status", "--site=nowhere", check=False).stderr

    @pytest.fixture(scope="class")
    def survivor(self, centre, shop):
        a, b = shop
        kill(b, [a])
        eventually(lambda: reports_stranded_stock(centre), "the health issue")
        return a

    def test_why_names_the_stranded_stock(self, centre, survivor):
        assert "stranded" in centre.ctl("why", "stock", check=False).stdout

    def test_it_becomes_the_first_problem_of_the_site(self, centre, survivor):
        eventually(lambda: "stock is stranded" in centre.ctl("sites", check=False).stdout, "the first problem")

    def test_the_status_counts_the_stranded_counters(self, centre, survivor):
        status = centre.ctl("rights", "status", "--site=s1", check=False)
        assert re.search(r"s1/b +no +no +1", status.stdout)

    def test_a_diagnostic_question_cannot_release_rights(self, centre, survivor):
        response = centre.admin("POST", "/v1/ask/s1/a?question=releaseRights&subject=b")
        assert response.status == HTTPStatus.BAD_REQUEST

    def test_the_survivor_inherits_the_stock_and_the_issue_ends(self, centre, survivor):
        assert "to s1/a" in release(centre, "s1/b", check=False).stdout
        assert [sell(survivor, "soup", 10), sell(survivor, "soup")] == [SOLD, SOLD_OUT]
        eventually(lambda: not reports_stranded_stock(centre), "the issue to end")

    def test_nothing_is_released_at_an_offline_shop(self, centre, survivor):
        survivor.stop()
        eventually(lambda: "a" not in alive(centre), "the shop to be offline")
        assert "s1 is offline, so nothing was released" in release(centre, "s1/a", check=False).stderr


class TestAReleaseAtAnOfflineShop:
    """Server a dies, is released to its heir b, and returns."""

    @pytest.fixture(scope="class")
    def shop(self, fleet, centre):
        shop = open_shop(fleet, "abc")
        add(centre, {"soup": 30, "tea": 30, "rice": 30})
        expect_holders(shop, "soup", {"a": 10, "b": 10, "c": 10})
        return shop

    @pytest.mark.parametrize(
        ("name", "reason"),
        [
            pytest.param("a", "is running", id="a running neighbour"),
            pytest.param("b", "is running", id="the server itself"),
            pytest.param("centre", "has no server", id="a server of another site"),
        ],
    )
    def test_only_a_dead_neighbour_is_released(self, shop, name, reason):
        _, b, _ = shop
        assert reason in release(b, name, check=False).stderr

    @pytest.fixture(scope="class")
    def survivors(self, centre, shop):
        a, b, c = shop
        centre.stop()
        kill(a, [b, c])
        return b, c

    def test_the_share_of_the_dead_server_is_out_of_reach(self, survivors):
        _, c = survivors
        assert sell(c, "soup", 30) == OUT_OF_REACH

    def test_the_status_counts_the_stranded_counters(self, survivors):
        b, _ = survivors
        status = b.ctl("rights", "status", "--output=json", check=False)
        assert status.returncode == ExitCode.DEGRADED
        assert json.loads(status.stdout)["servers"][0]["stranded"] == 3

    def test_a_counter_shows_its_unreachable_holder(self, survivors):
        b, _ = survivors
        assert re.search(r"s1/a +10 +no", b.ctl("rights", "show", "stock", "soup").stdout)

    @pytest.fixture(scope="class")
    def releases(self, survivors):
        b, c = survivors
        return [release(server, "s1/a") for server in (c, b)]

    def test_both_survivors_name_the_same_heir(self, releases):
        for result in releases:
            assert "to s1/b" in result.stdout

    @pytest.fixture(scope="class")
    def soup_sales(self, survivors, releases):
        b, c = survivors
        return [sell(c, "soup", 30), sell(b, "soup")]

    def test_the_survivors_sell_everything_once(self, soup_sales):
        assert soup_sales == [SOLD, SOLD_OUT]

    @pytest.fixture(scope="class")
    def late_delivery(self, centre, survivors, soup_sales):
        """The centre has not seen the death, so it gives the dead server a share of a new delivery."""
        for server in survivors:
            server.stop(signal.SIGKILL)
        centre.start()
        add(centre, {"late": 3})
        expect_holders([centre], "late", {"a": 1, "b": 1, "c": 1})
        for server in survivors:
            server.start()
        expect_value(survivors, "stock/late", 3)

    def test_the_heir_inherits_a_share_that_arrives_after_the_release(self, survivors, late_delivery):
        b, _ = survivors
        assert sell(b, "late", 3) == SOLD

    @pytest.fixture(scope="class")
    def returned(self, centre, shop, late_delivery):
        """Only the heir knows of a sale of tea, and it is down when the released server returns."""
        a, b, c = shop
        centre.stop()
        c.stop(signal.SIGKILL)
        assert sell(b, "tea", 15) == SOLD
        b.stop()
        for server in (c, a):
            server.start()
        eventually(lambda: standing(a)["a"]["released"], "the release to arrive")
        return a

    def test_the_released_server_waits_for_its_heir(self, returned):
        assert standing(returned)["b"]["stranded"] > 0
        assert sell(returned, "tea", 10, wait="5s") == OUT_OF_REACH

    @pytest.fixture(scope="class")
    def heir_is_back(self, centre, survivors, returned):
        b, _ = survivors
        b.start()
        centre.start()

    def test_what_the_survivors_sold_stays_sold(self, returned, heir_is_back):
        assert sell(returned, "soup") == SOLD_OUT

    def test_the_release_ends_and_the_server_regains_what_is_left_of_its_share(self, centre, shop, heir_is_back):
        a, _, _ = shop
        eventually(lambda: not any(standing(one)["a"]["released"] for one in shop), "the release to end")
        expect_holders([*shop, centre], "tea", {"b": 5, "c": 10})
        expect_holders(shop, "rice", {"a": 10, "b": 10, "c": 10})
        assert [sell(a, "rice", 10), sell(a, "tea", 15)] == [SOLD, SOLD]
