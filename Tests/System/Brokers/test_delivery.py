# SPDX-License-Identifier: Apache-2.0
"""The parts of the delivery model that do not depend on the target, tested with a webhook."""

import json
import signal
import time
import unittest

import pytest
from harness import eventually
from harness.brokers import NatsServer
from harness.brokers.nats import Client

from .faults import SinkFaults, numbered
from .receiver import Handler, WebhookFixture


def subject(request):
    return json.loads(request.body).get("subject")


class Delivery(WebhookFixture, unittest.TestCase):
    append, erase = SinkFaults.append, SinkFaults.erase

    def start(self, *namespaces):
        bridge = self.bridge(sinks={"out": self.sink(*namespaces)})
        bridge.start()
        return bridge

    def control(self, action, *more):
        eventually(lambda: self.status("out"), "the first status")
        self.first.ctl("bridge", action, f"{self.name}/out", *more)

    def received(self):
        """The last word of each event's type, and its key."""
        events = map(json.loads, self.server.bodies.get(f"/{self.name}?a=b", []))
        return [(event["type"].rpartition(".")[2], event.get("subject")) for event in events]

    def assert_entries(self, keys):
        eventually(lambda: ("appended", keys[-1]) in self.received(), "the last entry")
        self.assertEqual([key for kind, key in self.received() if kind == "appended"], keys)

    def answer(self, status, keys):
        """Respond with a status to these keys. Return the growing list of those attempts."""
        attempts = []

        def respond(request):
            if subject(request) not in keys:
                return request.accept()
            attempts.append(subject(request))
            return request.reply(status)

        self.server.respond = respond
        return attempts

    def wait_for_pause(self):
        eventually(lambda: "in a row" in str(self.status("out").get("error")), "the pause")

    def wait_until_gone(self, namespace, key):
        path = f"/v1/records/{namespace}/{key}"
        eventually(lambda: all(s.http("GET", path).status == 404 for s in self.servers), f"{key} to go", 60)

    def test_pause_takes_back_the_first_letters_of_its_run(self):
        orders, keys = self.namespace(self.name, "log"), numbered(30)
        self.answer(400, keys)
        self.append(orders, keys[:3])
        self.start(orders)
        self.dead_letters("out", 3)
        self.append(orders, keys[3:])
        self.wait_for_pause()
        self.server.respond = Handler.accept
        self.control("resume")
        self.assert_entries(keys)
        self.dead_letters("out", 0)

    def test_resume_gets_past_bad_events(self):
        orders, keys = self.namespace(self.name, "log"), numbered(12)
        self.answer(400, keys)
        self.append(orders, keys)
        self.start(orders)
        self.wait_for_pause()
        self.append(orders, ["good"])
        self.control("resume")
        self.assert_entries(["good"])
        self.dead_letters("out", 12)

    @pytest.mark.release
    def test_later_good_event_ends_the_pause_without_an_operator(self):
        orders, keys = self.namespace(self.name, "log"), numbered(12)
        self.answer(400, keys)
        self.append(orders, keys)
        bridge = self.start(orders)
        self.wait_for_pause()
        self.append(orders, ["good"])
        bridge.wait_for("running", "out")
        self.assert_entries(["good"])
        self.dead_letters("out", 12)

    def test_skip_gets_past_an_event_that_breaks_the_connection(self):
        orders = self.namespace(self.name, "log")
        self.server.respond = lambda r: setattr(r, "close_connection", True) if subject(r) == "b" else r.accept()
        self.append(orders, ["a", "b", "c"])
        self.start(orders)
        eventually(lambda: self.status("out").get("blocking"), "the blocking event")
        self.control("skip")
        self.assert_entries(["a", "c"])
        self.assertEqual(self.dead_letters("out", 1)[0]["subject"], f"{orders}@all/b")

    def test_outcomes_outlast_the_loss_of_the_feed(self):
        orders = self.namespace(self.name, "log")
        attempts = self.answer(503, ["b"])
        self.append(orders, ["a", "b", "c"])
        self.start(orders)
        eventually(lambda: attempts, "the deferral")
        self.first.stop(signal.SIGKILL)
        self.server.respond = Handler.accept
        self.put(orders, "d", 1)
        self.assert_entries(["a", "b", "c", "d"])

    def test_failures_of_the_target_do_not_restart_a_reset(self):
        menu = self.namespace(self.name, "register")
        self.append(menu, ["a", "b"])
        bridge = self.start(menu)
        eventually(lambda: bridge.metric("events_total", "out") == 2, "the first snapshot")
        bridge.stop()
        attempts = self.answer(503, ["b"])
        bridge.settings["sinks"]["out"]["snapshot"] = "again"
        bridge.start()
        eventually(lambda: len(attempts) > 3, "the retries")
        self.assertGreaterEqual(bridge.metric("failures_total", "out"), 3)
        self.crash_target()
        eventually(lambda: "cannot reach the webhook" in bridge.logs[-1].read_text(), "a failure to connect")
        self.server.respond = Handler.accept
        self.restart_target()
        eventually(lambda: ("complete", None) in self.received(), "the end of the reset")
        self.assertEqual(self.received()[2:], [("reset", None), ("updated", "a"), ("updated", "b"), ("complete", None)])

    def wait_for_reset(self):
        bodies = self.server.bodies[f"/{self.name}?a=b"]
        eventually(lambda: b"scope.complete" in bodies[-1], "the end of the reset", 90)

    def stall_in_reset(self, keys):
        """Request a snapshot of 60 kB for each key, and defer its first state."""
        menu = self.namespace(self.name, "register")
        self.append(menu, ["first"])
        bridge = self.start(menu)
        eventually(lambda: bridge.metric("events_total", "out"), "the first snapshot")
        bridge.stop()
        for key in keys:
            self.put(menu, key, "x" * 60_000)
        attempts = self.answer(503, ["first", *keys])
        bridge.settings["sinks"]["out"]["snapshot"] = "again"
        bridge.start()
        eventually(lambda: attempts, "the deferral")

    @pytest.mark.release
    def test_slow_target_finishes_a_reset_after_the_feed_has_closed(self):
        keys = numbered(340)  # This exceeds the socket buffers.
        self.stall_in_reset(keys)
        time.sleep(35)  # The sink reads ahead after 20 seconds.
        self.first.stop(signal.SIGKILL)
        self.server.respond = Handler.accept
        self.wait_for_reset()
        self.assertEqual(self.received().count(("reset", None)), 1)
        self.assertCountEqual([key for _, key in self.received()[2:-1]], ["first", *keys])

    @pytest.mark.release
    def test_restarted_reset_is_a_warning_until_it_ends(self):
        self.stall_in_reset(numbered(340))
        self.first.stop(signal.SIGKILL)
        self.server.respond = lambda r: r.reply(503) if b"scope.reset" in r.body else r.accept()
        self.start_meshd(self.first)
        eventually(lambda: "starts again" in str(self.status("out").get("warnings")), "the warning")
        self.server.respond = Handler.accept
        self.wait_for_reset()
        eventually(lambda: not self.status("out").get("warnings"), "the end of the warning")

    def test_new_sink_gets_past_erasures_before_its_snapshot(self):
        orders = self.namespace(self.name, "log")
        self.append(orders, ["erased", "kept"])
        self.erase(orders, "erased")
        request = {"namespaces": [orders], "erasures": True, "follow": False}
        eventually(lambda: b'"erasure"' in self.first.http("POST", "/v1/changes", request).body, "the erasure's end")
        self.start(orders)
        self.assert_entries(["kept"])
        self.append(orders, ["later"])
        self.assert_entries(["kept", "later"])
        self.assertEqual(self.received(), [("erased", None), ("appended", "kept"), ("appended", "later")])

    def test_entry_erased_while_it_is_held_is_not_sent(self):
        orders = self.namespace(self.name, "log")
        attempts = self.answer(503, ["a"])
        self.append(orders, ["a", "held"])
        self.start(orders)
        eventually(lambda: attempts, "the deferral")
        self.append(orders, ["buffered", "b"])
        self.control("pause")
        self.erase(orders, "held")
        self.erase(orders, "buffered")
        time.sleep(1)  # A shorter stall prompts no check.
        self.server.respond = Handler.accept
        self.control("resume")
        self.assert_entries(["a", "b"])

    def test_replay_delivers_what_expired_and_drops_what_was_replaced(self):
        orders, menu = self.namespace(self.name, "log"), self.namespace(f"{self.name}-menu", "register")
        self.answer(400, ["order", "hold", "replaced", "deleted"])
        bridge = self.start(orders, menu)
        self.append(orders, ["order"])
        self.append(menu, ["replaced", "deleted"])
        self.dead_letters("out", 3)
        self.server.respond = lambda r: r.reply(400) if b"on hold" in r.body else r.accept()
        self.first.http("PUT", f"/v1/records/{menu}/hold?ttl=3s", "on hold")
        self.first.ctl("namespace", "set", orders, "--retain=1s", "--yes", f"--keys={self.mesh.keys}")
        self.put(menu, "replaced", 2)
        self.first.http("DELETE", f"/v1/records/{menu}/deleted")
        self.dead_letters("out", 4)
        self.wait_until_gone(orders, "order")
        eventually(lambda: ("deleted", "hold") in self.received(), "the end of the hold")
        before = len(self.received())
        self.server.respond = Handler.accept
        self.control("replay", "--all")
        self.dead_letters("out", 0)
        self.assertEqual(self.received()[before:], [("appended", "order"), ("updated", "hold"), ("deleted", "hold")])
        self.assertEqual(bridge.logs[-1].read_text().count("dropped the dead letter"), 2)

    def test_start_now_means_the_first_start_even_if_the_target_is_down(self):
        orders, nats = self.namespace(self.name, "log"), NatsServer(self.sandbox)
        self.append(orders, ["before"])
        sink = {"type": "nats", "url": f"nats://127.0.0.1:{nats.port}", "stream": "NOW", "subject": "now.{key}"}
        bridge = self.bridge(sinks={"out": sink | {"namespaces": orders, "start": "now"}})
        bridge.start()
        bridge.wait_for("retrying", "out")
        self.append(orders, ["meanwhile"])
        bridge.stop(signal.SIGKILL)
        nats.start()
        bridge.start()
        bridge.wait_for("running", "out")
        bridge.stop()
        self.append(orders, ["after"])
        bridge.start()
        eventually(lambda: bridge.metric("events_total", "out"), "the last entry")
        client = Client(nats.port)
        with client.socket, client.reader:
            self.assertEqual([json.loads(body)["subject"] for body in client.bodies("NOW")], ["meanwhile", "after"])

    @pytest.mark.release
    def test_kill_repeats_at_most_one_batch(self):
        orders, keys = self.namespace(self.name, "log"), numbered(1600)
        self.append(orders, keys[:800])
        self.append(orders, keys[800:])
        self.server.respond = lambda r: bridge.process.kill() if subject(r) == keys[-1] else r.accept()
        bridge = self.start(orders)
        bridge.process.wait(90)
        self.server.respond = Handler.accept
        bridge.start()
        eventually(lambda: len(self.received()) >= len(keys), "the first repeat")
        self.assertIn(self.received()[len(keys) - 1][1], keys[-1000:])

    def test_entries_that_expired_unread_are_a_gap(self):
        orders = self.namespace(self.name, "log")
        self.append(orders, ["read"])
        bridge = self.start(orders)
        eventually(lambda: bridge.metric("events_total", "out"), "the first entry")
        bridge.stop()
        self.append(orders, numbered(7))
        self.first.ctl("namespace", "set", orders, "--retain=1s", "--yes", f"--keys={self.mesh.keys}")
        self.wait_until_gone(orders, numbered(7)[-1])
        bridge.start()
        gap = eventually(lambda: self.status("out").get("gap"), "the gap")
        self.assertIn(f"7 log entries of {orders}@all expired", str(gap))

    def test_token_for_a_prefix_delivers_and_warns_of_missed_erasures(self):
        orders = self.namespace(self.name, "log")
        bridge = self.bridge(sinks={"out": self.sink(orders)})
        grants = [f"--allow={grant}" for grant in (f"{orders}:r:order/", "meshbridge:w", "_mesh:r")]
        self.first.ctl("token", "create", *grants, "--out=prefix.token")
        bridge.settings["mesh"]["token_file"] = "prefix.token"
        self.append(orders, ["other", "order/1"])
        self.second.stop(signal.SIGKILL)
        bridge.start()
        self.assert_entries(["order/1"])
        eventually(lambda: "missed erasures" in str(self.status("out").get("warnings")), "the warning")
