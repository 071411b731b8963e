# SPDX-License-Identifier: Apache-2.0
"""The fleet file and the programs of Cinema.md, as printed, at a centre and a cinema with two servers."""

import re
import sys
import unittest
from datetime import UTC, datetime, timedelta

import pytest
from harness import TOP, Mesh, Sandbox, Server, eventually

from .test_restaurant import unlinked

sys.path.append(str(TOP / "Sources/Client/Python"))
from holdfast import HoldfastError, Refused, Site, SoldOut

pytestmark = pytest.mark.root

PAGE = (TOP / "Sources/Documentation/Applications/Cinema.md").read_text()
FILES = dict(re.findall(r"^<!-- file: (\S+) -->\n```\w+\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL))
RECIPE = {}
exec(FILES["cinema.py"], RECIPE)
TICKET, POPCORN = 900, 450


def url(server):
    return f"https://127.0.0.1:{server.http_port}"


def succeeds(call, *arguments):
    def attempt():
        try:
            return call(*arguments)
        except HoldfastError as error:
            print(error)
            return None

    return eventually(attempt, f"a result for {arguments}")


class Cinema(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        mesh = Mesh(cls.sandbox)
        cls.centre, cls.a, cls.b = servers = [Server(cls.sandbox, name) for name in ("centre", "a", "b")]
        for name, text in FILES.items():
            (cls.sandbox.path / name).write_text(text.replace("centre.example:7374", cls.centre.address))
        cls.sandbox.run("meshctl", "fleet", "apply", f"--keys={mesh.keys}")
        for server, site in zip(servers, ("hq", "rex", "rex"), strict=True):
            server.ctl("join", f"tickets/{site}/{server.name}.ticket", f"--data={server.data}")
            seeds = ",".join(other.address for other in servers if other is not server)
            server.start(f"--mesh-seeds={seeds}", f"--http-urls={url(server)}", "--http-loopback=token")
        cls.centre.ctl("fleet", "apply", f"--keys={mesh.keys}")
        cls.office, cls.till = cls.client(cls.centre, cls.token("hq/office")), cls.client(cls.a, cls.token("rex/till"))
        cls.office.put("menu", "popcorn", {"cents": POPCORN})
        for server in (cls.a, cls.b):
            eventually(lambda one=server: one.admin("GET", "/v1/records/menu/popcorn").status == 200, "the menu")

    @classmethod
    def token(cls, name):
        return (cls.sandbox.path / f"tokens/{name}.token").read_text().strip()

    @classmethod
    def client(cls, server, token):
        return cls.enterClassContext(Site(url(server), token, ca=cls.sandbox.path / "keys/tls.crt"))

    def guest(self):
        token = succeeds(self.client(self.a, self.token("rex/foyer")).delegate)
        return self.client(self.a, token.secret), token.name

    def daily(self, kind):
        return [row for row in self.office.statement("daily").rows if row[2] == kind]

    def expect_in_report(self, kind, cents):
        eventually(lambda: sum(row[3] for row in succeeds(self.daily, kind)) == cents, f"{cents} for {kind}")
        day, site, *_ = self.daily(kind)[-1]
        self.assertEqual(site, "rex")
        self.assertLess(datetime.now(UTC) - datetime.fromisoformat(f"{day}T00:00Z"), timedelta(days=1, minutes=5))

    def test_the_service_has_at_most_20_lines(self):
        self.assertLessEqual(len(FILES["pricing.py"].splitlines()), 20)

    def test_a_hold_is_visible_to_all_and_only_its_owner_releases_it(self):
        (ann, name), (bob, _) = self.guest(), self.guest()
        RECIPE["hold"](ann, "monday", "A1")
        hold = bob.get("holds", "monday/A1")
        self.assertEqual(hold.writer, f"foyer/{name}")
        self.assertAlmostEqual((hold.expires - datetime.now(UTC)).total_seconds(), 600, delta=60)
        for theft in ("hold", "release"):
            with self.assertRaisesRegex(Refused, "precondition_failed"):
                RECIPE[theft](bob, "monday", "A1")
        RECIPE["release"](ann, "monday", "A1")
        RECIPE["hold"](bob, "monday", "A1")

    def test_two_services_price_each_order_once(self):
        (ann, name), (bob, _) = self.guest(), self.guest()
        logs = [self.sandbox.path / f"pricing-{server.name}.log" for server in (self.a, self.b)]
        for server, log in zip((self.a, self.b), logs, strict=True):
            settings = [f"SERVERS={url(server)}", f"TOKEN={self.token('rex/pricing')}", "CA=keys/tls.crt"]
            command = [f"PYTHONPATH={TOP}/Sources/Client/Python", sys.executable, "pricing.py"]
            self.addCleanup(self.sandbox.spawn("/usr/bin/env", *settings, *command, log=log).kill)
        for item in ("popcorn", "caviar", "popcorn"):
            RECIPE["order"](ann, name, item)
        bill = [["declined", 0], ["food", POPCORN], ["food", POPCORN]]
        eventually(lambda: sorted(succeeds(ann.statement, "bill").rows) == bill, "the bill")
        self.assertEqual(bob.statement("bill").rows, [])
        self.expect_in_report("food", 2 * POPCORN)
        prints = re.findall(r"^(NEW|COPY) (\S+) popcorn$", "".join(log.read_text() for log in logs), re.MULTILINE)
        new = [key for mark, key in prints if mark == "NEW"]
        self.assertEqual((len({key for _, key in prints}), len(set(new))), (2, len(new)))

    def test_the_web_sells_for_an_offline_cinema_and_returns_the_rest(self):
        sell = RECIPE["sell"]
        RECIPE["open_show"](self.office, "rex", "friday", "Metropolis", TICKET, ["A1"], ["W1", "W2"])
        succeeds(self.till.get, "seats", "friday/W2")
        sell(self.till, "friday", "A1")
        with unlinked(self.centre):
            sell(self.office, "friday", "W1", site="rex")
            self.assertRaises(SoldOut, sell, self.till, "friday", "W2")
        eventually(lambda: RECIPE["end_web_sales"](self.office, "rex", "friday", ["W1", "W2"]), "the return")
        eventually(lambda: self.till.get("seats", "friday/W1").value == {"value": 0}, "the web's sale")
        sell(self.till, "friday", "W2")
        for seat in ("A1", "W1", "W2"):
            self.assertRaises(SoldOut, sell, self.till, "friday", seat)
        self.expect_in_report("ticket", 3 * TICKET)
