# SPDX-License-Identifier: Apache-2.0
"""A disk returns another byte than it stored, and the file system does not notice: ext4 on a loop device."""

import http.client
import mmap
import os
import subprocess

import pytest
from harness import Mesh, eventually

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(not os.path.exists("/dev/loop-control"), reason="needs loop devices"),
]
FILES = {"menu": b"Soup 4.50\n", "film": os.urandom(1_000_000) + b"Salad 4.50\n" + os.urandom(1_000_000)}
PRICE = {"Range": "bytes=1000000-1000009"}


@pytest.fixture
def disk(sandbox):
    image, folder = sandbox.path / "image", sandbox.path / "disk"
    folder.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-m0", image, "2G"], check=True)
    subprocess.run(["mount", "-o", "loop", image, folder], check=True)
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)


def corrupt(image, file, text):
    """Change the price on the device, and make the next read of the file go there."""
    subprocess.run(["sync", "--file-system", file], check=True)
    block = file.read_bytes().index(text) // 4096
    inode = file.stat().st_ino
    start = 4096 * int(subprocess.check_output(["debugfs", "-R", f"bmap <{inode}> {block}", image]))
    with image.open("r+b") as device, mmap.mmap(device.fileno(), 8192, offset=start) as sectors:
        sectors[sectors.find(text) + text.index(b"4")] = ord("0")
    with file.open("rb") as cached:
        os.posix_fadvise(cached.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    assert text.replace(b"4", b"0") in file.read_bytes()


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("headers", [{}, PRICE])
def test_a_bad_sector_is_never_sent_and_is_repaired(sandbox, disk, restarts, headers):
    mesh = Mesh(sandbox)
    centre = mesh.join("centre")
    centre.start()
    shop = mesh.join("shop", site="york")
    subprocess.run(["mv", shop.data, disk / "data"], check=True)
    shop.data = disk / "data"
    seed = f"--mesh-seeds={centre.address}"
    shop.start(seed)
    (sandbox.path / "web").mkdir()
    for name, data in FILES.items():
        (sandbox.path / "web" / name).write_bytes(data)
    centre.ctl("content", "publish", "web", "web", "--keys=keys")

    def serves(name):
        return shop.http("GET", f"/content/web/{name}").body == FILES[name]

    eventually(lambda: serves("film") and serves("menu"), "the release")
    centre.stop()
    if restarts:
        shop.stop()
    corrupt(sandbox.path / "image", shop.data / "content/web/active/menu", b"Soup 4.50")
    corrupt(sandbox.path / "image", shop.data / "content/web/active/film", b"Salad 4.50")
    if restarts:
        shop.start(seed)

    # A running server may still have the genuine response in memory.
    menu = shop.http("GET", "/content/web/menu")
    assert menu.status == 503 or (not restarts and menu.body == FILES["menu"])
    try:
        assert shop.http("GET", "/content/web/film", headers=headers).status == 503
    except http.client.IncompleteRead as cut:
        assert not headers and FILES["film"].startswith(cut.partial)
    centre.start()
    eventually(lambda: shop.http("GET", "/content/web/film", headers=PRICE).body == b"Salad 4.50", "the repair")
    eventually(lambda: serves("film") and serves("menu"), "both files")
