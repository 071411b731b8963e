# SPDX-License-Identifier: Apache-2.0
"""The tests that every target passes. Each test_TARGET.py adapts them with the target's usual Python client."""

import base64
import collections
import contextlib
import json
import re
import signal
import sys
import threading
import time
from urllib.parse import quote

import pytest
import yaml
from harness import TOP, ExitCode, Mesh, Sandbox, eventually
from harness.brokers import Bridge, Certificates
from harness.levels import is_soak

KILL_ROUNDS = 10 if is_soak() else 1
# Each round restarts the target. RabbitMQ needs 10 s of processor time for that, or 80 s on a busy machine.
KILL_TIMEOUT = 480 + 120 * KILL_ROUNDS
CONFINED = [TOP / "tools/packaging/tests/confine.py", TOP / "tools/packaging/bridge/meshbridge.service"]
MANUAL = TOP / "Sources/Documentation"
# Syntax of SQL, NATS, MQTT, AMQP and HTTP, and two spellings of one letter.
HOSTILE_KEYS = ["k/'); DROP TABLE x; --", "k/a.*.>", "k/+/#", "k/a b\r\nPUB x 0", 'k/"\\{key}', "k/\u00e9", "k/e\u0301"]
DELETED = "deleted"

Event = collections.namedtuple("Event", "id namespace key value")


def from_cloud_event(body):
    """Return the change that a CloudEvent describes, or None for a marker."""
    event = json.loads(body)
    assert event["specversion"] == "1.0" and event["source"].startswith("holdfast://"), event
    if event["type"].startswith("holdfast.scope."):
        return None
    value = DELETED if event["type"] in ("holdfast.record.deleted", "holdfast.record.erased") else event.get("data")
    if "data_base64" in event:
        value = base64.b64decode(event["data_base64"])
    elif event.get("datacontenttype", "").startswith("text/"):
        value = value.encode()
    return Event(event["id"], event["namespace"], event["subject"], value)


@contextlib.contextmanager
def continuously(step):
    """Call step(0), step(1) and so on in a thread. Yield the list of the numbers that are done."""
    done, stop, errors = [], threading.Event(), []

    def loop():
        try:
            while not stop.wait(0.03):
                step(len(done))
                done.append(len(done))
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=loop, daemon=True)
    thread.start()
    try:
        yield done
    finally:
        stop.set()
        thread.join()
    if errors:
        raise errors[0]


