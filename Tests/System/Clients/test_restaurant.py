# SPDX-License-Identifier: Apache-2.0
"""The commands and the data layer of Restaurant.md, as printed, at a centre and a restaurant with two servers."""

import json
import re
import signal
import subprocess
import unittest
from contextlib import contextmanager
from pathlib import Path

import pytest
from harness import TOP, Mesh, Sandbox, eventually

pytestmark = pytest.mark.root

PAGE = (TOP / "Sources/Documentation/Applications/Restaurant.md").read_text()
CODE = dict(re.findall(r"^```(\w+)\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL))


@contextmanager
def unlinked(*servers):
    """Drop the traffic of the servers' mesh ports. Clients still reach them."""
    ports = ", ".join(server.address.split(":")[1] for server in servers)
    rules = f"th dport {{ {ports} }} drop; th sport {{ {ports} }} drop;"
    subprocess.run(
        ["nft", f"table ip cut {{ chain in {{ type filter hook input priority 0; {rules} }}; }}"], check=True
    )
    try:
        yield
    finally:
        subprocess.run(["nft", "delete table ip cut"], check=True)


def outcome(reply):
    return "paid" if "numbers" in reply else reply.get("outcome", reply)


class Device:
    """The test's end of restaurant.js."""

    def __init__(self, process):
        self.process = process

    def send(self, *call):
        print(json.dumps(call), file=self.process.stdin, flush=True)

    def receive(self):
        """On a slow machine, any queued write can be kept before its outcome is known."""
        reply = json.loads(self.process.stdout.readline())
        return self.late(reply) if isinstance(reply, dict) and "kept" in reply else reply

    def __call__(self, *call):
        self.send(*call)
        return self.receive()

    def keep(self, *call):
        self.send(*call)
        return json.loads(self.process.stdout.readline())

    def late(self, reply):
        return eventually(lambda: self("late", reply["kept"]), "the outcome of a kept write")

    def see(self, prefix, *values):
        """Wait until the screen shows lines with these values, in the order of their dishes, and return them."""

        def lines():
            return sorted(self("screen", prefix), key=lambda line: line["value"]["dish"])

        eventually(lambda: self("screen", prefix) is not None, "the first drawing")
        eventually(lambda: tuple(line["value"] for line in lines()) == values, f"{values} under {prefix}")
        return lines()


class Restaurant(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        mesh = Mesh(cls.sandbox)
        cls.servers = mesh.join("centre"), mesh.join("a", "bistro"), mesh.join("b", "bistro")
        cls.centre, cls.a, cls.b = cls.servers
        cls.centre.start()
        environment = {"PATH": str(cls.sandbox.programs), "MESH_DATA": str(cls.centre.data)}
        cls.sandbox.run("/bin/sh", "-ec", CODE["sh"], env=environment)
        client = (TOP / "Sources/Client/JavaScript/node/index.js").as_uri()
        (cls.sandbox.path / "recipe.mjs").write_text(CODE["js"].replace("holdfast-client", client))
        cls.start(cls.a, cls.b)
        staff, web = ((cls.sandbox.path / f"{name}.token").read_text().strip() for name in ("staff", "web"))
        cls.ann, cls.bob = cls.device(cls.a, staff, "ann"), cls.device(cls.b, staff, "bob")
        cls.kitchen, cls.web = cls.device(cls.b, staff), cls.device(cls.centre, web)

    @classmethod
    def start(cls, *servers):
        for server in servers:
            server.start("--mesh-seeds", ",".join(other.address for other in cls.servers if other is not server))
        for server in servers:
            server.wait_until_caught_up()

    @classmethod
    def device(cls, server, token, *queue):
        script, recipe = Path(__file__).with_name("restaurant.js"), cls.sandbox.path / "recipe.mjs"
        command = ["node", script, recipe, f"http://127.0.0.1:{server.http_port}", token, *queue]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        process = cls.enterClassContext(subprocess.Popen(command, cwd=cls.sandbox.path, text=True, **pipes))
        cls.addClassCleanup(process.kill)
        return Device(process)

    def setUp(self):
        def is_whole(server):
            return [one["state"] for one in server.http("GET", "/v1/servers").json()["servers"]] == ["alive"] * 2

        eventually(lambda: is_whole(self.a) and is_whole(self.b), "both servers")

    def records(self, server, namespace, prefix):
        return server.http("GET", f"/v1/records/{namespace}?site=bistro&prefix={prefix}").json()["records"]

    def seat(self, table, parties=1):
        """Open tabs with a soup each, and return the arguments that pay them."""
        tabs = [f"{table}/{party}" for party in range(parties)]
        for tab in tabs:
            self.ann("open", tab)
            self.ann("add", tab, "soup")
        eventually(lambda: len(self.records(self.b, "tabs", f"{table}/")) == parties, "the tabs at both servers")
        lines = self.bob.see(f"{table}/", *[{"dish": "soup"}] * parties)
        return [(tab, [line], 450) for tab, line in zip(tabs, lines, strict=True)]

    def pay(self, waiter, bill):
        """Press the button until the tab's server is within reach."""
        return eventually(lambda: {outcome(waiter("pay", *bill))} - {"unavailable"}, "a final outcome").pop()

    def race(self, bill):
        self.ann.send("pay", *bill)
        self.bob.send("pay", *bill)
        return outcome(self.ann.receive()), outcome(self.bob.receive())

    def assert_paid_once(self, table, parties=1):
        def state(server):
            receipts, tabs = (self.records(server, namespace, f"{table}/") for namespace in ("receipts", "tabs"))
            return [len(one["numbers"]) for one in receipts], [json.loads(one["text"])["value"] for one in tabs]

        expected = [1] * parties, [0] * parties
        eventually(lambda: all(state(server) == expected for server in self.servers), "one receipt for each tab")

    def test_the_data_layer_is_short(self):
        lines = CODE["js"].splitlines()
        self.assertLessEqual(len(lines), 25)
        self.assertLessEqual(max(map(len, lines)), 100)

    def test_concurrent_changes_to_a_tab_all_apply(self):
        [(tab, [soup], _)] = self.seat("shared")
        with unlinked(*self.servers):
            self.ann("add", tab, "tea")
            self.bob("add", tab, "tea")
            self.ann("edit", soup["key"], {"note": "no salt"})
            self.kitchen("edit", soup["key"], {"ready": True})
        served, tea = {"dish": "soup", "note": "no salt", "ready": True}, {"dish": "tea"}
        for device in self.ann, self.bob, self.kitchen:
            lines = device.see("shared/", served, tea, tea)
        with unlinked(*self.servers):
            self.ann("remove", lines[1]["key"])
            self.kitchen("edit", lines[1]["key"], {"ready": True})
        self.kitchen.see("shared/", served, tea)
        self.assertEqual(self.b.http("GET", f"/v1/records/lines/{lines[1]['key']}").json(), {"ready": True})
        self.assertEqual(self.pay(self.bob, (tab, [lines[0], lines[2]], 750)), "paid")
        self.assert_paid_once("shared")

    @pytest.mark.release
    def test_a_table_takes_more_lines_than_an_object_has_fields(self):
        for _ in range(513):
            self.assertIn("durable_on", self.kitchen("add", "banquet/0", "soup"))
        self.kitchen("open", "banquet/0")
        lines = self.kitchen.see("banquet/", *[{"dish": "soup"}] * 513)
        self.assertEqual(self.pay(self.kitchen, ("banquet/0", lines, 513 * 450)), "paid")
        self.ann.see("banquet/")

    def test_queued_writes_do_not_reopen_a_paid_tab(self):
        [(tab, [soup], _)] = [bill] = self.seat("late")
        self.bob("wifi", "down")
        edit, tea = self.bob.keep("edit", soup["key"], {"note": "hot"}), self.bob.keep("add", tab, "tea")
        self.assertEqual(self.pay(self.ann, bill), "paid")
        self.kitchen.see("late/")
        self.bob("wifi", "up")
        self.assertEqual(self.bob.late(edit)["code"], "precondition_failed")
        self.bob.late(tea)
        self.assertEqual(self.ann("open", tab).get("code"), "precondition_failed")
        self.assertEqual(self.pay(self.ann, (tab, self.ann.see("late/", {"dish": "tea"}), 300)), "refused")
        self.assert_paid_once("late")

    def test_one_of_two_waiters_gets_the_receipt(self):
        for bill in self.seat("race", 6):
            outcomes = zip((self.ann, self.bob), self.race(bill), strict=True)
            final = [self.pay(waiter, bill) if first == "unavailable" else first for waiter, first in outcomes]
            self.assertCountEqual(final, ["paid", "refused"])
        self.assert_paid_once("race", 6)

    def test_a_payment_whose_response_is_lost_counts_once(self):
        [bill] = self.seat("lost")
        self.ann("wifi", "fails after a write")
        kept = self.ann.keep("pay", *bill)
        self.ann("wifi", "up")
        numbers = self.ann.late(kept)["numbers"]
        self.assert_paid_once("lost")
        self.assertEqual(self.records(self.centre, "receipts", "lost/")[0]["numbers"], numbers[:1])

    def test_only_one_side_of_a_split_takes_a_payment(self):
        [bill] = self.seat("split")
        with unlinked(*self.servers):
            self.assertCountEqual(self.race(bill), ["paid", "unavailable"])
        self.assert_paid_once("split")

    def test_tabs_are_paid_after_an_orderly_stop(self):
        bills = self.seat("stop", 3)
        self.a.stop()
        self.assertEqual([self.pay(self.bob, bill) for bill in bills], ["paid"] * 3)
        self.start(self.a)
        self.assert_paid_once("stop", 3)

    @pytest.mark.release
    def test_tabs_are_paid_after_a_crash_once_the_rights_are_released(self):
        bills = self.seat("crash", 6)
        self.a.stop(signal.SIGKILL)
        outcomes = [outcome(self.bob("pay", *bill)) for bill in bills]
        self.assertEqual(set(outcomes), {"paid", "unavailable"})
        release = "rights", "release", "bistro/a", "--confirm=a"
        eventually(lambda: self.b.ctl(*release, check=False).returncode == 0, "the release")
        for bill, first in zip(bills, outcomes, strict=True):
            self.assertEqual(self.pay(self.bob, bill), "refused" if first == "paid" else "paid")
        self.start(self.a)
        self.assert_paid_once("crash", 6)

    def test_a_guest_orders_and_follows_only_their_tab(self):
        [(own, _, _), (other, _, _)] = self.seat("guest", 2)
        with unlinked(self.centre):
            secret = self.ann("invite", own)["secret"]
            self.kitchen.see(f"{own}/", {"dish": "soup"})
            path, bearer = f"/v1/records/lines/{own}/free?ttl=1h", {"Authorization": f"Bearer {secret}"}
            self.assertEqual(self.b.http("PUT", path, {"dish": "cake"}, bearer).status, 201)
            phone = self.device(self.b, secret)
            self.assertEqual([dish["value"]["cents"] for dish in phone("menu")], [450])
            phone("add", own, "tea")
            lines = self.kitchen.see(f"{own}/", {"dish": "soup"}, {"dish": "tea"})
            tea = lines[1]["key"]
            self.kitchen("edit", tea, {"ready": True})
            phone.see(f"{own}/", {"dish": "soup"}, {"dish": "tea", "ready": True})
            for call in (
                ("list", f"{other}/"),
                ("add", other, "tea"),
                ("edit", tea, {"dish": "water"}),
                ("remove", tea),
                ("pay", own, lines, 0),
                ("invite", other),
            ):
                self.assertEqual(phone(*call).get("outcome"), "refused", call)

    def test_an_order_from_the_centre_is_confirmed_once_the_restaurant_has_it(self):
        def is_confirmed(tab):
            return self.web("orderAt", "bistro", tab, ["soup"])["reached"]

        def at_the_restaurant(tab):
            return self.records(self.a, "lines", tab) or self.records(self.b, "lines", tab)

        eventually(lambda: is_confirmed("web/1"), "the first order")
        self.assertTrue(at_the_restaurant("web/1"))
        eventually(lambda: self.records(self.a, "tabs", "web/1"), "its tab")
        first = self.ann.see("web/1/", {"dish": "soup"})
        with unlinked(self.centre):
            self.assertEqual(self.pay(self.ann, ("web/1", first, 450)), "paid")
        # Without NAT in between, the centre may have dialled the restaurant's ports.
        with unlinked(*self.servers):
            self.assertFalse(is_confirmed("web/2"))
            self.assertFalse(at_the_restaurant("web/2"))
        eventually(lambda: is_confirmed("web/2"), "the second order")
        eventually(lambda: self.records(self.b, "tabs", "web/2"), "its tab")
        second = self.kitchen.see("web/", {"dish": "soup"})
        everything = eventually(lambda: self.kitchen("screen", ""), "the kitchen's screen")
        self.assertIn("web/2/0", [line["key"] for line in everything])
        self.assertEqual(self.pay(self.bob, ("web/2", second, 450)), "paid")
        self.assertTrue(is_confirmed("web/2"))
        self.assert_paid_once("web", 2)
