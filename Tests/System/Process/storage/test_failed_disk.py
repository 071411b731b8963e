# SPDX-License-Identifier: Apache-2.0
"""A server whose disk hangs, turns read-only or fills up, or that runs out of descriptors.

Each test has its own ext4 image on a loop device, in a mount namespace private to this module.
"""

import contextlib
import errno
import http.client
import itertools
import os
import resource
import shutil
import signal
import socket
import sqlite3
import subprocess
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import pytest
from faults.disk import frozen
from harness import ExitCode, Mesh, Sandbox, eventually

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(not os.path.exists("/dev/loop-control"), reason="needs loop devices"),
]
QUERY = "/v1/records/menu?name=eq.first"
DIAGNOSTICS = [
    *("/v1/status", "/v1/peers", "/v1/peers?max_age=5", "/v1/sites", "/v1/why/shop", "/metrics"),
    *("/v1/content", "/v1/history", "/v1/events", "/v1/namespaces", "/v1/whoami", "/v1/servers", "/livez"),
]


def run(*command):
    subprocess.run(command, check=True)


class Disk:
    def __init__(self, sandbox):
        self.image, self.path = sandbox.path / "disk.img", sandbox.path / "disk"
        self.path.mkdir()
        run("truncate", "--size=512M", self.image)
        run("mkfs.ext4", "-q", "-N", "512", "-m", "0", self.image)
        self.mount()

    def mount(self, options="rw"):
        run("mount", "-o", f"loop,{options}", self.image, self.path)

    def remount(self, options):
        run("mount", "-o", f"remount,{options}", self.path)

    def use_up_inodes(self):
        folder = self.path / "litter"
        folder.mkdir(exist_ok=True)
        for number in itertools.count():
            try:
                (folder / str(number)).touch()
            except OSError as error:
                assert error.errno == errno.ENOSPC
                return folder


