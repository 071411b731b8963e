# SPDX-License-Identifier: Apache-2.0
"""`meshbridge check` and the status, which do not depend on the target."""

import filecmp
import json
import os
import unittest

from harness import ExitCode, eventually

from .receiver import WebhookFixture


class CheckTests(WebhookFixture, unittest.TestCase):
    def test_status_shows_the_lag_of_a_stuck_sink(self):
        orders = self.namespace(self.name, "log")
        self.put(orders, "old", 0)
        bridge = self.bridge(sinks={"out": self.sink(orders) | {"start": "now"}})
        bridge.start()
        bridge.wait_for("running", "out")
        self.server.stop()
        try:
            writes = [{"op": "put", "key": f"{number}", "value": number} for number in range(7)]
            self.first.http("POST", "/v1/batch", {"namespace": orders, "writes": writes})
            status = eventually(lambda: (s := self.status("out")).get("lag_events") and s["error"] and s, "the lag")
            self.assertEqual((status["state"], status["lag_events"]), ("retrying", 7))
            self.assertGreater(status["lag_seconds"], 0)
            table = self.first.ctl("bridge", "status", check=False)
            self.assertEqual(table.returncode, ExitCode.DEGRADED)
            self.assertRegex(table.stdout, rf"{self.name}/out +sink +webhook +retrying +7 .*cannot reach the webhook")
        finally:
            self.server.start()
        self.assert_becomes(self.state, {f"{number}": number for number in range(7)})
        expected = {"bridge": self.name, "connector": "out", "direction": "sink", "type": "webhook", "state": "running"}
        expected |= {"lag_events": 0, "lag_seconds": 0, "dead_letters": 0, "error": None}
        varying = {"updated_ms", "instance", "process", "erasures"}
        path = f"/v1/records/meshbridge/status/{self.name}/out"
        self.assert_becomes(
            lambda: {k: v for k, v in self.first.http("GET", path).json().items() if k not in varying}, expected
        )

    def test_replay_does_not_undo_a_later_state(self):
        menu = self.namespace(self.name, "register")
        sink = self.sink(menu)
        allow = self.refuse_large(sink)
        self.put(menu, "large", "x" * 20_000)
        self.bridge(sinks={"out": sink}).start()
        self.dead_letters("out", 1)
        allow()
        self.put(menu, "large", "newer")
        self.assert_becomes(self.state, {"large": "newer"})
        self.first.ctl("bridge", "replay", f"{self.name}/out", "--all")
        self.dead_letters("out", 0)
        self.assertEqual(len(self.events()), 1)

    def test_check_prints_commands_that_make_it_pass(self):
        bridge = self.bridge(sinks={"out": self.sink(self.namespace(self.name, "log"))})
        bridge.settings["name"] = "fresh"
        bridge.settings["mesh"] |= {"namespace": "fresh", "token_file": "fresh.token"}
        del bridge.settings["mesh"]["url"][1]
        result = bridge.check()
        self.assertEqual(result.returncode, ExitCode.ERROR)
        namespace, token = (line.split()[1:] for line in result.stdout.splitlines() if line.startswith("  meshctl"))
        self.first.ctl(*namespace, f"--keys={self.mesh.keys}")
        self.first.ctl(*token)
        self.assertEqual(bridge.check().returncode, ExitCode.SUCCESS, bridge.check().stdout)
        self.assertEqual(self.records("fresh", self.first), [])
        bridge.start()
        bridge.wait_for("running", "out")

    def test_check_finds_a_source_whose_every_write_would_be_refused(self):
        source = {"type": "mqtt", "url": "mqtt://127.0.0.1:1", "topic": "#", "key": "{topic}"}
        source["namespace"] = self.namespace(self.name, "register", "all")
        faults = {"site": {"site": "s1"}, "operation": {"operation": "increment", "amount": "1", "id": "{hash}"}}
        report = self.bridge(sources={name: source | fault for name, fault in faults.items()}).check().stdout
        self.assertRegex(report, "failed  source site: .* is shared between sites")
        self.assertIn("failed  source operation: the operation 'increment' does not apply to the register", report)

    def test_check_finds_a_missing_write_permission_without_writing(self):
        names = [self.namespace(f"{self.name}-{merge}", merge) for merge in ("log", "counter", "fields", "register")]
        source = {"type": "mqtt", "url": "mqtt://127.0.0.1:1", "topic": "#", "key": "{topic}"}
        bridge = self.bridge(sources={name: source | {"namespace": name} for name in names})
        del bridge.settings["mesh"]["url"][1]
        self.assertIn("ok      mesh", bridge.check().stdout)
        self.assertEqual([self.records(name, self.first) for name in names], [[]] * 4)
        grants = ["--allow=*:r", "--allow=_mesh:r", "--allow=meshbridge:w"]
        self.first.ctl("token", "create", *grants, "--out=reader.token")
        bridge.settings["mesh"]["token_file"] = "reader.token"
        report = bridge.check().stdout
        self.assertIn("failed  mesh: the mesh responded forbidden", report)
        self.assertIn("meshctl token create", report)
        self.assertNotIn("meshctl namespace create", report)
        bridge.settings["mesh"]["url"] = ["http://127.0.0.1:1"]
        report = bridge.check().stdout
        self.assertIn("failed  mesh: cannot reach the mesh", report)
        self.assertNotIn("meshctl", report)

    def test_check_finds_an_ack_out_of_reach(self):
        source = {"type": "mqtt", "url": "mqtt://127.0.0.1:1", "topic": "#", "key": "{topic}"}
        source["namespace"] = self.namespace(self.name, "register")
        report = self.bridge(sources={f"of{n}": source | {"ack": f"site:{n}"} for n in (2, 3)}).check().stdout
        self.assertIn("failed  source of3: the ack site:3 needs 3 servers, but the site has 2", report)
        self.assertNotIn("site:2", report)

    def test_check_finds_an_unsuitable_namespace_for_the_bridge(self):
        bridge = self.bridge(sinks={"out": self.sink(self.namespace(self.name, "log"))})
        del bridge.settings["mesh"]["url"][1]
        for merge, writers, expected in [
            ("log", "any", "failed  mesh: .* would expire progress and dead letters after 30d"),
            ("register", "site", "warning mesh: .* '--writers any' .*\nok      mesh"),
        ]:
            name = bridge.settings["mesh"]["namespace"] = f"{self.name}-{merge}"
            policy = ["--audience=site", f"--writers={writers}", f"--merge={merge}", "--retain=30d"]
            self.first.ctl("namespace", "create", name, f"--keys={self.mesh.keys}", *policy)
            self.assertRegex(bridge.check().stdout, expected)

    def test_configuration_is_read_as_editors_save_it(self):
        file = self.sandbox.path / "edited.yaml"
        text = "name: a\nmesh:\n  url: http://127.0.0.1:1\nsinks:\n  out:\n    type: mqtt\n"
        text += "    url: mqtt://127.0.0.1:1\n    topic: a\n    namespaces: a\n    echo: False\n"
        for content, complaint in [
            (text.encode("utf-16"), "^$"),
            (text.replace("type: mqtt", "type: MQTT\n    start: Now").encode(), "^$"),
            # Release 0.2.0 accepted these.
            *((f"{text}    prefix: {value}\n".encode(), "^$") for value in ("!x a", "a\xa0b", "\xa0", "a\ufffd")),
            (("# caf\xe9\n" + text.replace("False", "yes")).encode("latin-1"), "^$"),
            (text.replace("topic: a", "topic: caf\xe9").encode("latin-1"), "line 8: .* save the file as UTF-8"),
            (text.replace("  url: h", "\turl: h").encode(), "line 3: .* indent with spaces"),
            (text.replace("  url: h", "\xa0\xa0url: h").encode(), "line 3: .* no-break space"),
            (f"```yaml\n{text}```\n".encode(), "line 1: .* Markdown fence"),
        ]:
            file.write_bytes(content)
            result = self.sandbox.run("meshbridge", "check", "--offline", "--config", file, check=False)
            self.assertRegex(result.stderr, complaint)

    def test_invalid_configuration_names_its_line(self):
        file = self.sandbox.path / "bad.yaml"
        file.write_text(f"name: a\nmesh: {json.dumps({'url': 'http://127.0.0.1:1'})}\nsinks:\n  out:\n    type: ftp\n")
        result = self.sandbox.run("meshbridge", "--config", file, check=False)
        self.assertEqual(result.returncode, os.EX_CONFIG)
        self.assertIn("line 5: sinks.out.type: must be one of postgres,", result.stderr)

    def test_only_meshbridge_links_the_broker_libraries(self):
        for program in ("meshd", "meshctl", "meshbridge"):
            linked = self.sandbox.run("/usr/bin/ldd", self.sandbox.programs / program).stdout
            is_server = filecmp.cmp(self.sandbox.programs / program, self.sandbox.programs / "meshd")
            for library in ("libpq.", "libnats.", "librabbitmq.", "librdkafka."):
                # With the trait Postgres, meshd has a use of its own for libpq. A release build makes it meshctl too.
                if library != "libpq." or not is_server:
                    self.assertEqual(library in linked, program == "meshbridge", f"{program}: {library}")
