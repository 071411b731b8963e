#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""What an update costs on the link between the centre and a shop; 'tools/bench deltas' calls it.

The updates are a minified bundle and a C program, each rebuilt with one more function, one changed file of 5,000,
the repeated import of 10,000 rows, and a web application of which the shop has missed ten releases.
'deltas OLD NEW' measures two versions of your own file instead.
Bytes are the link's TCP payload in both directions, including the signed release, status reports and keep-alives.
The last line is one JSON object.
"""

import json
import random
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from benchbed import Bed, product_rows, say
from harness import Server, eventually

FILES = 5000
ROWS = 10_000
# The shop's last status report and acknowledgements follow within this time.
SETTLE_SECONDS = 1

BUNDLE = """
import * as three from "/usr/share/javascript/three/three.module.js";
import lodash from "/usr/share/javascript/lodash/lodash.js";
import jquery from "/usr/share/javascript/jquery/jquery.js";
window.shop = {three, lodash, jquery};
"""
BUNDLE_CHANGE = """
function discount(price, percent) { return Math.round(price * (100 - percent)) / 100; }
window.offers = [discount(450, 10), discount(990, 20), discount(120, 5), discount];
"""
# Each release of the web application adds one of these modules, which also shifts the minified names.
FEATURES = [
    "controls/OrbitControls",
    "loaders/OBJLoader",
    "controls/DragControls",
    "loaders/MTLLoader",
    "controls/TrackballControls",
    "loaders/GLTFLoader",
    "controls/FlyControls",
    "loaders/DDSLoader",
    "controls/TransformControls",
    "loaders/BVHLoader",
]
PROGRAM = """
#include <sqlite3.h>
#include <stdio.h>
#include <time.h>
#include <zstd.h>
int main(int count, char **words) {
    sqlite3 *database;
    char frame[256];
    printf("%zu", ZSTD_compress(frame, sizeof frame, words[0], 1, 3));
    return sqlite3_open(":memory:", &database) || sqlite3_exec(database, words[count - 1], 0, 0, 0);
}
"""
PROGRAM_CHANGE = """
__attribute__((constructor)) static void greet(void) { time_t now = time(0); printf("Opened %s", ctime(&now)); }
"""

Figures = dict[str, float]


def link_bytes(server: Server) -> dict[tuple[str, str], int]:
    """The bytes that each link has carried, by its two addresses."""
    listing = subprocess.run(["ss", "-tinpHO", "state", "established"], capture_output=True, text=True, check=True)
    links = {}
    for line in listing.stdout.splitlines():
        local, remote = line.split()[2:4]
        if f"pid={server.process.pid}," in line and not local.endswith(f":{server.http_port}"):
            links[local, remote] = sum(map(int, re.findall(r"bytes_(?:acked|received):(\d+)", line)))
    return links


def is_active(link: Path, release: str) -> bool:
    return link.is_symlink() and link.readlink().name == release


class Link:
    """A centre and one shop."""

    def __init__(self, bed: Bed) -> None:
        self.bed: Bed = bed
        self.centre: Server = bed.mesh.join("centre")
        self.shop: Server = bed.mesh.join("shop", "shop")
        self.centre.start("--store-volatile")
        self.start_shop()

    def start_shop(self) -> None:
        self.shop.start("--store-volatile", "--mesh-seeds", self.centre.address)
        self.shop.wait_until_caught_up()

    def cost_of_return(self, arrival: Callable[[], None]) -> int:
        """Starts the stopped shop, and counts from its first byte."""
        self.start_shop()
        arrival()
        time.sleep(SETTLE_SECONDS)
        if "link_ended" in self.shop.log.read_text():
            sys.exit(f"a link ended during the measurement: {self.shop.log.read_text()[-2000:]}")
        return sum(link_bytes(self.shop).values())

    def cost(self, update: Callable[[], None]) -> int:
        before = link_bytes(self.shop)
        update()
        time.sleep(SETTLE_SECONDS)
        after = link_bytes(self.shop)
        if not after or after.keys() != before.keys():
            sys.exit(f"the link changed during the measurement: {self.shop.log.read_text()[-2000:]}")
        return sum(after.values()) - sum(before.values())

    def publish(self, channel: str, folder: Path) -> None:
        self.await_release(channel, self.sign(channel, folder), folder)

    def sign(self, channel: str, folder: Path) -> str:
        """Publishes at the centre, and returns the release's number."""
        return self.centre.ctl("content", "publish", channel, folder, "--keys=keys").stdout.split()[-1]

    def await_release(self, channel: str, release: str, folder: Path) -> None:
        active = self.shop.data / "content" / channel / "active"
        eventually(partial(is_active, active, release), "the release", 600)
        subprocess.run(["diff", "-rq", folder, active], check=True)

    def import_rows(self, table: Path) -> None:
        self.centre.ctl("import", "products", table, "--key=sku")
        # A log replicates in order, so this record arrives after the rows.
        marker = f"/v1/records/products/end-{time.monotonic_ns()}"
        self.centre.admin("PUT", marker, {})
        eventually(lambda: self.shop.admin("GET", marker).status == 200, "the rows", 600)


def build_bundle(folder: Path, source: str) -> Path:
    options = ["--bundle", "--minify", "--entry-names=main-[hash]", f"--outdir={folder}", "--log-level=error"]
    subprocess.run(["esbuild", *options], input=source, text=True, check=True)
    return next(folder.iterdir())