class FailedDiskTests(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre, self.shop = self.mesh.join("centre"), self.mesh.join("shop", "s1")
        self.disk = Disk(self.sandbox)
        self.addCleanup(lambda: run("umount", "--lazy", self.disk.path))
        self.shop.data = shutil.copytree(self.shop.data, self.disk.path / "data")
        # meshctl had synced these files, and an aborted file system would lose their copies.
        run("sync", "--file-system", self.disk.path)
        self.centre.start()
        self.mesh.namespace(self.centre, "menu", "register")
        self.mesh.namespace(self.centre, "sold", "counter")
        self.centre.admin("PUT", "/v1/indexes/menu", {"fields": ["name"]})
        self.publish("one")

    def start_shop(self):
        self.shop.start("--mesh-seeds", self.centre.address)

    def start_with_data(self):
        self.start_shop()
        eventually(lambda: self.page() == b"one", "the first release")
        eventually(lambda: self.put("first").status < 300, "the first write")
        # A server that restarts before it has caught up refuses tokens for a while.
        eventually(lambda: not (self.shop.data / "mesh.sqlite-catching-up").exists(), "the end of the catch-up")

    def publish(self, text):
        (self.sandbox.path / "web").mkdir(exist_ok=True)
        (self.sandbox.path / "web/index.html").write_text(text)
        self.centre.ctl("content", "publish", "web", "web", "--keys=keys")

    def page(self):
        return self.shop.http("GET", "/content/web/index.html").body

    def put(self, key):
        return self.shop.http("PUT", f"/v1/records/menu/{key}", {"name": key})

    def sell(self, name):
        return self.shop.http("POST", "/v1/records/sold/tea/increment", {"by": 1}, {"Idempotency-Key": name})

    def wait_until_unready(self, reason):
        def is_unready():
            response = self.shop.http("GET", "/readyz")
            return response.status == 503 and reason in response.body.decode()

        eventually(is_unready, f"/readyz to say '{reason}'", 30)

    def assert_refused(self, response, reason):
        self.assertEqual((response.status, response.headers["Retry-After"]), (503, "1"), response.body)
        self.assertIn(reason, response.json()["detail"])

    def assert_serves(self):
        self.assertEqual(self.page(), b"one")
        for path in [*DIAGNOSTICS, "/v1/records/menu/first"]:
            response = self.shop.http("GET", path, headers=self.operator)
            self.assertEqual(response.status, 200, (path, response.body))

    def create_token(self):
        token = {"name": "operator", "allow": ["_operator:w", "_mesh:r", "_content:r", "*:w"]}
        self.operator = {"Authorization": "Bearer " + self.shop.admin("POST", "/v1/tokens", token).json()["secret"]}

    def assert_recovers(self):
        eventually(lambda: self.put("last").status < 300, "a write")
        eventually(lambda: self.shop.http("GET", "/readyz").status == 200, "readiness")
        for key in ("first", "last"):
            eventually(lambda key=key: self.centre.http("GET", f"/v1/records/menu/{key}").status == 200, key)
        for server in (self.shop, self.centre):
            self.assertIsNone(server.process.poll())
            self.assertNotRegex(server.log.read_text(), "database_corrupt|written_twice|disk_failed")

    def test_a_busy_server_answers_every_request_while_its_disk_is_frozen(self):
        self.shop.log = self.disk.path / "shop.log"
        self.start_with_data()
        self.create_token()
        eventually(lambda: self.shop.http("GET", QUERY).status == 200, "the index")
        sales, ended = [], threading.Event()

        def sell_until_refused(till):
            for number in itertools.count():
                sales.append(name := f"{till}-{number}")
                if (response := self.sell(name)).status >= 300 or ended.is_set():
                    return response

        with ThreadPoolExecutor(48) as pool, contextlib.ExitStack() as stack:
            stack.callback(ended.set)
            tills = [pool.submit(sell_until_refused, till) for till in range(4)]
            eventually(lambda: len(sales) > 20 and self.put("unindexed").status < 300, "sales")
            with frozen(self.disk.path):
                # Each of these takes a reader thread to update the index, and the release blocks the content queue.
                paths = [QUERY, "/v1/digest"] * 20
                queries = [pool.submit(self.shop.http, "GET", path) for path in paths]
                self.publish("two")
                for till in tills:
                    self.assert_refused(till.result(), "may still take effect")
                for query in queries[::2]:
                    self.assert_refused(query.result(), "does not respond")
                # A digest that got a thread before they were all taken needs no write.
                self.assertLessEqual({query.result().status for query in queries[1::2]}, {200, 503})
                self.wait_until_unready("does not respond")
                response = self.shop.http("POST", "/v1/sync", headers=self.operator)
                self.assertEqual(response.status, 202, response.body)
                self.assert_serves()
                self.assert_refused(self.shop.admin("DELETE", "/v1/tokens/operator"), "does not respond")

        self.assert_recovers()
        for name in sales:
            self.assertLess(self.sell(name).status, 300)
        self.assertEqual(self.shop.http("GET", "/v1/records/sold/tea").json()["value"], len(sales))
        eventually(lambda: self.page() == b"two", "the second release")
        log = self.shop.log.read_text()
        self.assertRegex(log, r"(?s)disk_stalled.*operator_action.*disk_recovered")
        self.assertEqual(log.count("meshd: ready"), 1)

    def test_an_idle_server_notices_a_freeze_but_not_a_pause_and_the_watchdog_follows(self):
        manager = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        manager.bind(str(self.sandbox.path / "notify"))
        manager.settimeout(30)
        fed = threading.Event()

        def listen():
            with contextlib.suppress(OSError):
                while True:
                    if manager.recv(100) == b"WATCHDOG=1":
                        fed.set()

        def is_fed(seconds):
            fed.clear()
            return fed.wait(seconds)

        threading.Thread(target=listen, daemon=True).start()
        self.sandbox.env |= {"NOTIFY_SOCKET": manager.getsockname(), "WATCHDOG_USEC": "600000"}
        self.start_with_data()
        self.shop.process.send_signal(signal.SIGSTOP)
        eventually(lambda: not is_fed(4), "a pause longer than the deadline")
        self.shop.process.send_signal(signal.SIGCONT)
        self.assertTrue(is_fed(30))
        self.assertEqual(self.shop.http("GET", "/readyz").status, 200)
        self.assertNotIn("disk_stalled", self.shop.log.read_text())

        with frozen(self.disk.path):
            self.wait_until_unready("does not respond")
            eventually(lambda: not is_fed(1.5), "the watchdog to go unfed")
        self.assertTrue(is_fed(30))
        self.assert_recovers()

    def test_a_server_outlives_an_aborted_file_system_and_starts_on_it(self):
        self.start_with_data()
        self.create_token()
        self.centre.stop()
        self.assertLess(self.put("unsent").status, 300)
        self.disk.remount("abort")
        self.assertEqual(self.put("refused").status, 503)
        self.wait_until_unready("read-only")
        self.assert_refused(self.put("refused"), "read-only")
        self.assert_serves()
        self.assert_refused(self.shop.http("GET", QUERY), "read-only")
        self.shop.wait_for_log("disk_read_only")

        self.shop.stop(signal.SIGKILL)
        self.start_shop()
        self.wait_until_unready("read-only")
        self.assert_serves()
        self.centre.start()
        eventually(lambda: self.centre.http("GET", "/v1/records/menu/unsent").status == 200, "the unsent record")

        self.assertEqual(self.shop.stop(), ExitCode.SUCCESS)
        run("umount", self.disk.path)
        self.disk.mount()
        self.start_shop()
        self.assert_recovers()

    def test_a_server_starts_on_a_read_only_disk_and_resumes_by_itself(self):
        runtime = self.sandbox.path / "run"
        runtime.mkdir()
        run("mount", "-t", "tmpfs", "-o", "mode=700", "none", runtime)
        self.addCleanup(lambda: run("umount", "--lazy", runtime))
        self.sandbox.env["RUNTIME_DIRECTORY"] = str(runtime)
        self.start_with_data()
        self.create_token()
        # Only the killed server leaves a write-ahead log behind.
        for how in (signal.SIGTERM, signal.SIGKILL):
            with self.subTest(how.name):
                self.assertLess(self.put(how.name).status, 300)
                self.shop.stop(how)
                self.disk.remount("ro")
                self.start_shop()
                self.wait_until_unready("read-only")
                self.assert_refused(self.put("refused"), "read-only")
                self.assert_serves()
                self.assertEqual(self.shop.http("GET", f"/v1/records/menu/{how.name}").status, 200)
                self.assertEqual(len(self.shop.http("GET", QUERY).json()["records"]), 1)
                self.disk.remount("rw")
                self.shop.wait_for_log("meshd: ready", count=2)
                self.assert_recovers()

    def test_a_disk_without_space_or_inodes_is_logged_as_full(self):
        self.start_with_data()
        self.create_token()
        with (self.disk.path / "filler").open("wb") as filler, contextlib.suppress(OSError):
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(self.disk.path).total)
        self.shop.wait_for_log("disk_full")
        self.assertEqual(self.put("refused").status, 507)
        (self.disk.path / "filler").unlink()
        self.shop.wait_for_log("disk_recovered")

        self.disk.use_up_inodes()
        self.wait_until_unready("full")
        self.assertEqual(self.put("refused").status, 507)
        self.shop.wait_for_log("disk_full", count=2)

        self.shop.stop()
        litter = self.disk.use_up_inodes()
        self.start_shop()
        self.wait_until_unready("full")
        self.assertEqual(self.put("refused").status, 507)
        self.assert_serves()
        shutil.rmtree(litter)
        self.assert_recovers()

    def test_a_write_without_space_in_the_wal_index_is_refused_and_has_no_effect(self):
        # Only the WAL index is on the full disk, because a server that sees little free space keeps its WAL short.
        small = self.sandbox.path / "small"
        small.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=32k", "none", small)
        self.addCleanup(lambda: run("umount", "--lazy", small))
        self.start_with_data()
        self.shop.stop()
        self.centre.stop()
        index = self.shop.data / "mesh.sqlite-shm"
        for path in (small / "index", index):
            path.touch(0o600)
        run("mount", "--bind", small / "index", index)
        self.start_shop()
        statuses = []

        def write_batch():
            writes = [{"op": "put", "key": f"{len(statuses)}-{n}", "text": "x" * 50_000} for n in range(12)]
            statuses.append(self.shop.http("POST", "/v1/batch", {"namespace": "menu", "writes": writes}).status)
            return statuses[-1]

        # An open read prevents the reuse of the WAL, so its index must grow.
        with contextlib.closing(sqlite3.connect(f"file:{self.shop.data}/mesh.sqlite?mode=ro", uri=True)) as reader:
            reader.executescript("BEGIN; SELECT count(*) FROM sqlite_schema")
            eventually(lambda: write_batch() >= 300, "a refusal")
            self.assertEqual(statuses[-1], 507)
            run("mount", "-o", "remount,size=64k", small)
            eventually(lambda: write_batch() < 300, "a write in the second region")
            eventually(lambda: write_batch() == 507, "a refusal at the third region")
            # A later write would overwrite any frames of the refused one.
            self.shop.stop(signal.SIGKILL)

        run("umount", index)
        self.centre.start()
        self.start_shop()
        for number, status in enumerate(statuses):
            self.assertEqual(self.shop.http("GET", f"/v1/records/menu/{number}-0").status, 200 if status < 300 else 404)
        self.assert_recovers()

    def test_a_file_leaves_the_last_space_to_records(self):
        self.start_with_data()
        with (self.disk.path / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(self.disk.path).free - (72 << 20))
        self.assertEqual(self.shop.http("PUT", "/v1/files/menu/large", bytes(6 << 20)).status, 507)
        self.assertEqual(self.shop.http("PUT", "/v1/files/menu/small", bytes(1 << 20)).status, 201)
        self.assertEqual(self.put("accepted").status, 201)

    def test_a_server_without_descriptors_keeps_its_clients_and_recovers(self):
        self.start_with_data()
        self.create_token()
        pid = self.shop.process.pid

        def exchange(client, rounds=3):
            statuses = set()
            for request in ["PUT /v1/records/menu/key", "GET /v1/records/menu", "GET /v1/status"] * rounds:
                client.request(*request.split())
                response = client.getresponse()
                response.read()
                statuses.add(response.status // 100)
            return statuses

        clients = [http.client.HTTPConnection("127.0.0.1", self.shop.http_port, timeout=60) for _ in range(12)]
        for client in clients:
            self.addCleanup(client.close)
            self.assertEqual(exchange(client, rounds=1), {2})
        limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, limits[1]))
        host, port = self.shop.address.split(":")
        for unaccepted in (self.shop.http_port, int(port)):
            self.enterContext(socket.create_connection((host, unaccepted)))
        with ThreadPoolExecutor(len(clients)) as pool:
            self.assertEqual(set().union(*pool.map(exchange, clients)), {2})
        resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
        self.assert_recovers()
        self.assert_serves()


