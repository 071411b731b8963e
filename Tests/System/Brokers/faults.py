# SPDX-License-Identifier: Apache-2.0
"""The everyday faults of targets, which every sink and source survives. Mix these classes into a suite."""

import json
import re
from datetime import datetime
from hashlib import blake2b

from harness import ExitCode, eventually

BACKLOG = 300
ROOM = 40


def numbered(count):
    return [f"order/{number:04}" for number in range(count)]


def is_erased(event, notice):
    """The manual's rule for a consumer of CloudEvents, without the clause for wrong clocks."""
    erased = notice["data"]

    def matches(target):
        rest = bytes.fromhex(erased["salt"]) + event["subject"].encode()[: target.get("prefix")]
        data = bytes.fromhex(erased["domain"]) + len(rest).to_bytes(8, "little") + rest
        return blake2b(data, digest_size=32).hexdigest() == target["hash"]

    is_earlier = round(datetime.fromisoformat(event["time"]).timestamp() * 1000) <= erased["before_ms"]
    return event["source"] == notice["source"] and is_earlier and any(map(matches, erased["targets"]))


def archived_keys(bodies):
    """The keys that remain in an archive of these CloudEvents."""
    archive = []
    for event in map(json.loads, bodies):
        if event["type"] == "holdfast.scope.erased":
            archive = [kept for kept in archive if not is_erased(kept, event)]
        elif event["type"] in ("holdfast.entry.appended", "holdfast.record.updated"):
            archive.append(event)
    return {event["subject"] for event in archive}


class SinkFaults:
    """These tests count with `events()`, which must list repeats, in the order of arrival."""

    def ordered_sink(self, namespace):
        """Like `sink`, for a destination that has one order, such as a topic with one partition."""
        return self.sink(namespace)

    def limit(self, sink, room):
        """Make the target full after `room` events. Each call of the returned function makes room for more."""
        raise NotImplementedError

    def deny(self, sink):
        """Give the sink credentials that may not write, until the returned function is called."""
        raise NotImplementedError

    def recreate(self, sink):
        """Delete the running sink's queue, stream or table, and create it empty or leave that to the bridge."""
        raise NotImplementedError

    def erasable_sink(self, *namespaces):
        """Like `sink`, with the settings under which the target retains values."""
        return self.sink(*namespaces)

    def retained_keys(self):
        """The keys whose values remain at the target or, behind a queue, in `archived_keys`."""
        return set(self.state())

    def append(self, namespace, keys):
        writes = [{"op": "put", "key": key, "value": "x" * 20_000 if key == "large" else key} for key in keys]
        response = self.first.http("POST", "/v1/batch?ack=site:2&wait=30s", {"namespace": namespace, "writes": writes})
        self.assertEqual(response.status, 200, response.body)

    def arrivals(self):
        return [event.key for event in self.events()]

    def assert_delivered(self, bridge, keys, repeats=0, letters=0):
        """Require the first arrivals to be `keys`, in order."""
        self.assert_becomes(lambda: set(self.arrivals()), set(keys))
        bridge.wait_for("running", "out")
        arrivals = self.arrivals()
        self.assertEqual(list(dict.fromkeys(arrivals)), keys)
        self.assertLessEqual(len(arrivals) - len(keys), repeats if self.allows_duplicates else 0, "duplicates")
        self.dead_letters("out", letters, bridge.settings["name"])

    def wait_for_error(self, connector):
        return eventually(lambda: self.status(connector).get("error"), "an error in the status", 60)

    def test_full_target_slows_the_sink_down(self):
        orders, keys = self.namespace(self.name, "log"), numbered(BACKLOG)
        sink = self.ordered_sink(orders)
        make_room = self.limit(sink, ROOM)
        self.append(orders, keys)
        bridge = self.bridge(sinks={"out": sink})
        bridge.start()
        self.wait_for_error("out")

        def is_drained():
            make_room()
            return len(set(self.arrivals())) == len(keys)

        eventually(is_drained, "the backlog", 90)
        self.assert_delivered(bridge, keys)

    def test_refused_entry_keeps_the_others_in_order(self):
        orders, keys = self.namespace(self.name, "log"), numbered(60)
        sink = self.ordered_sink(orders)
        self.addCleanup(self.refuse_entry(sink))
        self.append(orders, [*keys[:30], "large", *keys[30:]])
        bridge = self.bridge(sinks={"out": sink})
        bridge.start()
        self.assert_delivered(bridge, keys, letters=1)

    def refuse_entry(self, sink):
        """Like `refuse_large`, beside keys that start with 'order/'."""
        return self.refuse_large(sink)

    def test_wrong_credentials_keep_the_backlog(self):
        orders, keys = self.namespace(self.name, "log"), numbered(60)
        sink = self.ordered_sink(orders)
        allow = self.deny(sink)
        self.append(orders, keys)
        bridge = self.bridge(sinks={"out": sink})
        bridge.start()
        try:
            self.wait_for_error("out")
            self.assertEqual((self.arrivals(), bridge.metric("dead_letters", "out")), ([], 0))
        finally:
            allow()
        self.first.ctl("bridge", "resume", f"{self.name}/out")
        self.assert_delivered(bridge, keys)

    def test_recreated_destination_receives_all_later_entries(self):
        orders, keys = self.namespace(self.name, "log"), numbered(60)
        earlier, later = keys[:20], keys[20:]
        sink = self.ordered_sink(orders)
        bridge = self.bridge(sinks={"out": sink})
        bridge.start()
        self.append(orders, earlier)
        self.assert_delivered(bridge, earlier)
        self.recreate(sink)
        self.append(orders, later)
        # A sink with its progress at the target refills it. The consumer of any other has the earlier entries.
        self.assert_delivered(bridge, keys, repeats=len(later))

    def test_erasure_during_an_outage_reaches_the_target(self):
        orders, people = self.namespace(self.name, "log"), self.namespace(f"{self.name}-people", "register")
        self.append(orders, ["order/erased", "order/kept"])
        self.append(people, ["person/erased", "person/kept"])
        bridge = self.bridge(sinks={"out": self.erasable_sink(orders, people)})
        bridge.start()
        self.assert_becomes(self.retained_keys, {"order/erased", "order/kept", "person/erased", "person/kept"})
        self.crash_target()
        try:
            self.erase(orders, "order/erased")
            bridge.wait_for("retrying", "out")
            bridge.stop()
            self.erase(people, "person/erased")
            self.assertEqual(self.first.ctl("erasures", check=False).returncode, ExitCode.DEGRADED)
        finally:
            self.restart_target()
        bridge.start()
        self.assert_becomes(self.retained_keys, {"order/kept", "person/kept"})
        self.first.ctl("erasures", "--wait=50")

    def erase(self, namespace, key):
        self.first.ctl("erase", namespace, key, "--yes", f"--keys={self.mesh.keys}")
        path = f"/v1/records/{namespace}/{key}"
        eventually(lambda: all(s.http("GET", path).status == 404 for s in self.servers), "the erasure")


