# SPDX-License-Identifier: Apache-2.0
"""A server under an exceeded quota behaves like one on a full disk."""

import errno
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import ExitCode, Mesh, eventually

from ..tooling.node import Node, problem

pytestmark = pytest.mark.root
QUERY = "menu?name=eq.tea&limit=100"
FULL = (507, "disk_full")


def run(*command: object) -> None:
    subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL)


def mount_btrfs(path: Path) -> None:
    """At the limit of its quota, btrfs reports free space, but refuses even to overwrite or truncate a file."""
    if not Path("/dev/loop-control").exists():
        pytest.skip("the kernel has no loop devices")
    image = path.with_suffix(".img")
    run("truncate", "--size=1G", image)
    run("mkfs.btrfs", "--quiet", image)
    # Mounting loads the kernel's module, if there is one.
    mounted = subprocess.run(["mount", "-o", "loop", image, path])
    if "btrfs" not in Path("/proc/filesystems").read_text():
        pytest.skip("the kernel has no btrfs")
    mounted.check_returncode()
    run("btrfs", "quota", "enable", path)
    run("btrfs", "quota", "rescan", "--wait-norescan", path)
    run("btrfs", "qgroup", "limit", "24M", path)


@pytest.fixture
def disk(mesh: Mesh, request: pytest.FixtureRequest) -> Iterator[Path]:
    path = mesh.sandbox.path / "disk"
    path.mkdir()
    if request.param == "quota":
        mount_btrfs(path)
    else:
        run("mount", "-t", "tmpfs", "-o", "size=24m", "none", path)
    yield path
    run("umount", "--lazy", path)


@pytest.fixture
def shop(centre: Node, disk: Path) -> Node:
    """A server on the small disk, with one record in its index."""
    centre.ctl("index", "create", "menu", "name")
    centre.token("analyst", "_sql:r", "*:r")
    centre.stop()
    centre.data = shutil.copytree(centre.data, disk / "data", symlinks=True)
    centre.options += ["--store-volatile", "--content-reserve=0"]
    centre.start()
    assert centre.put("menu/first", {"name": "tea"}).status == 201
    centre.wait_for_index(QUERY)
    return centre


def fill(disk: Path) -> None:
    """Take the remaining space. A sync makes btrfs return what it had set aside."""
    with (disk / "filler").open("ab", buffering=0) as filler:
        for size in (1 << 18, 1 << 12):
            run("sync", "--file-system", disk)
            with pytest.raises(OSError, check=lambda error: error.errno in (errno.ENOSPC, errno.EDQUOT)):
                while True:
                    filler.write(bytes(size))


def free(disk: Path) -> None:
    (disk / "filler").unlink()
    run("sync", "--file-system", disk)


def answers(server: Node) -> list[tuple[int, list[str]]]:
    """The number of teas and the warnings, by a query and by SQL."""
    query = server.get(QUERY)
    # A server that starts at its quota has no admin socket.
    analyst = {"Authorization": "Bearer " + (server.sandbox.path / "analyst.token").read_text().strip()}
    sql = server.post("/v1/sql", {"sql": "SELECT key FROM menu WHERE name = 'tea'"}, analyst)
    assert (query.status, sql.status) == (200, 200), (query.body, sql.body)
    return [
        (len(result[rows]), [warning["code"] for warning in result.get("warnings", [])])
        for result, rows in ((query.json(), "records"), (sql.json(), "rows"))
    ]