class Fixture:
    """Two linked central servers and one target, shared by a class. `self.name` is unique to a test."""

    @classmethod
    def start_target(cls):
        """Start the server as cls.server."""
        raise NotImplementedError

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.tls = Certificates(cls.sandbox)
        cls.mesh = Mesh(cls.sandbox)
        cls.first, cls.second = cls.servers = [cls.mesh.join(name) for name in ("first", "second")]
        for server in cls.servers:
            cls.start_meshd(server)
        cls.namespace("meshbridge", "register", "site")
        cls.start_target()
        cls.count = 0

    @classmethod
    def start_meshd(cls, server):
        server.start("--mesh-seeds", (cls.second if server is cls.first else cls.first).address)

    @classmethod
    def namespace(cls, name, merge, audience="all"):
        cls.mesh.namespace(cls.first, name, merge, audience)
        eventually(lambda: cls.second.http("GET", f"/v1/records/{name}").status == 200, f"the namespace {name}")
        return name

    def setUp(self):
        type(self).count += 1
        self.name = f"t{self.count}"
        self.addCleanup(lambda: [self.start_meshd(s) for s in self.servers if s.process.poll() is not None])

    def bridge(self, name=None, **connectors):
        bridge = Bridge(name or self.name, self.servers, **connectors)

        def end():
            if bridge.logs:
                bridge.stop(signal.SIGKILL)
            # pytest shows this only after a failure.
            print(f"\n{self.id()}", *(log.read_text()[-1500:] for log in bridge.logs), sep="\n", file=sys.stderr)

        self.addCleanup(end)
        return bridge

    def crash_target(self):
        self.server.stop()

    def restart_target(self):
        self.server.start()

    def put(self, namespace, key, value, headers=None):
        """Write through any server that is up."""
        headers = {"Idempotency-Key": f"{namespace}/{time.monotonic_ns()}", **(headers or {})}

        def written():
            for server in self.servers:
                with contextlib.suppress(OSError):
                    response = server.http("PUT", f"/v1/records/{namespace}/{quote(key)}", value, headers)
                    assert response.status < 300 or response.status >= 500, response.body
                    if response.status < 300:
                        return True

        eventually(written, f"the write of {key}")

    def records(self, namespace, server=None):
        path = f"/v1/records/{namespace}"
        lines = (server or self.second).http("GET", path, None, {"Accept": "application/x-ndjson"}).body.splitlines()
        records = [json.loads(line) for line in lines]
        self.assertEqual([record["key"] for record in records if record.get("twin")], [], "written twice")
        return sorted((record["key"], record.get("text")) for record in records)

    def status(self, connector):
        connectors = json.loads(self.first.ctl("bridge", "status", "-o", "json", check=False).stdout)["connectors"]
        return next((c for c in connectors if (c["bridge"], c["connector"]) == (self.name, connector)), {})

    def pause(self, connector):
        """meshctl knows a connector from its first report, which can follow its first records."""
        eventually(lambda: self.status(connector), "the first report")
        self.first.ctl("bridge", "pause", f"{self.name}/{connector}")

    def dead_letters(self, connector, count, bridge=None):
        name = f"{bridge or self.name}/{connector}"

        def listed():
            result = self.first.ctl("bridge", "dead-letters", name, "-o", "json", check=False)
            return json.loads(result.stdout)["dead_letters"] if result.returncode == ExitCode.SUCCESS else None

        eventually(lambda: (letters := listed()) is not None and len(letters) == count, f"{count} dead letters")
        return listed()

    def state(self):
        return {key: value for key, value in {e.key: e.value for e in self.events()}.items() if value != DELETED}

    def assert_becomes(self, probe, expected):
        with contextlib.suppress(AssertionError):
            eventually(lambda: probe() == expected, "the expected state", 90)
        self.assertEqual(probe(), expected)

    def kill_everything(self, bridge, connector, arrived):
        """Kill the bridge, the target and each meshd in turn. `arrived` must grow after each."""

        def advance(what):
            before = arrived()
            eventually(lambda: arrived() >= before + 10, f"progress {what}", 120)

        advance("at the start")
        for _ in range(KILL_ROUNDS):
            bridge.stop(signal.SIGKILL)
            bridge.start()
            advance("after a kill of the bridge")
            self.crash_target()
            try:
                bridge.wait_for("retrying", connector)
            finally:
                self.restart_target()
            bridge.wait_for("running", connector)
            advance("after a kill of the target")
            for server in self.servers:
                server.stop(signal.SIGKILL)
                advance(f"without the server {server.name}")
                self.start_meshd(server)


