# SPDX-License-Identifier: Apache-2.0
"""The cases of `tools/bench speed`, in groups."""

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from benchbed import Bed
from harness import TOP, eventually
from load import INCREMENT, KEYS, OVERWRITE, PUBLISH, PUT, TILL, VALUE, Load, get, publish

from . import bulk, growth, recovery
from .bulk import ROWS, Export, Feed, Import, Newest, Scan, SignatureChecks, SQLiteImport
from .reprice import repricing
from .rounds import Comparison, Factory, Plan, Report
from .spaced import spaced_orders
from .subjects import Nats, Site, StaticFiles, Subject
from .subscribers import subscribers
from .tills import tills_beside_bulk

COLD_KEYS = int(os.environ.get("BENCH_KEYS", "200000"))
PRODUCTS = int(os.environ.get("BENCH_PRODUCTS", "50000"))
LIVE_QUERIES = int(os.environ.get("BENCH_KIOSKS", "1000"))
RESTARTS = int(os.environ.get("BENCH_RESTARTS", "2000"))
READERS = 16
FILE = "x" * 4093 + "end"
NATS_KEYED = publish("rec.k{keyindex}", idempotent=True)
NATS_ORDER = publish("rec.o{sequence}", idempotent=True)


def writes(ours: Load, theirs: Load, connections: int, copies: int = 1, slow_disk: bool = False) -> Comparison:
    return Comparison(
        lambda bed: Site(bed, ours, connections, copies, slow_disk),
        {"nats": lambda bed: Nats(bed, theirs, connections, copies, slow_disk)},
    )


def nginx(load: Load, files: dict[str, str]) -> dict[str, Factory]:
    plain = partial(StaticFiles, load=load, connections=READERS, files=files)
    return {"nginx": plain, "nginx_cached": partial(plain, settings=f"open_file_cache max={2 * KEYS};")}


def values(keys: int) -> dict[str, str]:
    """Each value contains its key, so that a response for another key is noticed."""
    return {f"{number:010}": VALUE.format(sequence=f"{number:010}", hexnoise="x" * 10) for number in range(keys)}


def read(prefix: str, keys: int) -> Load:
    return get(prefix + "/{keyindex}", expect='"{keyindex}', length=len(VALUE), keys=keys)


def records(bed: Bed, keys: int, connections: int = READERS) -> Site:
    site = Site(bed, read("/v1/records/rec", keys), connections)
    site.fill("rec", ((key, value.strip('"')) for key, value in values(keys).items()))
    return site


def records_with_token(bed: Bed, keys: int) -> Site:
    site, token = records(bed, keys), bed.folder / "token"
    site.first.ctl("token", "create", "--site=hq", "--allow=rec:r", f"--out={token}")
    header = f"\r\nAuthorization: Bearer {token.read_text().strip()}\r\n"
    site.load = replace(site.load, request=site.load.request.replace("\r\n", header, 1))
    return site


def cached_reads(start: Callable[[Bed, int], Site], keys: int) -> Comparison:
    return Comparison(lambda bed: start(bed, keys), nginx(read("", keys), values(keys)))


def published_file(bed: Bed) -> Site:
    path, folder = "/content/www/small.bin", bed.folder / "www"
    site = Site(bed, get(path, "end", len(FILE)), READERS)
    folder.mkdir()
    (folder / "small.bin").write_text(FILE)
    site.first.ctl("content", "publish", "www", folder, f"--keys={bed.mesh.keys}")
    eventually(lambda: site.first.http("GET", path).status == 200, "the release")
    time.sleep(4)  # A server does not cache a file that has just changed.
    return site


def grown(start: Callable[[Bed, int], Subject], small: int, large: int) -> Comparison:
    return Comparison(lambda bed: start(bed, large), {}, small=lambda bed: start(bed, small))


def fields_beside_register(start: Callable[[Bed, str], Subject]) -> Comparison:
    """The `register` is the small side."""
    return Comparison(lambda bed: start(bed, "fields"), {}, small=lambda bed: start(bed, "register"))