def build_application(folder: Path, features: list[str]) -> list[Path]:
    """Returns the page, a bundle with a stem in its name, and one that has only a hash for a name."""
    three = "/usr/share/javascript/three"
    viewer = f'import * as three from "{three}/build/three.module.js"; window.features = [three];\n'
    for number, feature in enumerate(features):
        viewer += f'import * as f{number} from "{three}/examples/jsm/{feature}.js"; window.features.push(f{number});\n'
    shell = "".join(line for line in BUNDLE.splitlines(keepends=True) if "three" not in line)
    shell += f"window.shop = {{lodash, jquery, features: {json.dumps(features)}}};"
    main = build_bundle(folder / "assets", shell)
    chunk = build_bundle(folder / "chunks", viewer)
    chunk = chunk.rename(chunk.with_name(chunk.name.removeprefix("main-")))
    page = folder / "index.html"
    page.write_text("".join(f'<script src="{path.relative_to(folder)}"></script>\n' for path in (main, chunk)))
    return [page, main, chunk]


def build_program(folder: Path, source: str) -> Path:
    folder.mkdir()
    options = ["-O2", "-s", "-o", str(folder / "till"), "-xc", "-", "-l:libsqlite3.a", "-l:libzstd.a", "-lm"]
    subprocess.run(["gcc", *options], input=source, text=True, check=True)
    return folder / "till"


def copy_file(folder: Path, source: str) -> Path:
    folder.mkdir()
    return shutil.copyfile(source, folder / "file")


def zstd_patch_bytes(old: Path, new: Path) -> int:
    return len(subprocess.run(["zstd", "-9", "-c", f"--patch-from={old}", new], capture_output=True, check=True).stdout)


def rebuilt(link: Link, name: str, build: Callable[[Path, str], Path], before: str, after: str) -> Figures:
    old = build(link.bed.folder / f"{name}-old", before)
    new = build(link.bed.folder / f"{name}-new", after)
    return {
        "file_bytes": new.stat().st_size,
        "first_bytes": link.cost(lambda: link.publish(name, old.parent)),
        "update_bytes": link.cost(lambda: link.publish(name, new.parent)),
        "zstd_bytes": zstd_patch_bytes(old, new),
    }


def missed_releases(link: Link) -> Figures:
    """zstd is told which files belong together, and has no handshake, signatures or manifest to send."""
    folders = [link.bed.folder / f"application-{count}" for count in range(len(FEATURES) + 1)]
    builds = [build_application(folder, FEATURES[:count]) for count, folder in enumerate(folders)]
    first = link.cost(lambda: link.publish("application", folders[0]))

    def is_reported() -> bool:
        channel = link.centre.admin("GET", "/v1/content").json()["channels"][0]
        return any(server["node"] == "shop" and server.get("active") for server in channel["servers"])

    eventually(is_reported, "the shop's report")
    link.shop.stop()
    idle = link.cost_of_return(lambda: link.shop.wait_for_log("Link up"))
    link.shop.stop()
    active = link.centre.data / "content/application/active"
    for folder in folders[1:]:
        release = link.sign("application", folder)
        # The centre removes old releases as it activates new ones.
        eventually(partial(is_active, active, release), "the centre's activation")
    update = link.cost_of_return(lambda: link.await_release("application", release, folders[-1]))
    zstd = sum(map(zstd_patch_bytes, builds[0], builds[-1]))
    return {
        "ratio_to_zstd": round(update / zstd, 2),
        "file_bytes": sum(path.stat().st_size for path in builds[-1]),
        "first_bytes": first,
        "update_bytes": update,
        "zstd_bytes": zstd,
        "return_without_release_bytes": idle,
    }


def one_of_many(link: Link) -> Figures:
    folder = link.bed.folder / "pages"
    folder.mkdir()
    generator = random.Random(1)
    for number in range(FILES):
        (folder / f"page{number}.txt").write_text(generator.randbytes(100).hex())
    first = link.cost(lambda: link.publish("pages", folder))
    (folder / f"page{FILES // 2}.txt").write_text(generator.randbytes(100).hex())
    return {"first_bytes": first, "update_bytes": link.cost(lambda: link.publish("pages", folder))}


def unchanged_import(link: Link) -> Figures:
    link.bed.mesh.namespace(link.centre, "products", "register")
    eventually(lambda: link.shop.admin("GET", "/v1/records/products").status == 200, "the namespace")
    table = product_rows(link.bed.folder, ROWS)
    first = link.cost(lambda: link.import_rows(table))
    again = link.cost(lambda: link.import_rows(table))
    return {"first_bytes": first, "update_bytes": again, "ratio_to_first": round(again / first, 3)}


def main() -> None:
    cases: dict[str, Callable[[Link], Figures]] = {
        "bundle": lambda link: rebuilt(link, "bundle", build_bundle, BUNDLE, BUNDLE + BUNDLE_CHANGE),
        "binary": lambda link: rebuilt(link, "binary", build_program, PROGRAM, PROGRAM + PROGRAM_CHANGE),
        "one_of_5000": one_of_many,
        "unchanged_import": unchanged_import,
        "ten_missed": missed_releases,
    }
    match sys.argv[1:]:
        case [old, new]:
            cases = {"file": lambda link: rebuilt(link, "file", copy_file, old, new)}
        case [_, *_]:
            sys.exit("usage: tools/bench deltas [OLD NEW]")
    figures: dict[str, Figures] = {}
    for name, measure in cases.items():
        with Bed() as bed:
            figures[name] = measure(Link(bed))
        say(f"{name}: {figures[name]}")
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