class StorageFaults:
    """For the sinks among SinkFaults whose target stores the values."""

    def other_place(self):
        """The settings that move the sink to another table, subject or topic."""
        raise NotImplementedError

    def erasure_states(self):
        """The states of the connectors for each erasure of this test, the oldest first."""
        listed = self.first.admin("GET", "/v1/erasures").json()["erasures"]
        own = sorted((e["before_ms"], e["id"]) for e in listed if e["scope"].startswith(f"{self.name}@"))
        views = [self.first.admin("GET", f"/v1/erasures/{erasure}").json() for _, erasure in own]
        return [sorted(connector["state"] for connector in view.get("connectors", [])) for view in views]

    def reload(self, bridge, **sinks):
        bridge.settings["sinks"] = sinks
        bridge.file.write_text(json.dumps(bridge.settings))
        self.first.ctl("bridge", "reload", self.name)

    def forget_as_advised(self, bridge):
        self.first.ctl(*re.findall("then run: meshctl (.*)", bridge.logs[-1].read_text())[-1].split())

    def test_erasure_waits_for_an_earlier_place_and_reaches_it_when_the_sink_returns(self):
        people = self.namespace(self.name, "log")
        self.append(people, ["person/early", "person/erased", "person/kept"])
        sink = self.erasable_sink(people)
        bridge = self.bridge(sinks={"out": sink})
        bridge.start()
        self.erase(people, "person/early")
        self.assert_becomes(self.retained_keys, {"person/erased", "person/kept"})
        self.assert_becomes(self.erasure_states, [["done"]])
        self.reload(bridge, out=sink | self.other_place())
        self.erase(people, "person/erased")
        self.assert_becomes(self.erasure_states, [["done", "done"], ["done", "pending"]])
        self.assertIn("person/erased", self.retained_keys())
        self.assertIn("erasures no longer reach the", self.first.ctl("bridge", "status", check=False).stdout)
        bridge.stop()
        bridge.settings["sinks"] = {"out": sink}
        bridge.start()
        self.assert_becomes(self.erasure_states, [["done", "done"]] * 2)
        self.assertEqual(self.retained_keys(), {"person/kept"})
        self.forget_as_advised(bridge)
        self.assertEqual(self.erasure_states(), [["done"]] * 2)


class SourceFaults:
    def recreate_source(self, source):
        """Delete the running source's queue, consumer or session. Return once the broker keeps new messages for it."""
        raise NotImplementedError

    def logged_keys(self, namespace):
        """The keys of a log in the order of their writes."""
        pages = self.first.http("POST", "/v1/changes", {"namespaces": [namespace], "follow": False}).body.splitlines()
        return [event["key"] for page in pages for event in json.loads(page)["events"] if event["type"] == "change"]

    def test_read_only_token_leaves_the_messages_with_the_broker(self):
        orders, keys = self.namespace(self.name, "log"), numbered(30)
        bridge = self.start_source(orders)
        bridge.stop()
        for key in keys:
            self.send(key=key)
        mesh = bridge.settings["mesh"]
        writer = mesh["token_file"]
        del mesh["url"][1:]
        for number, more in enumerate([[], ["--allow=meshbridge:w"]]):
            mesh["token_file"] = f"{self.name}-reader{number}.token"
            self.first.ctl("token", "create", "--allow=*:r", "--allow=_mesh:r", *more, f"--out={mesh['token_file']}")
            bridge.start()
            eventually(lambda: "forbidden" in bridge.logs[-1].read_text(), "the refusal in the log", 60)
            bridge.stop()
        mesh["token_file"] = writer
        bridge.start()
        self.assert_becomes(lambda: self.logged_keys(orders), keys)
        self.dead_letters("in", 0)

    def test_source_follows_its_recreated_queue(self):
        orders, keys = self.namespace(self.name, "log"), numbered(20)
        bridge = self.start_source(orders)
        self.send(key=keys[0])
        self.assert_becomes(lambda: bridge.metric("events_total", "in"), 1)
        self.recreate_source(bridge.settings["sources"]["in"])
        for key in keys[1:]:
            self.send(key=key)
        self.assert_becomes(lambda: self.logged_keys(orders), keys)