class FailedCentreTests(unittest.TestCase):
    def test_a_shop_that_cannot_be_dialled_moves_to_the_other_central_server(self):
        sandbox = self.enterContext(Sandbox())
        mesh = Mesh(sandbox)
        first, second, shop = mesh.join("first"), mesh.join("second"), mesh.join("shop", "s1")
        disk = Disk(sandbox)
        self.addCleanup(lambda: run("umount", "--lazy", disk.path))
        first.data = shutil.copytree(first.data, disk.path / "data")
        # Its connections come from 127.0.0.1, where it does not listen, as if it were behind a NAT.
        shop.address = shop.address.replace("127.0.0.1", "127.0.0.2")
        first.start("--gateway-priority=9")
        mesh.namespace(first, "orders", "log", audience="site", writers="site")
        second.start("--mesh-seeds", first.address)
        shop.start("--mesh-seeds", f"{first.address},{second.address}")

        def deliver(order, seconds):
            eventually(lambda: shop.http("PUT", f"/v1/records/orders/{order}", 1).status < 300, "the write")
            eventually(lambda: second.http("GET", f"/v1/records/orders/{order}?site=s1").status == 200, order, seconds)

        def linked():
            rows = shop.admin("GET", "/v1/peers").json()["peers"]
            return [row["node"] for row in rows if "127.0.0.1" in row["path"]]

        deliver("before", 60)
        eventually(lambda: linked() == ["first"], "one link to the centre")
        with frozen(disk.path):
            deliver("during", 30)
            eventually(lambda: linked() == ["second"], "the link to move")
