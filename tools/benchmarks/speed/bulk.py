# SPDX-License-Identifier: Apache-2.0
"""Subjects with a fixed amount of work per round: an import, reads of a whole namespace, and filling a new server."""

import ctypes.util
import os
import signal
import time
from abc import abstractmethod
from pathlib import Path

from benchbed import Bed, poll, product_rows
from harness import Server
from load import ORDER, Result, get

from .meters import AllocationCounter
from .subjects import Site, Subject

ROWS = int(os.environ.get("BENCH_ROWS", "100000"))
ORDERS: int = int(os.environ.get("BENCH_ORDERS", "30000"))
CATALOGUE: int = int(os.environ.get("BENCH_CATALOGUE", "20000"))
SIGNED_BYTES: int = 225
"""A commit's header with its label, mesh and length."""


def count_records(server: Server, namespace: str) -> int:
    return sum(digest["records"] for digest in server.http("GET", f"/v1/digest/{namespace}@all").json()["digests"])


def require_records(server: Server, namespace: str, expected: int) -> None:
    count = count_records(server, namespace)
    if count != expected:
        raise RuntimeError(f"{namespace} has {count} of {expected} records")


class Job(Subject):
    """Works in this process, or in commands that it starts."""

    def pids(self) -> list[int]:
        return [os.getpid()]

    def warm_up(self) -> None:
        """A user runs a job once, so it is measured cold."""


class Import(Job):
    def __init__(self, bed: Bed) -> None:
        self.site, self.rows, self.round = Site(bed, get("/healthz")), product_rows(bed.folder, ROWS), 0

    def pids(self) -> list[int]:
        return super().pids() + self.site.pids()

    def prepare(self) -> None:
        self.round += 1
        self.site.bed.mesh.namespace(self.site.first, f"rows{self.round}", "register")

    def run(self, seconds: float) -> Result:
        start = time.monotonic()
        self.site.first.ctl("import", f"rows{self.round}", self.rows, "--key=sku")
        return Result(ROWS, time.monotonic() - start)

    def verify(self) -> None:
        require_records(self.site.first, f"rows{self.round}", ROWS)

    def count_allocations(self) -> AllocationCounter:
        return self.site.count_allocations()


def catalogue_rows(folder: Path) -> Path:
    """A CSV file with 20 columns, of which `sku` is the key."""
    rows = [["sku", *(f"attribute{column}" for column in range(19))]]
    rows += [[f"{n:08}", *(f"value {n * (column + 1) % 9973}" for column in range(19))] for n in range(CATALOGUE)]
    path = folder / "catalogue.csv"
    path.write_text("".join(",".join(row) + "\n" for row in rows))
    return path


class CatalogueImport(Job):
    """Measures only the server."""

    def __init__(self, bed: Bed, merge: str) -> None:
        self.site = Site(bed, get("/healthz"))
        self.rows = catalogue_rows(bed.folder)
        self.merge = merge
        self.round = 0

    def pids(self) -> list[int]:
        return self.site.pids()

    def prepare(self) -> None:
        self.round += 1
        self.site.bed.mesh.namespace(self.site.first, f"products{self.round}", self.merge, writers="central")

    def run(self, seconds: float) -> Result:
        start = time.monotonic()
        self.site.first.ctl("import", f"products{self.round}", self.rows, "--key=sku")
        return Result(CATALOGUE, time.monotonic() - start)

    def verify(self) -> None:
        if self.site.first.ctl("export", f"products{self.round}").stdout.count("attribute18") != CATALOGUE:
            raise RuntimeError("the catalogue is incomplete")

    def count_allocations(self) -> AllocationCounter:
        return self.site.count_allocations()


class SQLiteImport(Job):
    def __init__(self, bed: Bed) -> None:
        self.bed, self.rows, self.database = bed, product_rows(bed.folder, ROWS), bed.folder / "rows.sqlite"

    def prepare(self) -> None:
        self.database.unlink(missing_ok=True)

    def run(self, seconds: float) -> Result:
        start = time.monotonic()
        commands = [f".import --csv {self.rows} rows", "SELECT max(rowid) FROM rows"]
        count = int(self.bed.run("/usr/bin/sqlite3", self.database, *commands).stdout)
        return Result(count, time.monotonic() - start)


class BulkRead(Subject):
    """Reads the namespace `rec`. Its figures are per stored record, however many it reads."""

    def __init__(self, bed: Bed) -> None:
        self.site = Site(bed, get("/healthz"))
        text = "long words about it " * 9
        products = (
            {"sku": f"{n:08}", "name": f"Jeans, size {n % 60}", "price": n * 7919 % ROWS, "stock": n % 50, "text": text}
            for n in range(ROWS)
        )
        self.site.fill("rec", ((str(product["sku"]), product) for product in products))

    @abstractmethod
    def read(self) -> None:
        """The measured work."""

    def pids(self) -> list[int]:
        return self.site.pids()

    def run(self, seconds: float) -> Result:
        start = time.monotonic()
        self.read()
        return Result(ROWS, time.monotonic() - start)

    def count_allocations(self) -> AllocationCounter:
        counter = self.site.count_allocations()
        self.warm_up()
        return counter


