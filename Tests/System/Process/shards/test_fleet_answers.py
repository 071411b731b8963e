# SPDX-License-Identifier: Apache-2.0
"""An answer at the centre covers the whole fleet, or says which partitions and sites it lacks."""

import json
import shutil
import signal
import unittest
from contextlib import suppress

from harness import ExitCode, Mesh, Sandbox, eventually
from partitions.fleet import Fleet

# The first site belongs to p1, and the second to p2.
LOW, HIGH = "s2", "s1"
TOTAL = "SELECT sum(cents) AS total FROM sales"


def put(shop, path, cents):
    url = f"/v1/records/{path}?ack=central&wait=30s"
    eventually(lambda: shop.http("PUT", url, {"cents": cents}).status in (200, 201), path)


def sql(server, statement, headers=None):
    """Runs a statement once its index is built."""

    def attempt():
        response = server.http("POST", "/v1/sql", {"sql": statement, "seconds": 30}, headers)
        return response.status != 503 and [response]

    return eventually(attempt, "the index")[0]


def token(centre, name, *grants):
    secret = centre.admin("POST", "/v1/tokens", {"name": name, "allow": grants}).json()["secret"]
    return {"Authorization": f"Bearer {secret}"}


class Partitioned(unittest.TestCase):
    """Each command runs at p2. Each test leaves all servers running."""

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        fleet = cls.fleet = Fleet(cls.sandbox)
        hq = fleet.centres["hq"]
        for name in ("sales", "tabs", "old", "late", "gone", "vacant", "spare", "guests"):
            fleet.mesh.namespace(hq, name, "register", "site", "site")
        fleet.mesh.namespace(hq, "visits", "log", "site", "site")
        hq.ctl("put", "visits", "own", "1")
        fleet.mesh.namespace(hq, "prices", "register", "all", "central")
        for name in ("sales", "prices"):
            hq.ctl("index", "create", name, "cents:number")
        hq.ctl("statement", "create", "total", TOTAL)
        hq.ctl("put", "prices", "sales", '{"cents":7}', "--type=application/json")
        hq.ctl("put", "sales", "own", '{"cents":100}', "--type=application/json")
        cls.analyst = token(hq, "analyst", "_sql", "sales:r", "prices:r")
        cls.low, cls.high = (fleet.add_shop(site, hq) for site in (LOW, HIGH))
        for name in ("sales", "old", "late", "gone", "visits"):
            put(cls.low, f"{name}/a", 1)
            put(cls.high, f"{name}/b", 10)
        put(cls.low, "tabs/a", 1)
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")
        cls.p1, cls.p2 = fleet.centres["p1"], fleet.centres["p2"]
        (cls.sandbox.path / "schema.json").write_text('{"properties":{"cents":{"minimum":5}}}')
        cls.wait_for_sites()

    @classmethod
    def wait_for_sites(cls):
        for centre in (cls.p1, cls.p2):
            eventually(
                lambda centre=centre: centre.ctl("sites", check=False).returncode == ExitCode.SUCCESS, "healthy sites"
            )

    def ctl(self, *words):
        return self.p2.ctl(*words, check=False)

    def test_a_feed_of_named_sites_spans_the_partitions(self):
        for sites in ([LOW], [HIGH], [LOW, HIGH]):
            response = self.p2.admin("POST", "/v1/changes", {"namespaces": ["sales"], "sites": sites, "follow": False})
            self.assertEqual(response.status, 200, response.body)
            pages = [json.loads(line) for line in response.body.splitlines()]
            changes = [event for page in pages for event in page["events"] if event["type"] == "change"]
            self.assertEqual({change["site"] for change in changes}, set(sites))
            self.assertTrue(pages[-1]["caught_up"])

    def test_a_fencing_token_of_the_centre_holds_in_every_partition(self):
        self.fleet.mesh.namespace(self.p2, "locks", "register", "site", "any")
        self.p2.ctl("put", "locks", "fence", "7", "--site=hq")
        eventually(lambda: self.p1.http("GET", "/v1/records/locks/fence").status == 200, "the number")
        for site in (LOW, HIGH):
            batch = {"namespace": "locks", "site": site, "writes": [{"op": "put", "key": "k", "value": 1}]}
            for number, status in ((6, 409), (7, 200)):
                response = self.p2.http("POST", "/v1/batch", batch, {"Mesh-Fencing-Token": f"locks/fence={number}"})
                self.assertEqual(response.status, status, response.body)

    def change(self, name):
        policy = ["--audience=all", "--writers=central", "--merge=register"]
        return self.ctl("namespace", "create", name, *policy, "--change", "--yes", "--keys=keys")

    def retire(self, name, *flags):
        return self.ctl("namespace", "retire", name, *flags, f"--confirm={name}", "--keys=keys")

    def expect(self, code, text, command):
        with self.subTest(command):
            result = self.ctl(*command.split())
            self.assertEqual(result.returncode, code, result.stderr)
            self.assertIn(text, result.stdout + result.stderr)

    def keys(self, name):
        lists = [self.p2.http("GET", f"/v1/records/{name}?site={site}").json()["records"] for site in (LOW, HIGH)]
        return [record["key"] for records in lists for record in records]

    def test_a_change_that_would_hide_another_partitions_records_is_refused(self):
        self.expect(
            ExitCode.ERROR, "would strand 1 record ", "namespace set tabs --audience=all --writers=central --dry-run"
        )
        self.expect(ExitCode.SUCCESS, "would have", "namespace set vacant --audience=all --writers=central --dry-run")
        refused = self.change("tabs")
        self.assertEqual(refused.returncode, ExitCode.ERROR)
        self.assertIn(f"would hide the records of tabs@site/{LOW}", refused.stderr)
        self.assertEqual(self.keys("tabs"), ["a"])
        self.assertEqual(self.change("vacant").returncode, ExitCode.SUCCESS)

    def test_a_site_assesses_only_its_own_partition(self):
        for command in (["sites"], ["check"], ["why", "prices"], ["why", "p1/server1"]):
            eventually(
                lambda words=command: self.low.ctl(*words, check=False).returncode == ExitCode.SUCCESS,
                " ".join(command),
            )
        sites = self.low.admin("GET", "/v1/sites").json()["sites"]
        self.assertEqual({site["site"] for site in sites}, {LOW, "p1"})
        self.assertNotIn("p2", [peer["site"] for peer in self.low.admin("GET", "/v1/peers").json()["peers"]])
        self.assertIn("health is not known here", self.low.ctl("why", "p2/server1", check=False).stdout)

    def test_retiring_deletes_in_every_partition(self):
        self.assertIn("deleted from 'old': 2\n", self.retire("old", "--delete").stderr)
        self.assertEqual(self.keys("old"), [])
        self.assertIn("already retired", self.retire("old", "--delete").stderr)

    def test_records_left_in_a_retired_namespace_can_be_deleted(self):
        def is_refused():
            return self.p1.http("DELETE", f"/v1/records/late/none?site={LOW}").status == 403

        self.assertEqual(self.retire("late").returncode, ExitCode.SUCCESS)
        eventually(is_refused, "the retirement")
        again = self.retire("late", "--delete")
        self.assertEqual((again.returncode, self.keys("late")), (ExitCode.SUCCESS, []), again.stderr)
        eventually(is_refused, "the second retirement")
        eventually(lambda: self.low.http("GET", "/v1/records/late/a").status == 404, "the deletion")

    def test_dropping_counts_every_partition(self):
        dropped = self.ctl("namespace", "drop", "gone", "--confirm=gone", "--keys=keys")
        self.assertIn("records and tombstones of 'gone': 2\n", dropped.stderr)

    def test_a_shorter_retention_counts_each_record_of_the_fleet_once(self):
        preview = ("namespace", "set", "visits", "--retain=1s", "--dry-run")
        self.assertIn(" of 3 now", self.p2.ctl(*preview).stdout)
        eventually(lambda: ": 3 of 3 now" in self.p2.ctl(*preview).stdout, "three old entries")

    def test_a_restore_names_the_sites_that_the_backup_lacks(self):
        self.p2.ctl("backup", "p2.tar")
        restore = "restore p2.tar --yes --namespace"
        for selection in ("sales --site=*", f"sales --site={LOW}", "tabs --site=*"):
            self.expect(ExitCode.DEGRADED, "lacks the sites in 0000-7fff", f"{restore} {selection}")
        for selection in (f"sales --site={HIGH}", "sales", "prices --site=*"):
            self.expect(ExitCode.SUCCESS, "nothing to restore", f"{restore} {selection}")

    def test_an_export_has_every_site_once(self):
        def sites(*flags):
            lines = self.p2.ctl("export", "sales", "--site=*", *flags).stdout.splitlines()
            return [json.loads(line)["scope"].rpartition("/")[2] for line in lines]

        self.assertEqual(sites(), ["hq", HIGH, LOW])
        self.assertEqual(sites(f"--after={HIGH}/b"), [LOW])
        self.assertEqual(sites("--partition=p1"), ["hq", LOW])

    def test_a_schema_is_tried_on_every_partition(self):
        trial = self.ctl("namespace", "schema", "sales", "schema.json", "--dry-run")
        self.assertEqual(trial.returncode, ExitCode.DEGRADED)
        self.assertIn(f"sales@site/{LOW} a:", trial.stdout)
        self.assertIn("1 of 3 records would be rejected", trial.stderr)

    def test_a_partial_response_is_marked_in_its_body_and_exit_code(self):
        for path in ("digest", "conflicts", "indexes/sales", "records/sales?site=*&cents=gt.0"):
            with self.subTest(path):
                eventually(lambda path=path: self.p2.http("GET", f"/v1/{path}").status == 200, "the index")
                response = self.p2.http("GET", f"/v1/{path}")
                self.assertEqual(response.headers["Mesh-Partial"], "0000-7fff")
                self.assertEqual([gap["partition"] for gap in response.json()["missing"]], ["p1"])
        for command, selected in [
            (["digest"], ExitCode.SUCCESS),
            (["conflicts"], ExitCode.SUCCESS),
            (["query", "sales", "--site=*"], ExitCode.SUCCESS),
            (["query", "sales", "--site=*", "cents=eq.-1"], ExitCode.NOT_FOUND),
            (["export", "tabs", "--signed"], ExitCode.SUCCESS),
        ]:
            with self.subTest(command):
                result = self.ctl(*command)
                self.assertEqual(result.returncode, ExitCode.DEGRADED)
                self.assertIn("not those of p1 (0000-7fff)", result.stderr)
                self.assertEqual(self.ctl(*command, "--partition=p1").returncode, selected)
        first = self.ctl("export", "sales", "--signed").stdout.splitlines()[0]
        self.assertEqual(json.loads(first)["partial"], "0000-7fff")
        self.assertIn("missing", json.loads(self.ctl("conflicts", "--output=json").stdout))
        self.assertEqual(self.ctl("query", "prices", "--site=*").returncode, ExitCode.SUCCESS)
        self.assertIn("there is no shard 'p9'", self.ctl("digest", "--partition=p9").stderr)

    def test_a_scan_reaches_one_site_anywhere_and_marks_all_sites_as_partial(self):
        path = "/v1/records/sales?scan=true&site="
        self.assertEqual({one["site"] for one in self.p2.http("GET", path + LOW).json()["records"]}, {LOW})
        self.assertEqual([gap["partition"] for gap in self.p2.http("GET", path + "*").json()["missing"]], ["p1"])
        self.assertIn(f"sales@site/{LOW}".encode(), self.p2.http("GET", "/v1/scopes/sales?prefix=a").body)
        self.assertEqual(self.p2.http("GET", "/v1/scopes/sales?prefix=none").json()["scopes"], [])

    def test_a_join_with_a_namespace_of_the_sites_is_marked(self):
        query = {"site": "*", "selector": {"cents": 7}, "join": {"namespace": "sales", "key": "{cents}"}}
        eventually(lambda: self.p2.http("POST", "/v1/query/prices", query).status == 200, "the index")
        self.assertEqual(self.p2.http("POST", "/v1/query/prices", query).headers["Mesh-Partial"], "0000-7fff")

    def test_a_channel_of_another_partitions_site_is_listed(self):
        (self.sandbox.path / "web").mkdir()
        (self.sandbox.path / "web/index.html").write_text("local")
        self.p1.ctl("content", "publish", "kiosk", "web", f"--to=site:{LOW}", "--keys=keys")
        eventually(lambda: self.low.http("GET", "/content/kiosk/").body == b"local", "the release")
        eventually(lambda: LOW in self.ctl("content", "status", "kiosk").stdout, "the site's status")
        for words in ([], ["kiosk"]):
            pruned = json.loads(self.p2.ctl("content", "prune", *words, "--json").stdout)
            self.assertEqual([view["channel"] for view in pruned["channels"]], ["kiosk"])
        # Another copy of the key directory knows the channel only from the fleet.
        shutil.copytree(self.fleet.mesh.keys, self.sandbox.path / "copy", ignore=shutil.ignore_patterns("*kiosk*"))
        self.assertIn("kiosk, epoch 1", self.p2.ctl("keys", "rotate", "root", "--keys=copy", "--dry-run").stdout)

    def test_the_rotation_of_publish_keys_keeps_the_release_of_another_partition(self):
        """The name makes it run last, because every server restarts."""
        (self.sandbox.path / "board").mkdir()
        (self.sandbox.path / "board/index.html").write_text("local")
        self.p1.ctl("content", "publish", "board", "board", f"--to=site:{LOW}", "--keys=keys")
        eventually(lambda: LOW in self.ctl("content", "status", "board").stdout, "the site's status")
        shutil.copytree(self.fleet.mesh.keys, self.sandbox.path / "other", ignore=shutil.ignore_patterns("*board*"))
        self.assertEqual(self.p2.ctl("content", "rotate", "board", "--yes", "--keys=other").stdout, "board epoch 2\n")
        eventually(lambda: self.p1.admin("GET", "/v1/root").json()["version"] == 2, "the rotation")
        eventually(lambda: "1.2" in self.p1.ctl("content", "list", "board", check=False).stdout, "the release")

    def test_sql_is_refused_unless_one_partition_can_answer(self):
        for command in (["sql", TOTAL], ["sql", TOTAL, "--csv"], ["statement", "run", "total"]):
            with self.subTest(command):
                refused = self.ctl(*command)
                self.assertEqual((refused.returncode, refused.stdout), (ExitCode.ERROR, ""))
                self.assertRegex(refused.stderr, "--partition NAME.*PostgreSQL sink")
                self.assertIn("101", self.p2.ctl(*command, "--partition=p1").stdout)
        hidden = "SELECT (SELECT count(*) FROM sales) FROM prices"
        self.assertEqual(sql(self.p2, hidden, self.analyst).json()["code"], "partition_required")
        shared = sql(self.p2, "SELECT cents FROM prices WHERE key = 'sales'", self.analyst)
        self.assertEqual((shared.json()["rows"], shared.headers["Mesh-Partial"]), ([[7]], None))

    def test_a_forwarded_report_has_the_time_and_the_caller(self):
        report = "SELECT caller(), sum(cents) FROM sales WHERE _written_ms / 1000 > unixepoch() - 86400"
        response = sql(self.p2, report, self.analyst | {"Mesh-Partition": "p1"})
        self.assertEqual(response.json()["rows"], [["analyst", 101]])

    def test_commands_fail_and_name_a_partition_that_is_down(self):
        self.p2.ctl("erase", "prices", "none", "--yes")
        shared = self.ctl("erasures", "--output=name").stdout.strip()
        self.p1.stop(signal.SIGKILL)
        try:
            for result in (
                self.ctl("export", "sales", "--site=*"),
                self.ctl("namespace", "schema", "sales", "schema.json", "--dry-run"),
                self.retire("sales", "--delete"),
                self.change("tabs"),
                self.ctl("erase", "sales", "b", "--yes"),
                self.ctl("keys", "rotate", "root", "--keys=keys", "--dry-run"),
                self.ctl("keys", "rotate", "enrol", "--keys=keys", "--dry-run"),
            ):
                self.assertNotEqual(result.returncode, ExitCode.SUCCESS, result.args)
                self.assertRegex(result.stderr, "p1 .*(unavailable|unreachable)")
                self.assertEqual(result.stdout, "")
            self.assertEqual(self.p2.http("GET", "/v1/enrolments").json()["missing"][0]["partition"], "p1")
            self.assertIn('"key":"sales"', self.p2.ctl("export", "prices", "--site=*").stdout)
            self.assertEqual(self.ctl("content", "prune").returncode, ExitCode.DEGRADED)
            rotated = self.ctl("content", "rotate", "signs", "--keys=keys")
            self.assertEqual((rotated.returncode, rotated.stdout), (ExitCode.DEGRADED, "signs epoch 1\n"))
            self.assertEqual(self.ctl("sites", HIGH).returncode, ExitCode.SUCCESS)
            self.check_commands_that_continue(shared)
            self.p1.start(wait=False)
            self.assertEqual(eventually(self.first_response, "p1 to listen")[0].headers["Mesh-Partial"], "8000-ffff")
            eventually(lambda: self.p2.http("GET", f"/v1/records/sales/a?site={LOW}").status == 200, "p1")
            self.assertEqual(self.keys("sales"), ["a", "b"])
        finally:
            if self.p1.process.poll() is not None:
                self.p1.start()
        self.wait_for_sites()

    def check_commands_that_continue(self, erasure):
        gap = "p1 (0000-7fff) is unavailable"
        self.expect(ExitCode.ERROR, gap, "namespace set spare --merge=log --dry-run")
        self.expect(ExitCode.DEGRADED, gap, "namespace set spare --retain=9d --dry-run")
        self.expect(ExitCode.SUCCESS, gap, "namespace set spare --retain=9d --yes")
        self.expect(ExitCode.SUCCESS, "would have", "namespace set prices --retain=9d --dry-run")
        self.expect(ExitCode.SUCCESS, "is dropped", "namespace drop spare --confirm=spare")
        self.expect(ExitCode.SUCCESS, '"missing"', "namespace show sales --output=json")
        self.expect(ExitCode.DEGRADED, gap, "keys refresh")
        self.expect(ExitCode.SUCCESS, "have erased", f"erase guests none --site={HIGH} --yes --wait=60")
        self.expect(ExitCode.DEGRADED, f"guests@site/{HIGH}", "erasures")
        self.expect(ExitCode.DEGRADED, '"missing"', "erasures --known-only --output=json")
        self.expect(ExitCode.DEGRADED, "p2/server1", f"erasures {erasure}")
        self.expect(ExitCode.DEGRADED, gap, f"erasures {'0' * 32}")

    def first_response(self):
        """Polls without a pause, because the API listens before the server has started."""
        for _ in range(2000):
            with suppress(ConnectionError):
                if (response := self.p1.http("GET", "/v1/conflicts")).status == 200:
                    return [response]
        return None

    def test_a_report_names_an_offline_site_of_another_partition(self):
        self.low.stop()
        try:
            eventually(lambda: f"{LOW} (offline)" in self.ctl("export", "sales", "--site=*").stderr, "the warning")
            self.assertIn(f"{LOW} (offline)", self.p2.ctl("sql", TOTAL, "--partition=p1").stderr)
            self.expect(ExitCode.ERROR, f"site {LOW} is unreachable", "namespace set guests --merge=log --dry-run")
            self.assertNotIn(LOW, self.p2.ctl("sql", TOTAL, "--partition=p2").stderr)
        finally:
            self.low.start("--mesh-seeds", self.p1.address)
        self.wait_for_sites()