def installed_size(plan: Plan) -> Report:
    """Packages only the main build, because tools/package may not suit another."""
    programs = plan.builds["holdfast"]
    postgres = b"libpq" in subprocess.check_output(["readelf", "--dynamic", programs / "meshd"])
    with tempfile.TemporaryDirectory() as folder:
        options = ["--fast", "--programs", str(programs), "--out", folder, *(["--postgres"] if postgres else [])]
        package = subprocess.check_output([TOP / "tools/package", *options], text=True).splitlines()[-1]
        kibibytes = int(subprocess.check_output(["dpkg-deb", "--field", package, "Installed-Size"]))
    return {"holdfast": {"installed_mb": kibibytes * 1024 / 1e6, "with_postgres": postgres}}


GROUPS: dict[str, dict[str, Callable[[Plan], Report]]] = {
    "shop": {
        "put-5ms": writes(PUT, PUBLISH, 1, slow_disk=True),
        "till-5ms": writes(TILL, NATS_ORDER, 1, copies=2, slow_disk=True),
        "tills": tills_beside_bulk,
        "reprice": repricing,
    },
    "goals": {
        "put-1": writes(PUT, PUBLISH, 1),
        "put-64": writes(PUT, PUBLISH, 64),
        "overwrite-64": writes(OVERWRITE, NATS_KEYED, 64),
        "increment-64": writes(INCREMENT, NATS_KEYED, 64),
        "till-1": writes(TILL, NATS_ORDER, 1, copies=2),
        "till-64": writes(TILL, NATS_ORDER, 64, copies=2),
        "get": cached_reads(records, 1),
        "file": Comparison(published_file, nginx(get("/small.bin", "end", len(FILE)), {"small.bin": FILE})),
        "page": grown(growth.catalogue, PRODUCTS // 10, PRODUCTS),
        "import": Comparison(Import, {"sqlite3": SQLiteImport}),
        "fill": Comparison(bulk.order_fill, {"libsodium": lambda _: SignatureChecks()}),
        "size": installed_size,
    },
    "more": {
        "overwrite-1": writes(OVERWRITE, NATS_KEYED, 1),
        "increment-1": writes(INCREMENT, NATS_KEYED, 1),
        "get-many": cached_reads(records_with_token, KEYS),
        "get-cold": Comparison(partial(records, keys=COLD_KEYS, connections=1), {}),
        "subscribers": partial(subscribers, LIVE_QUERIES),
    },
    "bulk": {
        "export": Comparison(Export, {}),
        "count": Comparison(partial(Scan, query="total=true&values=false&limit=1", expect=f'"total":{ROWS}'), {}),
        "sort": Comparison(partial(Scan, query="order=price.desc&limit=50", expect=f'"price":{ROWS - 1},'), {}),
        "newest": Comparison(Newest, {}),
        "newest-cold": Comparison(partial(Newest, restarts=True), {}),
        "feed": Comparison(Feed, {}),
    },
    "catalogue": {
        "catalogue-import": fields_beside_register(bulk.CatalogueImport),
        "catalogue-fill": fields_beside_register(bulk.catalogue_fill),
    },
    "recovery": {
        "failover": partial(recovery.failover, signal.SIGKILL),
        "failover-silent": partial(recovery.failover, signal.SIGSTOP),
        "heal": recovery.heal,
    },
    "growth": {
        "live-other": grown(partial(growth.LiveQueries, written="rec"), 0, LIVE_QUERIES),
        "live-unmatched": grown(partial(growth.LiveQueries, written="products"), 0, LIVE_QUERIES),
        "namespaces": grown(growth.namespaces, 3, 100),
        "fields": grown(growth.fields, 10, 100),
        "servers": grown(growth.servers, 2, 9),
    },
    "slow": {
        "restarts": grown(growth.restarted, 1, RESTARTS),
        "spaced": spaced_orders,
    },
}
CASES = {name: case for group in GROUPS.values() for name, case in group.items()}