def require_rows(count: int) -> None:
    if count != ROWS:
        raise RuntimeError(f"read {count} of {ROWS} records")


class Export(BulkRead):
    """Measures meshctl and the server together."""

    def pids(self) -> list[int]:
        return [os.getpid(), *super().pids()]

    def read(self) -> None:
        server = self.site.first
        command = [server.programs / "meshctl", "export", "rec", f"--data={server.data}"]
        self.site.bed.run("/bin/sh", "-c", 'exec "$@" > "$0"', self.site.bed.folder / "export", *command)

    def verify(self) -> None:
        path = self.site.bed.folder / "export"
        require_rows(path.read_bytes().count(b"\n"))
        path.unlink()


class Feed(BulkRead):
    def read(self) -> None:
        response = self.site.send("POST", "/v1/changes", {"namespaces": ["rec"], "follow": False})
        require_rows(response.body.count(b'"type":"change"'))


class Scan(BulkRead):
    """A query without an index, whose final response must contain `expect`."""

    def __init__(self, bed: Bed, query: str, expect: str) -> None:
        super().__init__(bed)
        self.query = query
        self.expect = expect

    def read(self) -> None:
        token = "true"
        while token:
            response = self.site.send("GET", f"/v1/records/rec?{self.query}&scan={token}")
            token = response.json()["scan"].get("resume")
        if self.expect.encode() not in response.body.replace(b" ", b""):
            raise RuntimeError(f"the result of {self.query} lacks {self.expect}")


class Newest(Scan):
    """Each round follows a write, and with `restarts` also a restart."""

    def __init__(self, bed: Bed, restarts: bool = False) -> None:
        super().__init__(bed, "order=_written_ms.desc&limit=50", '"key"')
        self.restarts = restarts
        self.round = 0

    def prepare(self) -> None:
        if self.restarts:
            self.site.first.stop()
            self.site.start()
            time.sleep(1)  # The work that follows a start would be measured.
        self.round += 1
        self.site.send("PUT", f"/v1/records/rec/new{self.round}", {})
        self.expect = f'"key":"new{self.round}"'


class Fill(Job):
    """Measures a new server. Its source is paused while it starts, so that the start is left out."""

    def __init__(self, site: Site, namespace: str, operations: int) -> None:
        self.bed = site.bed
        self.source = site.first
        self.namespace = namespace
        self.operations = operations
        self.last = f"/v1/records/{namespace}/last"
        site.send("PUT", self.last, {"last": True})
        self.records = count_records(self.source, namespace)
        self.filled: list[Server] = []

    def pids(self) -> list[int]:
        return [self.filled[-1].process.pid]

    def prepare(self) -> None:
        if self.filled:
            self.filled[-1].stop()
        self.filled.append(self.bed.mesh.join(f"new{len(self.filled)}"))
        self.source.process.send_signal(signal.SIGSTOP)
        self.filled[-1].start("--mesh-seeds", self.source.address)

    def run(self, seconds: float) -> Result:
        start = time.monotonic()
        self.source.process.send_signal(signal.SIGCONT)
        poll(lambda: self.filled[-1].http("GET", self.last).status == 200, "the last record")
        return Result(self.operations, time.monotonic() - start)

    def verify(self) -> None:
        require_records(self.filled[-1], self.namespace, self.records)

    def count_allocations(self) -> AllocationCounter:
        counter = AllocationCounter()
        self.bed.env |= counter.environment
        return counter


def order_fill(bed: Bed) -> Fill:
    """Each order is a commit of its own, with its own signature."""
    site = Site(bed, ORDER)
    site.load.run(site.first.http_port, requests=ORDERS)
    return Fill(site, "orders", ORDERS)


def catalogue_fill(bed: Bed, merge: str) -> Fill:
    source = CatalogueImport(bed, merge)
    source.prepare()
    source.run(0)
    source.verify()
    return Fill(source.site, "products1", CATALOGUE)


class SignatureChecks(Job):
    def run(self, seconds: float) -> Result:
        sodium = ctypes.CDLL(ctypes.util.find_library("sodium"))
        public, secret, signature = (ctypes.create_string_buffer(size) for size in (32, 64, 64))
        message = os.urandom(SIGNED_BYTES)
        length = ctypes.c_ulonglong(SIGNED_BYTES)
        sodium.sodium_init()
        sodium.crypto_sign_keypair(public, secret)
        sodium.crypto_sign_detached(signature, None, message, length, secret)
        before = time.process_time()
        if any(sodium.crypto_sign_verify_detached(signature, message, length, public) for _ in range(ORDERS)):
            raise RuntimeError("libsodium rejected its own signature")
        return Result(ORDERS, time.process_time() - before)