class Unpartitioned(unittest.TestCase):
    def test_a_report_names_the_sites_that_are_out_of_contact(self):
        mesh = Mesh(self.enterContext(Sandbox()))
        centre, shop, second = mesh.join("centre"), mesh.join("till", "shop"), mesh.join("second", "shop")
        centre.start()
        shop.start("--mesh-seeds", centre.address)
        second.start("--mesh-seeds", centre.address)
        mesh.namespace(centre, "sales", "register", "site", "site")
        mesh.namespace(centre, "prices", "register", "all", "central")
        for name in ("sales", "prices"):
            centre.ctl("index", "create", name, "cents:number")
        put(shop, "sales/a", 5)
        put(second, "sales/b", 0)
        analyst, operator = token(centre, "a", "_sql", "sales:r"), token(centre, "b", "_sql", "*:r", "_mesh:r")
        eventually(lambda: "stale" not in sql(centre, TOTAL, operator).json(), "a healthy site")

        second.stop()
        eventually(lambda: "shop (partly_offline)" in centre.ctl("sql", TOTAL).stderr, "the first warning")
        shop.stop()
        eventually(lambda: "shop (offline)" in centre.ctl("sql", TOTAL).stderr, "the warning")
        eventually(lambda: b'"offline"' in sql(centre, TOTAL, operator).body, "the member")
        result = sql(centre, TOTAL, operator).json()
        self.assertEqual(result["rows"], [[5]])
        self.assertEqual([(one["site"], one["state"]) for one in result["stale"]["sites"]], [("shop", "offline")])
        self.assertEqual(sql(centre, TOTAL, analyst).json()["stale"], {"total": 1, "sites": []})
        self.assertEqual(centre.http("POST", "/v1/query/sales", {"site": "*"}).json()["stale"]["total"], 1)
        for command in (
            ["sql", TOTAL, "--csv"],
            ["query", "sales", "--site=*"],
            ["export", "sales", "--site=*"],
            ["export", "sales", "--signed"],
        ):
            self.assertIn("shop (offline)", centre.ctl(*command).stderr, command)
        self.assertNotIn("stale", sql(centre, "SELECT count(*) FROM prices", operator).json())