class SinkSuite(Fixture):
    allows_duplicates = True
    has_tls = True

    def sink(self, *namespaces):
        """Prepare the target for self.name, and return the sink's settings."""
        raise NotImplementedError

    def events(self):
        """All events that the target holds for self.name, in order."""
        raise NotImplementedError

    def refuse_large(self, sink):
        """Make the target refuse the key 'large', which has 20 kB, until the returned function is called."""
        raise NotImplementedError

    def prepare_example(self):
        """Prepare the target for the manual's example, and return the port to use instead of the usual one."""
        return self.server.port

    def test_snapshot_and_changes_arrive_unaltered_under_the_units_filter(self):
        menu, other = self.namespace(self.name, "register"), self.namespace(f"{self.name}-other", "register")
        expected = {key: {"key": key} for key in HOSTILE_KEYS} | {"k/nul": "a\0b", "k/big": 2**63 + 1, "k/gone": 1}
        for key, value in expected.items():
            self.put(menu, key, value)
        self.put(menu, "outside", 1)
        self.put(other, "k/other", 1)
        bridge = self.bridge(sinks={"out": self.sink(menu) | {"prefix": "k/"}})
        bridge.start(*CONFINED)
        self.assert_becomes(self.state, expected)

        self.put(menu, "k/binary", b"\xff\0", {"Content-Type": "image/png"})
        self.put(menu, "k/text", "gr\u00fcn".encode(), {"Content-Type": "text/plain"})
        self.put(menu, "k/big", [2])
        self.first.http("DELETE", f"/v1/records/{menu}/k/gone")
        expected |= {"k/binary": b"\xff\0", "k/text": "gr\u00fcn".encode(), "k/big": [2]}
        del expected["k/gone"]
        self.assert_becomes(self.state, expected)

        # A clean stop stores the progress, so nothing is repeated.
        eventually(lambda: bridge.metric("events_total", "out") >= len(expected) + 3, "the last acknowledgement")
        self.assertEqual(bridge.stop(), ExitCode.SUCCESS)
        eventually(lambda: self.status("out").get("state") == "stopped", "the last status")
        self.put(menu, "k/last", 1)
        bridge.start()
        self.assert_becomes(self.state, expected | {"k/last": 1})
        self.assert_becomes(lambda: bridge.metric("events_total", "out"), 1)

    @pytest.mark.soak_too
    @pytest.mark.timeout(KILL_TIMEOUT)
    def test_no_log_entry_is_lost_to_kills(self):
        orders = self.namespace(self.name, "log", "site")
        bridge = self.bridge(sinks={"out": self.sink(orders)})
        bridge.start()
        with continuously(lambda number: self.put(orders, f"order/{number}", {"n": number})) as written:
            self.kill_everything(bridge, "out", lambda: len(self.state()))
        self.assert_becomes(self.state, {f"order/{number}": {"n": number} for number in written})
        events = self.events()
        self.assertEqual(len({(event.id, event.key) for event in events}), len(written), "ids differ")
        self.assertEqual(len({event.id for event in events}), len(written))
        if not self.allows_duplicates:
            self.assertEqual(len(events), len(written))

    def test_refused_event_blocks_nothing_and_can_be_replayed(self):
        menu = self.namespace(self.name, "register")
        sink = self.sink(menu)
        allow = self.refuse_large(sink)
        values = {"before": 1, "large": "x" * 20_000, "after": 2}
        for key, value in values.items():
            self.put(menu, key, value)
        bridge = self.bridge(sinks={"out": sink})
        bridge.start()
        self.assert_becomes(self.state, {"before": 1, "after": 2})
        [letter] = self.dead_letters("out", 1)
        self.assertEqual(letter["subject"], f"{menu}@all/large")

        bridge.stop()
        allow()
        bridge.start()
        self.first.ctl("bridge", "replay", f"{self.name}/out", letter["id"])
        self.assert_becomes(self.state, values)
        self.dead_letters("out", 0)
        self.assert_becomes(lambda: bridge.metric("dead_letters", "out"), 0)

    @pytest.mark.release
    def test_idle_connectors_stay_connected_and_store_no_progress(self):
        menu = self.namespace(self.name, "register")
        sources = {"in": self.source() | {"namespace": menu, "key": "in"}} if isinstance(self, SourceSuite) else {}
        bridge = self.bridge(sinks={"out": self.sink(menu)}, sources=sources)
        self.put(menu, "soup", 1)
        bridge.start()
        self.assert_becomes(lambda: bridge.metric("events_total", "out"), 1)

        def progress():
            return self.first.http("GET", f"/v1/records/meshbridge?prefix=progress/{self.name}/").json()["records"]

        def is_stored():
            """Whether the feed has nothing to add to the journal in the mesh."""
            scopes = collections.defaultdict(dict)
            for record in progress():
                checkpoint = json.loads(record["text"].partition("\n")[2])
                for scope, entries in (checkpoint.get("snapshot") or checkpoint["update"])["scopes"].items():
                    scopes[scope] |= entries
            entries = {name: value for name, value in scopes[f"{menu}@all"].items() if value is not None}
            request = {"namespaces": [menu], "follow": False, "progress": {"scopes": {f"{menu}@all": entries}}}
            pages = self.first.http("POST", "/v1/changes", request).body.splitlines() if entries else []
            return pages and not any(json.loads(page)["progress"]["scopes"] for page in pages)

        # The other sinks keep their progress in the target.
        if self.allows_duplicates:
            eventually(is_stored, "the stored progress")
        before = [record["etag"] for record in progress()]
        time.sleep(90)  # Longer than every heartbeat timeout.
        self.assertEqual([record["etag"] for record in progress()], before)
        for connector in ["out", *sources]:
            self.assertEqual(bridge.metric("failures_total", connector), 0)
            self.assertLess(time.time() - self.status(connector)["updated_ms"] / 1000, 60)

    def test_example_of_the_manual(self):
        target = type(self).__module__.rpartition(".test_")[2].rstrip("0123456789")
        page = (MANUAL / self.page).read_text()
        example = next(text for text in re.findall(r"```yaml\n(.*?)```", page, re.DOTALL) if f"type: {target}" in text)
        connectors = yaml.safe_load(re.sub(r"localhost:\d+", f"localhost:{self.prepare_example()}", example))
        self.put(self.namespace("orders", "log", "site"), "1", {"cents": 450})
        self.namespace("prices", "register")
        bridge = self.bridge(**connectors)
        bridge.start()
        self.assert_becomes(lambda: bridge.metric("events_total", "orders"), 1)
        self.assertEqual(bridge.metric("dead_letters", "orders"), 0)
        if "sources" in connectors:
            bridge.wait_for("running", "prices")
            self.name = "prices"
            self.publish(b"450")
            self.assert_becomes(lambda: [value for _, value in self.records("prices")], ["450"])

    def test_check_verifies_the_certificate_and_the_password(self):
        sink = self.sink(self.namespace(self.name, "log"))
        bridge = self.bridge(sinks={"out": sink})
        result = bridge.check()
        self.assertEqual(result.returncode, ExitCode.SUCCESS, result.stdout)
        faults = {"address": {"url": sink["url"].rpartition(":")[0] + ":1"}}
        if self.has_tls:
            faults["authority"] = {"ca_file": str(self.tls.other)}
            faults["host name"] = {"url": sink["url"].replace("localhost", "127.0.0.1")}
        if "password_file" in sink:
            faults["password"] = {"password_file": f"{self.name}.token"}
        bridge.settings["sinks"] = {name.replace(" ", "-"): sink | fault for name, fault in faults.items()}
        result = bridge.check()
        self.assertEqual(
            (result.returncode, result.stdout.count("failed  sink")), (ExitCode.ERROR, len(faults)), result.stdout
        )


