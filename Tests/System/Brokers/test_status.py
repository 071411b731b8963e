# SPDX-License-Identifier: Apache-2.0
"""What the status says about a sink that is not delivering."""

import json
import time
import unittest
from urllib.parse import quote

from harness import ExitCode, eventually

from .receiver import WebhookFixture


class StatusTests(WebhookFixture, unittest.TestCase):
    def start(self, merge="log", **sinks):
        self.namespace(self.name, merge)
        bridge = self.bridge(sinks=sinks or {"out": self.sink(self.name)})
        bridge.start()
        for name in bridge.settings["sinks"]:
            self.wait_for(name, state="running")
        return bridge

    def wait_for(self, connector="out", **fields):
        eventually(lambda: fields.items() <= self.status(connector).items(), f"a status with {fields}", 40)

    def control(self, action):
        return self.first.ctl("bridge", action, f"{self.name}/out", check=False).returncode

    def assert_no_advice_to_skip(self):
        self.assertNotRegex(self.first.ctl("bridge", "status", check=False).stderr, f"{self.name}/out.*skip")

    def test_events_that_the_server_delays_are_a_problem_and_a_lag(self):
        self.start("register")
        self.put(self.name, "shared", 1)
        eventually(lambda: self.records(self.name), "replication")
        self.second.stop()
        self.put(self.name, "unreplicated", 2)
        self.assert_becomes(self.state, {"shared": 1, "unreplicated": 2})
        self.first.stop()
        self.start_meshd(self.second)
        self.put(self.name, "delayed", 3)

        def report():
            return self.second.http("GET", f"/v1/records/meshbridge/status/{self.name}/out").json()

        eventually(lambda: "delays events" in (report().get("error") or ""), "the delay in the status", 45)
        self.assertEqual((report()["state"], report()["lag_events"]), ("retrying", 1))
        self.assertNotIn("delayed", self.state())
        self.start_meshd(self.first)
        eventually(lambda: "delayed" in self.state(), "the delayed event")
        eventually(lambda: (report()["state"], report()["lag_events"]) == ("running", 0), "the end of the delay")

    def test_lag_counts_pending_erasures_and_a_pause_blames_no_event(self):
        def erase(key):
            self.first.ctl("erase", self.name, key, "--yes", f"--keys={self.mesh.keys}")

        self.start("register")
        for key in "ab":
            self.put(self.name, key, 1)
        self.assert_becomes(self.state, {"a": 1, "b": 1})
        erase("a")
        bodies = self.server.bodies[f"/{self.name}?a=b"]
        eventually(lambda: any(b"holdfast.scope.erased" in body for body in bodies), "the first erasure")
        self.pause("out")
        erase("b")
        self.wait_for(lag_events=1)
        self.assert_no_advice_to_skip()
        self.assertEqual(self.control("skip"), ExitCode.NOT_FOUND)
        self.assertEqual(self.control("resume"), ExitCode.SUCCESS)
        self.wait_for(state="running", lag_events=0, dead_letters=0)

    def test_no_event_is_blamed_for_an_outage(self):
        self.server.respond = lambda request: request.reply(503)
        self.start()
        self.put(self.name, "valid", 1)
        self.wait_for(state="retrying")
        self.assert_no_advice_to_skip()
        self.crash_target()
        try:
            eventually(lambda: "blocking" not in self.status("out"), "no blocking event")
            self.assertEqual(self.control("skip"), ExitCode.NOT_FOUND)
        finally:
            self.server.respond = lambda request: request.accept()
            self.restart_target()
        self.assert_becomes(self.state, {"valid": 1})

    def test_status_names_the_event_instead_of_its_key(self):
        ids = set()

        def echo(request):
            event = json.loads(request.body)
            ids.add(event["id"])
            body = json.dumps({"key": event["subject"], "url": "/people/" + quote(event["subject"], safe="")})
            request.reply(int(request.path[-3:]), body=body.encode())

        self.server.respond = echo
        sink, codes = self.sink(self.name), ("400", "410", "503")
        self.start(**{code: sink | {"url": sink["url"] + code} for code in codes})
        for number in range(10):
            self.put(self.name, f"{number}/zo\u00eb@private.example", 1)
        for code in codes:
            self.wait_for(code, state="retrying")
            status = self.status(code)
            self.assertNotIn("private", json.dumps(status))
            self.assertTrue(any(one in status["error"] for one in ids), status)

    def test_report_has_the_time_of_the_server(self):
        status = {"bridge": self.name, "connector": "out", "direction": "sink", "type": "mqtt", "state": "running"}
        status |= {"lag_events": 0, "lag_seconds": 0, "dead_letters": 0}
        for clock in (1, 2**64 - 1):
            self.put("meshbridge", f"status/{self.name}/out", status | {"updated_ms": clock})
            self.assertEqual(self.status("out")["problems"], [])
            self.assertAlmostEqual(self.status("out")["updated_ms"] / 1000, time.time(), delta=60)
