# SPDX-License-Identifier: Apache-2.0
"""The site, fleet and content views, on a centre, a shop with three servers and a pilot site."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from contextlib import contextmanager

import pytest
from harness import eventually
from selenium.webdriver.common.keys import Keys

from .console import OPERATOR, ConsoleTest, origin, publish, token


@contextmanager
def frozen(server):
    """Its peers see what they see when a link is cut: silence, and no closed connection."""
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


class Health(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.sandbox.env["MESH_STORE_VOLATILE"] = "true"
        cls.centre = cls.mesh.join("centre")
        cls.centre.start()
        cls.mesh.namespace(cls.centre, "orders", "log", "site", "site")
        cls.mesh.namespace(cls.centre, "meshbridge", "register", "site", "site")
        cls.shop = [cls.mesh.join(name, "soho") for name in ("office", "counter", "kitchen")]
        cls.pilot = cls.mesh.join("backroom", "pilot")
        cls.disk = cls.sandbox.path / "disk"
        if os.geteuid() == 0:
            cls.disk.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "none", cls.disk], check=True)
            cls.addClassCleanup(subprocess.run, ["umount", "--lazy", cls.disk], check=True)
            cls.pilot.data = shutil.copytree(cls.pilot.data, cls.disk / "data")
        for server in cls.shop:
            cls.start(server)
        probe = f"test $MESH_CHANNEL != kiosk || grep -q Soup {cls.pilot.data}/content/kiosk/active/index.html"
        cls.pilot.start(f"--mesh-seeds={cls.centre.address}", f"--content-probe={probe}")
        for server in (*cls.shop, cls.pilot):
            server.wait_until_caught_up()
        cls.operator = token(cls.centre, "ops", OPERATOR)
        cls.manager = token(cls.shop[0], "manager", ["_operator:r"])

    @classmethod
    def start(cls, server):
        seeds = ",".join(other.address for other in (cls.centre, *cls.shop[: cls.shop.index(server)]))
        priority = 9 if server is cls.shop[0] else 1
        url = f"http://127.0.0.1:{server.http_port}"
        server.start(f"--mesh-seeds={seeds}", f"--gateway-priority={priority}", f"--http-urls={url}")

    def open_healthy_shop(self):
        self.open(self.shop[0], self.manager)
        self.see("Everything is working.", "3 servers are running, and every record has reached the centre.")

    def wait_for_healthy_fleet(self):
        eventually(lambda: self.centre.ctl("check", "--fleet", check=False).returncode == 0, "a healthy fleet")

    def test_a_healthy_site(self):
        self.open_healthy_shop()
        self.see("office", "counter", "kitchen", "centre", within="[aria-label=Servers]")
        drawing = self.find("//*[@class='topology']")
        self.assertIn("Centre: Connected", drawing.get_attribute("aria-label"))
        self.see("Replication lag", "Writes to this server", "Free disk space")
        self.find("//*[@aria-label='Recent events']//li")
        self.assertNotIn("Sync now", self.text())
        self.assertNotIn("Fleet", self.text("nav"))
        self.look("site-healthy")
        # A server that was slow for a moment adds events, which push the first ones off the short list.
        self.visit("/site?events=all")
        self.see("Connected to counter")

    def test_fleet_search_connectors_and_diagnosis(self):
        def report(name, **fields):
            status = {"bridge": "main", "connector": name, "direction": "sink", "type": "kafka", "state": "running"}
            status |= {"lag_events": 12, "lag_seconds": 42, "dead_letters": 0, "error": None}
            status |= {"updated_ms": int(time.time() * 1000), **fields}
            path = f"/v1/records/meshbridge/status/main/{name}"
            eventually(lambda: self.shop[0].http("PUT", path, status).status < 300, "the namespace")
            eventually(lambda: self.centre.http("GET", f"{path}?site=soho").status == 200, "the report")

        # A report is stale after a minute, so the recovery from an earlier test must come first.
        self.wait_for_healthy_fleet()
        report("sales")
        self.open(self.centre, self.operator)
        self.see("is working.", "2 sites")
        self.look("site-centre")
        self.click("Fleet")
        self.see("All 3 sites are healthy.", "42 s")
        self.type("q", "SOH")
        self.see("1 of 3")
        self.assertNotIn("pilot", self.text("table"))
        self.assertTrue(self.browser.current_url.endswith("#/fleet?q=SOH"))
        report("stock", state="retrying", error="broker refused the connection")
        self.find("//table//a[.='soho']").send_keys(Keys.ENTER)
        self.see("Retrying", "Broker refused the connection")
        self.look("fleet-site")
        self.click("kitchen")
        self.see("Reachable", "office", within="[aria-label='Its own report']")
        self.click("Fetch the log")
        self.see("link_up", "meshctl replace soho/kitchen", "Revoking destroys", "meshctl revoke soho/kitchen --keys")
        self.look("diagnosis")
        for name in ("sales", "stock"):
            self.shop[0].http("DELETE", f"/v1/records/meshbridge/status/main/{name}")

    def test_connector_problems_agree_with_meshctl(self):
        gap = {"id": "1", "messages": ["7 entries expired"], "count": 1, "since_ms": 0}
        cases = {
            "stopped": ("Stopped", {"state": "stopped"}),
            "paused": ("Paused", {"state": "retrying", "paused_by": "operator"}),
            "retrying": ("Retrying", {"state": "retrying"}),
            "no_active": ("No active bridge", {"state": "standby"}),
            "duplicate": ("Running twice", {"duplicate": "till, process 7"}),
            "gap": ("Data missed", {"gap": gap}),
            "reload_failed": ("Reload failed", {"reload_error": "line 3"}),
            "warning": ("Warning", {"warnings": {"wal": "the slot retains 2 GiB"}}),
            "dead_letters": ("Dead letters", {"dead_letters": 2}),
        }
        records = {kind: fields for kind, (_, fields) in cases.items()}
        # A report is dated by the server that stored it, whatever the clock of the bridge says.
        records |= {"well": {"updated_ms": 1}, "well/secondary": {"state": "standby", "secondary": True}}
        for key, fields in records.items():
            status = {"bridge": "all", "connector": key.split("/")[0], "direction": "sink", "type": "postgres"}
            status |= {"state": "running", "lag_events": 0, "lag_seconds": 0, "dead_letters": 0}
            path = f"/v1/records/meshbridge/status/all/{key}"
            self.centre.http("PUT", path, status | {"updated_ms": int(time.time() * 1000)} | fields)
            self.addCleanup(self.centre.http, "DELETE", path)
        rows = json.loads(self.centre.ctl("bridge", "status", "-o", "json", check=False).stdout)["connectors"]
        found = [(row["connector"], problem["kind"]) for row in rows for problem in row["problems"]]
        self.assertCountEqual(found, [(kind, kind) for kind in cases])
        self.open(self.centre, self.operator)
        self.see("Standby", "7 entries expired", "The connector gap has missed some data")
        for name in [*cases, "well"]:
            shown = self.find(f"//tr[.//span[.='all/{name}']]").text
            self.assertEqual({kind for kind, (label, _) in cases.items() if label in shown}, {name} - {"well"})
        self.assertNotIn("No report", self.text())
        self.look("connectors")
        # The first connector has only dead letters, which must not hide a worse problem.
        self.click("Fleet")
        self.see("Running twice", within="table")
        # The console takes the time from the Date header, so this makes every report two minutes old.
        self.browser.execute_script("""
            const get = Headers.prototype.get;
            Headers.prototype.get = function (name) {
                return name === "Date" ? new Date(Date.now() + 120000).toUTCString() : get.call(this, name);
            };""")
        self.visit("/site")
        self.see("No report", "Check that meshbridge is running")

    def test_halted_rollout_and_rollback(self):
        self.open(self.centre, self.operator)
        self.click("Content")
        self.see("Nothing is published yet.", "meshctl content publish")
        publish(self.centre, "kiosk", {"index.html": "Soup 4.50"}, "--message=Winter menu")
        publish(self.centre, "signage", {"a.txt": "Goose"}, "--message=Christmas", "--activate-at=2099-12-24T06:00")
        self.see("5 of 5", "Scheduled")
        publish(self.centre, "kiosk", {"index.html": "Oops"}, "--message=New prices", "--stage=site:pilot")
        self.see("The rollout of kiosk 1.4 is halted", "pilot/backroom: ")
        self.look("content")
        for tab in ("Site", "Fleet"):
            self.click(tab)
            self.see("The rollout of kiosk 1.4 is halted", within="[aria-label^=Needs]")
            self.find("//nav//*[@aria-label='needs attention']")
            self.look(f"{tab.lower()}-halted")
        self.open(self.pilot)
        self.see("New content failed on backroom.", within="h1")
        self.see("Content fault", within="[aria-label=Servers]")
        self.look("site-failed-release")
        self.open(self.centre, self.operator)
        self.click("Content")
        self.click("kiosk")
        self.see("Stage 1: site:pilot", "Will not open", "Winter menu")
        self.look("channel-halted")
        self.click("Roll back")
        self.look("confirmation")
        self.click("Cancel")
        self.assertEqual(len(self.centre.admin("GET", "/v1/content").json()["channels"][0]["releases"]), 2)
        self.click("Roll back")
        self.confirm("Roll back")
        self.see("1.5 Rollback to 1.2", within="[aria-label=Releases]")
        self.centre.wait_for_log("operator_action: POST /v1/content/rollback/kiosk by=token/ops")
        self.click("Access")
        self.see("ops rolled back kiosk")
        self.look("access")

    def test_stage_waits_for_a_dead_server(self):
        kitchen = self.shop[2]
        publish(self.centre, "board", {"index.html": "Monday"})
        eventually(lambda: kitchen.http("GET", "/content/board/").body == b"Monday", "the first release")

        def is_reported():
            channels = {one["channel"]: one for one in self.centre.admin("GET", "/v1/content").json()["channels"]}
            return any(one["node"] == "kitchen" and one.get("active") for one in channels["board"]["servers"])

        eventually(is_reported, "the centre to learn that the kitchen serves it")
        kitchen.stop(signal.SIGKILL)
        publish(self.centre, "board", {"index.html": "Tuesday"}, "--stage=site:soho")
        self.open(self.centre, self.operator)
        self.visit("#/content/board")
        self.see("Stage 1 of board 1.4 is waiting for soho/kitchen")
        rows = "[aria-label='Progress by site'] tbody"
        eventually(lambda: re.match(r"soho kitchen\s+Unreachable", self.text(rows)), "an unreachable kitchen on top")
        self.assertIn("stage 1 is waiting for soho/kitchen", self.centre.ctl("content", "status", check=False).stdout)
        self.look("channel-blocked")
        self.start(kitchen)
        self.wait_for_healthy_fleet()

    def test_wan_cut(self):
        self.open_healthy_shop()
        with frozen(self.centre):
            writes = [{"op": "put", "key": f"cut/{number}", "value": number} for number in range(318)]
            self.shop[0].http("POST", "/v1/batch", {"namespace": "orders", "writes": writes})
            self.see("Offline since", "318 orders are safe on 3 servers and will be sent when the link returns.")
            self.see("No connection to the centre", "Check that the internet router", within="[aria-label^=Needs]")
            self.look("site-offline")
        self.see("Everything is working.", "every record has reached the centre")

    def test_dead_server_offline_site_and_own_server_killed(self):
        office, _, kitchen = self.shop
        # The console asks only once for the other servers' addresses.
        eventually(lambda: f':{office.http_port}"'.encode() in kitchen.http("GET", "/v1/servers").body, "the address")
        self.open(kitchen)
        loaded = "return performance.getEntriesByName(arguments[0]).length"
        eventually(lambda: self.browser.execute_script(loaded, f"{origin(kitchen)}/v1/servers"), "the list of servers")
        self.see("Everything is working.", "3 servers")
        kitchen.stop(signal.SIGKILL)
        with frozen(self.pilot):
            self.see("kitchen is not responding.", "The state of this site is unknown.")
            link = self.find("//a[.='Open office instead']").get_attribute("href")
            self.assertEqual(link, f"http://127.0.0.1:{office.http_port}/ui")
            self.find("//main[contains(@class, 'stale')]")
            self.look("site-unreachable")
            orphan = self.browser.current_window_handle
            self.browser.switch_to.new_window("window")
            self.open(office, self.manager)
            self.see("kitchen is not responding.", "The site keeps working on 2 servers.", "Check that it has power")
            self.assertEqual(self.text().count("and that its network cable is plugged in"), 1)
            self.look("site-dead-server")
            self.open(self.centre, self.operator)
            self.click("Fleet")
            self.see("2 of 3 sites need attention.", "Offline", "Server down")
            self.assertRegex(self.text("tbody"), r"(?s)^pilot.*soho.*hq")
            self.look("fleet")
            self.click("pilot", within="//table")
            self.see("The site has been offline since", "Do not wipe or revoke them.")
            self.look("fleet-site-offline")
        self.browser.close()
        self.browser.switch_to.window(orphan)
        self.start(kitchen)
        self.see("Everything is working.", within="main:not(.stale) h1")

    @pytest.mark.root
    def test_with_a_full_disk(self):
        with (self.disk / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(self.disk).free)
        self.addCleanup((self.disk / "filler").unlink)
        puts = (self.pilot.http("PUT", f"/v1/records/orders/{n}", os.urandom(60_000)) for n in range(1000))
        self.assertIn(507, (response.status for response in puts))
        self.open(self.pilot)
        self.see("The disk of backroom is full.", "Ask support to free some space now.")
        self.see("Disk full", within="[aria-label=Servers]")
        self.look("site-disk-full")