class ExactlyOnceSuite(SinkSuite):
    allows_duplicates = False

    @pytest.mark.soak_too
    def test_backlog_arrives_once_despite_kills_in_the_middle(self):
        orders, count = self.namespace(self.name, "log", "site"), 2000 * (1 + KILL_ROUNDS)
        for start in range(0, count, 1000):
            writes = [{"op": "put", "key": f"{number}", "value": number} for number in range(start, start + 1000)]
            self.first.http("POST", "/v1/batch?ack=site:2&wait=30s", {"namespace": orders, "writes": writes})
        bridge = self.bridge(sinks={"out": self.sink(orders)})
        for _ in range(KILL_ROUNDS + 1):
            bridge.start()
            bridge.wait_for("running", "out")
            bridge.stop(signal.SIGKILL)
            bridge.settings["mesh"]["url"].reverse()  # The next start reads from the other server.
        bridge.start()
        self.put(orders, "last", count)
        eventually(lambda: len(self.state()) > count, "the backlog", 300)
        self.assertEqual(sorted(event.value for event in self.events()), list(range(count + 1)))


class SourceSuite(SinkSuite):
    def source(self):
        """Prepare the topic self.name, and return the settings of a source that reads it."""
        raise NotImplementedError

    def publish(self, body):
        """Publish bytes to the topic self.name, and wait for the broker's acknowledgement."""
        raise NotImplementedError

    def loop(self, namespace):
        """The settings of a sink and a source on the topic self.name."""
        raise NotImplementedError

    def send(self, **members):
        def sent():
            with contextlib.suppress(Exception):  # Each client has its own errors for a broker that is down.
                self.publish(json.dumps(members).encode())
                return True

        eventually(sent, "the broker to accept a message", 180)

    def start_source(self, namespace, **more):
        bridge = self.bridge(sources={"in": self.source() | {"namespace": namespace, "key": "{json.key}"} | more})
        bridge.start(*CONFINED)
        bridge.wait_for("running", "in")
        return bridge

    @pytest.mark.soak_too
    @pytest.mark.timeout(KILL_TIMEOUT)
    def test_no_message_is_lost_or_written_twice_despite_kills(self):
        orders = self.namespace(self.name, "log", "site")
        bridge = self.start_source(orders, concurrency=4)

        def arrived():
            return len(self.records(orders, next(s for s in self.servers if s.process.poll() is None)))

        with continuously(lambda number: self.send(key=f"order/{number}")) as sent:
            self.kill_everything(bridge, "in", arrived)
        expected = sorted((f"order/{n}", json.dumps({"key": f"order/{n}"})) for n in sent)

        for server in self.servers:
            self.assert_becomes(lambda server=server: self.records(orders, server), expected)
        self.assertEqual(bridge.metric("dead_letters", "in"), 0)

    def test_message_is_acknowledged_only_once_durable_and_counts_once(self):
        stock, witness = self.namespace(self.name, "counter", "site"), self.namespace(f"{self.name}-seen", "log")
        increments = {"operation": "increment", "amount": "{json.by}", "id": "{json.id}", "ack": "site:2"}
        bridge = self.start_source(stock, **increments)
        self.second.stop(signal.SIGKILL)
        self.send(key="shirt", by=5, id=1)
        bridge.wait_for("retrying", "in")
        bridge.stop(signal.SIGKILL)

        # The broker still has the message: a source that writes elsewhere receives it.
        self.start_meshd(self.second)
        counting = bridge.settings["sources"]["in"]
        elsewhere = {name: value for name, value in counting.items() if name not in increments}
        bridge.settings["sources"] = {"in": elsewhere | {"namespace": witness}}
        bridge.start()
        eventually(lambda: self.records(witness), "the redelivery", 90)
        bridge.stop()

        bridge.settings["sources"] = {"in": counting}
        bridge.start()
        self.send(key="shirt", by=5, id=1)
        self.send(key="shirt", by=100, id=2)
        self.assert_becomes(lambda: self.first.http("GET", f"/v1/records/{stock}/shirt").json(), {"value": 105})

    def test_bad_messages_block_nothing_and_can_be_replayed(self):
        prices = self.namespace(self.name, "register")
        self.first.admin("PUT", f"/v1/schemas/{prices}", {"properties": {"cents": {"type": "integer"}}})
        self.start_source(prices)
        self.publish(b"\xff not JSON")
        self.send(key="../up")
        self.send(key="large", padding="x" * 200_000)
        self.send(key="refused", cents="four")
        for cents in (1, 2, 1):
            self.send(key="soup", cents=cents)
        self.send(key="last", cents=3)
        expected = [("last", '{"key": "last", "cents": 3}'), ("soup", '{"key": "soup", "cents": 1}')]
        self.assert_becomes(lambda: self.records(prices), expected)
        letters = self.dead_letters("in", 4)
        [large] = [letter["id"] for letter in letters if "the limit is 65536" in letter["reason"]]
        shown = json.loads(self.first.ctl("bridge", "dead-letters", f"{self.name}/in", large).stdout)
        self.assertEqual(json.loads(shown["text"]), {"key": "large", "padding": "x" * 200_000})

        self.first.admin("DELETE", f"/v1/schemas/{prices}")
        self.first.ctl("bridge", "replay", f"{self.name}/in", "--all")
        self.assert_becomes(lambda: [key for key, _ in self.records(prices)], ["last", "refused", "soup"])
        self.dead_letters("in", 3)
        self.first.ctl("bridge", "discard", f"{self.name}/in", "--all", "--yes")
        self.dead_letters("in", 0)

    def test_source_and_sink_on_one_topic_do_not_loop(self):
        prices = self.namespace(self.name, "register")
        sink, source = self.loop(prices)
        bridge = self.bridge(sinks={"out": sink}, sources={"in": source | {"namespace": prices, "key": "{json.key}"}})
        bridge.start()
        for connector in ("in", "out"):
            bridge.wait_for("running", connector)
        self.put(prices, "from-mesh", {"key": "looped"})
        self.send(key="from-broker")
        eventually(lambda: bridge.metric("events_total", "in") >= 2, "the source to see both")
        self.put(prices, "last", {"key": "looped"})
        self.assert_becomes(lambda: [key for key, _ in self.records(prices)], ["from-broker", "from-mesh", "last"])
        self.assert_becomes(lambda: [bridge.metric("events_total", name) for name in ("in", "out")], [3, 2])
        self.assertEqual(bridge.metric("dead_letters", "in"), 0)
