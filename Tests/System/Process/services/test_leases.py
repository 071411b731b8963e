# SPDX-License-Identifier: Apache-2.0
"""Leases and consumers on real servers. LeaseTests has the rules."""

import json
import signal
import threading
import time
from contextlib import suppress
from pathlib import Path

import pytest
from harness import ExitCode, eventually

from ..tooling.node import Node, problem, refusal


class Consumer(threading.Thread):
    """The loop of a client. Its handler fails for keys that start with `bad`."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.server = server
        self.handled = []
        self.ids = []
        self.fence = None
        self.ending = threading.Event()
        self.start()

    def run(self):
        request = {"instance": self.name, "namespace": "orders"}
        report = {}
        while not self.ending.is_set():
            try:
                response = self.server.post("/v1/leases/kitchen/events", request | report)
            except OSError:
                return
            if response.status == 503:
                # The server may not have taken the report, and would deliver the event again without it.
                time.sleep(0.1)
                continue
            report = {}
            self.fence = response.json().get("fence")
            if event := response.json().get("event"):
                key = event["record"]["key"]
                self.ids.append(event["id"])
                self.handled.append((key, event["repeat"]))
                failure = {"failed": {"id": event["id"], "error": "out of paper"}}
                report = failure if key.startswith("bad") else {"done": event["id"]}
        self.server.http("DELETE", f"/v1/leases/kitchen?instance={self.name}")

    def stop(self):
        self.ending.set()
        self.join()


def leases(server, *flags):
    return json.loads(server.attempt("lease", "list", "-o", "json", *flags).stdout)["leases"]


def is_running(process_id):
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{process_id}/stat").read_text().split()[2] != "Z"
    return False


@pytest.fixture
def shop(centre):
    centre.namespace("orders", "log", "site")
    a = centre.add("a", "york")
    b = Node(centre.mesh, "b", f"--mesh-seeds={centre.address},{a.address}", ticket=centre.mesh.ticket("b", "york"))
    for server, other in ((a, "b"), (b, "a")):
        server.wait_for_states(other, "alive")
        eventually(lambda server=server: server.get("/readyz").status == 200, "a ready server")
    return a, b


def test_a_standby_resumes_after_a_paused_server_and_the_centre_tidies_up(centre, shop):
    a, b = shop
    b.put("orders/before", {})
    a.wait_for_body("orders/before", b"{}")
    first = Consumer(a)
    eventually(lambda: first.handled, "the first event")
    standby = Consumer(b)
    b.put("orders/bad", {})
    b.put("orders/after", {})
    [failed] = eventually(lambda: [e for lease in leases(b) for e in lease["failed"]], "the failed event at b")
    eventually(lambda: leases(b)[0].get("backlog") == 0, "the progress at b")
    assert first.handled == [("before", False), ("bad", False), *[("bad", True)] * 3, ("after", False)]
    assert (standby.handled, leases(a)[0]["failed"]) == ([], [{**failed, "key": "bad", "error": "out of paper"}])

    fence = first.fence
    a.process.send_signal(signal.SIGSTOP)
    eventually(lambda: standby.handled, "the takeover")
    assert standby.fence > fence
    b.put("orders/fresh", {})
    eventually(lambda: len(standby.handled) == 2, "the next event")
    assert standby.handled == [("bad", True), ("fresh", False)]
    a.process.send_signal(signal.SIGCONT)
    first.stop()
    assert len(first.handled) == 6

    centre.wait_for_output("sites", "the service kitchen at york/b keeps failing on 1 event")
    centre.ctl("lease", "drop", "kitchen", failed["id"], "--site=york")
    eventually(lambda: centre.attempt("lease", "list", "--site=york").returncode == 0, "the drop")
    retire = ("lease", "retire", "kitchen", "--site=york", "--confirm=kitchen")
    assert "still running" in refusal(centre.attempt(*retire))
    standby.stop()
    eventually(lambda: centre.attempt(*retire).returncode == 0, "the retirement")
    eventually(lambda: leases(a) == leases(b) == [], "the retirement at the site")


def test_retiring_needs_every_server_of_the_site_and_closing_names_the_failed_events(centre, shop):
    a, b = shop
    consumer = Consumer(a)
    a.put("orders/bad", {})
    eventually(lambda: [e for lease in leases(centre, "--site=york") for e in lease["failed"]], "the failed event")
    assert centre.attempt("lease", "list", "--site=*", "-o", "name").stdout == "york/kitchen\n"
    consumer.stop()
    eventually(lambda: leases(centre, "--site=york")[0]["state"] == "vacant", "the release")
    retire = ("lease", "retire", "kitchen", "--confirm=kitchen")
    b.kill()
    assert "nothing was retired" in a.attempt(*retire).stderr
    assert "nothing was retired" in centre.attempt(*retire, "--site=york").stderr
    assert leases(a)[0]["failed"]

    b.start()
    centre.wait_for_states("b", "alive")
    closed = centre.ctl("site", "close", "york", "--keys=keys", "--confirm=york")
    assert "kitchen may leave events unhandled" in closed.stdout
    assert "the closed site york still has leases" in centre.ctl("lease", "list", "--site=*").stderr
    centre.ctl(*retire, "--site=york")
    assert "york" not in centre.ctl("lease", "list", "--site=*").stderr
    assert leases(centre, "--site=york") == []


@pytest.mark.root
def test_a_lease_on_a_full_disk_is_not_listed_as_held(centre, sandbox):
    centre.namespace("orders", "log", "site")
    disk = sandbox.path / "a"
    disk.mkdir()
    sandbox.run("/bin/mount", "-t", "tmpfs", "-o", "size=16m,mode=700", "none", disk)
    try:
        a = centre.add("a", "york", "--store-volatile")
        consumer = Consumer(a)
        eventually(lambda: [lease["state"] for lease in leases(centre, "--site=york")] == ["held"], "the lease")
        centre.namespace("photos", "register", "site")
        eventually(lambda: a.put("photos/0").status == 201, "the namespace")
        assert any(a.put(f"photos/{number}", b"x" * 60_000).status == 507 for number in range(1, 400))
        consumer.stop()
        eventually(lambda: leases(a)[0]["state"] == "vacant", "the server's own view")
        eventually(lambda: leases(centre, "--site=york")[0]["state"] != "held", "the centre's view")
    finally:
        sandbox.run("/bin/umount", "--lazy", disk)


class TestLeaseRun:
    @staticmethod
    def start(server, name):
        """Run a program that ignores SIGTERM, and appends its process ID and fence to a file."""
        path = server.sandbox.path / name
        path.touch()
        script = f"trap '' TERM; trap 'exit 7' USR1; echo $$ $MESH_FENCE >> {path}; while :; do sleep 0.1; done"
        arguments = ("lease", "run", name, f"--data={server.data}", "--", "sh", "-c", script)
        runner = server.sandbox.spawn("meshctl", *arguments, log=path.with_suffix(f".{time.monotonic_ns()}"))
        return runner, lambda: [tuple(map(int, line.split())) for line in path.read_text().splitlines()]

    @pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
    def test_the_program_has_ended_before_the_next_one_starts(self, server, fault):
        first, runs = self.start(server, fault.name)
        [(program, fence)] = eventually(runs, "the first program")
        second, _ = self.start(server, fault.name)
        first.send_signal(fault)
        [(_, next_fence)] = eventually(lambda: runs()[1:], "the second program")
        assert not is_running(program) and next_fence > fence
        second.send_signal(signal.SIGUSR1)
        assert second.wait(10) == 7
        first.kill()

    def test_a_missing_program_is_a_usage_error(self, server):
        assert "after '--'" in refusal(server.attempt("lease", "run", "idle"), ExitCode.USAGE)


def test_a_consumer_needs_its_grants_and_must_match_the_other_instances(server):
    one = server.token("one", "_leases:w:price", "menu:r")
    other = server.token("other", "_leases:w", "menu:r")
    blind = server.token("blind", "_leases:w")

    def ask(name, token, **more):
        return server.post(f"/v1/leases/{name}/events", {"instance": "i", "namespace": "menu", **more}, token)

    assert problem(ask("kitchen", one)) == problem(ask("prices", blind)) == (403, "forbidden")
    assert problem(ask("prices", one, namespace="_status")) == (403, "forbidden")
    assert problem(ask("prices", one, instance="")) == (400, "bad_json")
    eventually(lambda: ask("prices", one).json()["held"], "the lease")
    assert problem(ask("prices", one, prefix="soups/")) == (409, "exists")
    assert "tokens with one name" in ask("prices", other, instance="j").json()["detail"]
    assert server.post("/v1/leases/prices", {"instance": "j"}, other).json()["fence"] is None