@pytest.mark.parametrize("disk", ["quota"], indirect=True)
def test_a_server_that_writes_up_to_its_quota_keeps_running_and_recovers(shop: Node, disk: Path) -> None:
    shop.publish({"index.html": b"one"})
    with (disk / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, 20 << 20)
    accepted = 0
    while (response := shop.put(f"menu/{accepted}", "x" * 50_000)).status == 201:
        accepted += 1
    assert problem(response) == FULL
    shop.wait_for_log("disk_full")
    assert shop.get("/readyz").status == 503

    for how in (signal.SIGKILL, signal.SIGTERM):
        fill(disk)
        assert shop.stop(how) == (ExitCode.SUCCESS if how == signal.SIGTERM else -how)
        fill(disk)
        shop.start()
        assert problem(shop.put("menu/refused", "x" * 50_000)) == FULL
        assert [shop.get(f"menu/{number}").status for number in (0, accepted - 1, accepted)] == [200, 200, 404]
        assert shop.get("/content/web/index.html").body == b"one"
        assert [count for count, _ in answers(shop)] == [1, 1]

    free(disk)
    eventually(lambda: shop.get("/readyz").status == 200, "readiness")
    assert shop.put("menu/last", {"name": "tea"}).status == 201
    assert answers(shop) == [(2, [])] * 2
    eventually(lambda: shop.admin("GET", "/v1/status").status == 200, "the admin socket")
    log = shop.log.read_text()
    assert log.count("meshd: ready") == 1
    assert not any(code in log for code in ("database_corrupt", "disk_failed", "writes_lost")), log


def stop_with_lagging_index(shop: Node, disk: Path) -> None:
    # The index gets behind while its file is hidden, so that no background update can come before the disk is full.
    shop.stop()
    hidden = disk / "hidden"
    hidden.mkdir()
    for file in shop.data.glob("index.sqlite*"):
        file.rename(hidden / file.name)
    shop.start()
    # With long keys, the update needs more than the few pages that a start can free.
    writes = [{"op": "put", "key": f"{n:0500}", "value": {"name": "tea", "text": "x" * 10_000}} for n in range(50)]
    assert shop.post("/v1/batch", {"namespace": "menu", "writes": writes}).status < 300
    shop.stop()
    for file in hidden.iterdir():
        file.replace(shop.data / file.name)


@pytest.mark.parametrize("disk", ["quota", "tmpfs"], indirect=True)
def test_an_index_without_space_answers_from_its_last_position_and_says_so(shop: Node, disk: Path) -> None:
    stop_with_lagging_index(shop, disk)
    fill(disk)
    shop.start()

    assert answers(shop) == [(1, ["index_stale"])] * 2
    free(disk)
    assert answers(shop) == [(51, [])] * 2


@pytest.mark.parametrize("disk", ["tmpfs"], indirect=True)
def test_an_index_opens_without_space_for_its_wal_index(shop: Node, disk: Path) -> None:
    stop_with_lagging_index(shop, disk)
    # SQLite truncates this file on opening, and any other writer can take the space before it grows again.
    wal_index = shop.data / "index.sqlite-shm"
    whole = wal_index.stat().st_size
    os.truncate(wal_index, 0)
    fill(disk)

    with (shop.data / "index.sqlite").open("rb") as index:
        shop.start()
        assert answers(shop) == [(1, ["index_stale"])] * 2
        free(disk)
        eventually(lambda: shop.get("/readyz").status == 200, "readiness")
        # Until a write has saved this start in the store, a kill makes the server rebuild any index.
        assert shop.put("menu/last", {"name": "tea"}).status == 201
        assert answers(shop) == [(52, [])] * 2
        assert wal_index.stat().st_size < whole

        shop.stop(signal.SIGKILL)
        shop.start()
        assert answers(shop) == [(52, [])] * 2
        assert os.fstat(index.fileno()).st_nlink == 1, "the index was rebuilt"


@pytest.mark.parametrize("disk", ["quota"], indirect=True)
def test_a_release_that_exceeds_the_quota_is_refused_as_on_a_full_disk(shop: Node, disk: Path) -> None:
    with (disk / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, 20 << 20)
    video = os.urandom(4 << 20)
    with pytest.raises(AssertionError, match="(?s)exited 3: .*could not write"):
        shop.publish({"video.mp4": video})
    free(disk)
    shop.publish({})
    shop.wait_for_body("/content/web/video.mp4", video)
