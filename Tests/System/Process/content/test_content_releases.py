# SPDX-License-Identifier: Apache-2.0
"""Publishing, serving, rolling back and staging content."""

import gzip
import json
import random
import shutil
import time

import pytest
from harness import ExitCode, Server, eventually, old_programs

from ..tooling.node import refusal

HOME = "/content/web/"
DIGITS = b"0123456789" * 30_000
DIGITS_PATH = HOME + "img/a%20b.txt"
SITE = {"index.html": b"one", "img/a b.txt": DIGITS}
PROBE_ATTEMPTS = 5


def publish_page(node, page, *flags, at=(), channel="web"):
    """Publish a new index page, and wait until the given servers serve it."""
    output = node.publish({"index.html": page}, *flags, channel=channel)
    for server in at:
        server.wait_for_body(f"/content/{channel}/", page)
    return output


def add_shop(centre):
    centre.publish(SITE)
    shop = centre.add("shop", "s1")
    shop.wait_for_body(HOME, b"one")
    return shop


def corrupt(node, name, offset):
    path = node.data / "content/web/active" / name
    path.chmod(0o644)
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(b"corrupt")


def probe(sandbox):
    """A flag whose probe fails if the shop's page is 'bad', and appends each page that it saw to the file `probed`."""
    page = sandbox.path / "shop/content/web/active/index.html"
    return f"--content-probe=test $(tee -a {sandbox.path}/probed < {page}) != bad"


def test_a_release_is_served_with_conditions_and_ranges_and_reaches_a_shop(centre):
    assert "would publish web 1.2" in centre.publish(SITE, "--dry-run")
    assert centre.publish(SITE, "--message=first") == "web 1.2\n"
    centre.wait_for_body(HOME, b"one")
    head = centre.http("HEAD", DIGITS_PATH)
    assert (head.status, head.headers["Content-Length"], head.headers["Mesh-Release"]) == (200, "300000", "1.2")
    assert "text/plain" in head.headers["Content-Type"]
    assert centre.get(DIGITS_PATH, {"If-None-Match": head.headers["ETag"]}).status == 304
    parts = {"0-3": b"0123", "-4": b"6789", "299998-": b"89", "299999-400000": b"9", "300000-": b"", "-0": b""}
    for span, body in parts.items():
        response = centre.get(DIGITS_PATH, {"Range": f"bytes={span}"})
        assert (response.status, response.body) == (206 if body else 416, body), span
    for ignored in ("bytes=5-2", "bytes=a-b", "bytes=0-1,4-5", "lines=0-1", "bytes=--1"):
        assert centre.get(DIGITS_PATH, {"Range": ignored}).status == 200, ignored
    assert centre.get(DIGITS_PATH, {"Range": "bytes=0-1", "If-Range": '"x"'}).status == 200
    assert centre.get("/content/web").status == 308
    assert centre.get("/content/other/").status == 404
    for path in ("../../../../certificate", "%2e%2e/x", "%"):
        assert centre.get(HOME + path).status in (400, 404), path
    assert centre.get(HOME, {"Host": "other.example"}).status == 403
    assert centre.post(HOME, None).status == 404
    shop = centre.add("shop", "s1")
    shop.wait_for_body(HOME, b"one")
    eventually(lambda: len(centre.attempt("content", "status").stdout.splitlines()) == 3, "a row for each server")
    assert "first" in shop.ctl("content", "list").stdout


def test_a_precompressed_file_is_negotiated_and_a_hashed_url_is_immutable(centre):
    script = b"let board = 1;\n" * 4000
    path = HOME + "app.js"
    centre.publish({"app.js": script, "app.js.gz": gzip.compress(script)})
    centre.wait_for_body(path, script)
    accept = {"Accept-Encoding": "br, gzip"}
    assert gzip.decompress(centre.get(path, accept).body) == script
    short = centre.http("HEAD", path, None, accept).headers
    assert short["Content-Encoding"] == "gzip" and "text/javascript" in short["Content-Type"]
    assert "Accept-Encoding" in short.get_all("Vary")
    plain = centre.http("HEAD", path).headers
    assert plain["Cache-Control"] == "no-cache" and "Content-Encoding" not in plain
    assert "immutable" in centre.get(path + "?hash=" + plain["ETag"].strip('"')).headers["Cache-Control"]
    assert "immutable" not in str(centre.get(path + "?hash=other").headers)


def test_release_numbers_rise_through_rollbacks_and_a_key_rotation(sandbox, mesh, centre):
    centre.publish(SITE)
    refusal(centre.attempt("content", "rollback", "web"))
    assert publish_page(centre, b"two", at=[centre]) == "web 1.4\n"
    assert "~ index.html" in centre.attempt("content", "diff", "web").stdout
    assert centre.ctl("content", "rollback", "web").stdout == "web 1.5\n"
    centre.wait_for_body(HOME, b"one")
    assert centre.ctl("content", "rollback", "web", "1.4", "--keys=keys").stdout == "web 1.6\n"
    centre.wait_for_body(HOME, b"two")
    shutil.copytree(mesh.keys, sandbox.path / "other", ignore=shutil.ignore_patterns("publish-*", "charter-*"))
    (sandbox.path / "web/index.html").write_text("three")
    assert "must" in refusal(centre.attempt("content", "publish", "web", "web", "--keys=other"))
    assert centre.ctl("content", "rotate", "web", "--yes", "--keys=keys").stdout == "web epoch 2\n"
    assert publish_page(centre, b"three", at=[centre]) == "web 2.2\n"
    centre.kill()
    centre.start()
    assert centre.get(HOME).body == b"three"


def test_verify_finds_a_corrupt_file_and_a_peer_repairs_it(centre):
    shop = add_shop(centre)
    corrupt(shop, "img/a b.txt", 1000)
    refusal(shop.attempt("content", "verify", "web"), ExitCode.DEGRADED)
    for _ in range(20):
        response = shop.get(DIGITS_PATH)
        assert response.status == 503 or response.body == DIGITS
    eventually(lambda: shop.attempt("content", "verify", "web").returncode == ExitCode.SUCCESS, "the repair")
    assert shop.get(DIGITS_PATH).body == DIGITS


def test_publishing_the_same_files_reports_a_repair(centre):
    centre.publish(SITE)
    centre.wait_for_body(HOME, b"one")
    corrupt(centre, "img/a b.txt", 1000)
    assert centre.get(DIGITS_PATH).status == 503
    eventually(lambda: "damaged" in centre.attempt("content", "status").stdout, "the report of the damage")
    again = ("content", "publish", "web", "web", "--keys=keys")
    assert "repaired: the server lacked chunks of web 1.2; uploaded again: 1" in centre.ctl(*again).stderr
    centre.wait_for_body(DIGITS_PATH, DIGITS)
    assert "unchanged: web 1.2" in centre.ctl(*again).stderr


def test_a_kill_during_an_update_leaves_one_whole_release(centre):
    shop = add_shop(centre)
    paths = [shop.data / "content/web/active" / name for name in "xyz"]
    versions = [b"first"]
    centre.publish(dict.fromkeys("xyz", versions[0]))
    eventually(paths[0].exists, "the first release")
    for number in range(6):
        versions.append(b"%d" % number * 400_000)
        centre.publish(dict.fromkeys("xyz", versions[-1]))
        # This only varies the moment of the kill. The assertion holds at any moment.
        time.sleep(0.04 * number)
        shop.kill()
        assert len({versions.index(path.read_bytes()) for path in paths}) == 1
        shop.start()
    shop.wait_for_body(HOME + "x", versions[-1])
    shop.ctl("content", "verify", "web")


def test_an_offline_shop_imports_a_release_only_if_it_is_intact(sandbox, centre):
    def import_into_empty_store():
        shop.kill()
        shutil.rmtree(shop.data / "content")
        shop.start()
        return shop.attempt("content", "import", stick)

    shop = add_shop(centre)
    stick = sandbox.path / "stick"
    centre.kill()
    centre.start()
    centre.ctl("content", "export", "web", "--out", stick)
    centre.kill()
    assert import_into_empty_store().stdout == "release 1.2\n"
    shop.wait_for_body(HOME, b"one")
    damaged = bytearray(stick.read_bytes())
    damaged[-10] ^= 1
    stick.write_bytes(damaged)
    assert "hash" in refusal(import_into_empty_store())
    assert shop.get(HOME).status == 404


def test_a_failed_export_keeps_the_earlier_one(sandbox, centre):
    centre.publish(SITE)
    stick = sandbox.path / "stick"
    export = ["content", "export", "web", f"--out={stick}", f"--data={centre.data}"]
    sandbox.run("meshctl", *export)
    earlier = stick.read_bytes()
    limited = sandbox.run("/usr/bin/prlimit", "--fsize=100", sandbox.programs / "meshctl", *export, check=False)
    assert limited.returncode != 0
    assert stick.read_bytes() == earlier


@pytest.mark.parametrize("redirection", ["> stick", "| cat > stick"])
def test_an_export_to_standard_output_is_the_archive_alone(sandbox, centre, redirection):
    centre.publish(SITE)
    export = [sandbox.programs / "meshctl", "content", "export", "web", f"--data={centre.data}"]
    sandbox.run(*export, "--out=file")
    sandbox.run("/bin/sh", "-c", f'"$@" --out=/dev/stdout {redirection}', "sh", *export)
    assert (sandbox.path / "stick").read_bytes() == (sandbox.path / "file").read_bytes()


@pytest.mark.parametrize("target", ["/dev/stdout >>", "/dev/fd/3 3>>", "/proc/self/fd/1 >>"])
def test_an_export_to_a_descriptor_appends_if_the_shell_does(sandbox, centre, target):
    (sandbox.path / "log").write_text("earlier\n")
    script = f'"$0" trust export {target} log --data="$1"'
    sandbox.run("/bin/sh", "-c", script, sandbox.programs / "meshctl", centre.data)
    earlier, exported = (sandbox.path / "log").read_text().split("\n", 1)
    assert earlier == "earlier"
    assert json.loads(exported)["mesh_id"]


def test_an_export_goes_to_no_descriptor_of_meshctl_itself(centre):
    for target in ["/dev/stderr", *(f"/dev/fd/{number}" for number in range(2, 20))]:
        assert "is not open for this output" in refusal(centre.attempt("trust", "export", target)), target


@pytest.mark.parametrize("target", ["/dev/stdout", "/dev/null"])
def test_an_export_to_a_descriptor_or_a_device_is_synced(sandbox, centre, target):
    export = [sandbox.programs / "meshctl", "trust", "export", target, f"--data={centre.data}"]
    # Neither a pipe nor /dev/null can be synced, which is no failure.
    sandbox.run(*export)
    failing = ["-f", f"--output={sandbox.path / 'trace'}", "--trace=fsync", "--inject=fsync:error=EIO"]
    result = sandbox.run("/usr/bin/strace", *failing, *export, check=False)
    assert f"{target} cannot be used: Input/output error" in refusal(result)


def test_links_and_unportable_names_are_refused(sandbox, centre):
    publish = ["content", "publish", "web", "web", "--keys=keys"]
    folder = sandbox.path / "web"
    folder.mkdir()
    (folder / "link").symlink_to(centre.log)
    centre.publish(SITE, "--skip-links")
    assert "symbolic link" in refusal(centre.attempt(*publish))
    for name, cause in [("IMG", "a file and a folder of one name"), ("con.txt", "the name of a device")]:
        (folder / name).write_text("x")
        assert cause in refusal(centre.attempt(*publish, "--skip-links"))
        (folder / name).unlink()


def test_two_releases_with_one_number_converge_and_are_counted(mesh, centre):
    shop = add_shop(centre)
    centre.kill()
    assert publish_page(shop, b"left") == "web 1.4\n"
    release = shop.admin("GET", "/v1/content/latest/web").body
    name = shop.admin("GET", "/v1/content").json()["channels"][0]["releases"][-1]["manifest"]
    rival = len(release).to_bytes(4, "little") + release + shop.admin("GET", f"/v1/content/manifests/{name}").body
    shop.kill()
    centre.start()
    # The second publisher has an earlier copy of the keys.
    (mesh.keys / "last-release-web").write_text("1.2\n")
    assert publish_page(centre, b"right") == "web 1.4\n"
    assert centre.admin("POST", "/v1/content/begin", rival).json()["code"] == "not_newer"
    shop.start()
    eventually(lambda: all(node.events("content_release_twice") for node in (centre, shop)), "both to notice")
    eventually(lambda: centre.get(HOME).body == shop.get(HOME).body in (b"left", b"right"), "one winner")
    assert publish_page(centre, b"last", at=[centre, shop]) == "web 1.6\n"


def test_a_second_upload_does_not_end_the_first(centre):
    shop = add_shop(centre)
    centre.kill()
    uploads = {}
    for page in (b"first", b"second"):
        publish_page(shop, page, at=[shop])
        release = shop.admin("GET", "/v1/content/latest/web").body
        name = shop.admin("GET", "/v1/content").json()["channels"][0]["releases"][-1]["manifest"]
        manifest = shop.admin("GET", f"/v1/content/manifests/{name}").body
        uploads[name] = len(release).to_bytes(4, "little") + release + manifest
    shop.kill()
    centre.start()
    for body in uploads.values():
        assert centre.admin("POST", "/v1/content/begin", body).status == 200
    for name in uploads:
        assert centre.admin("POST", f"/v1/content/chunks/{name}?places=", b"").status == 204


def test_a_release_with_a_lost_chunk_is_incomplete_until_it_is_published_again(centre):
    shop = add_shop(centre)
    shop.kill()
    files = {"index.html": b"two", "film": b"picture" * 60_000}
    centre.publish(files)
    centre.wait_for_body(HOME, b"two")
    corrupt(centre, "film", 200_000)
    shop.start()
    shop.wait_for_output("content status", "incomplete: no connected server has 1 of the chunks")
    assert shop.get(HOME).body == b"one"
    centre.wait_for_output("content status", "incomplete:")
    centre.publish(files)
    shop.wait_for_body(HOME, b"two")
    assert shop.get(HOME + "film").body == files["film"]


def test_the_last_of_many_releases_wins_and_leaves_no_partial_download(centre):
    shop = add_shop(centre)
    for number in range(1, 7):
        centre.publish({"index.html": b"%d" % number, "film": b"%d" % number * 3_000_000})
    shop.wait_for_body(HOME, b"6")
    trees = shop.data / "content/web/trees"
    eventually(lambda: len(list(trees.iterdir())) <= 4 and not list(trees.glob("*.part")), "the removal of old trees")


def test_a_release_that_failed_its_probe_is_not_retried_after_a_restart(sandbox, centre):
    shop = centre.add("shop", "s1", probe(sandbox))
    probed = sandbox.path / "probed"
    publish_page(centre, b"good", at=[shop])
    eventually(probed.read_text, "the first probe")
    # Only a release whose probe has passed becomes the fallback.
    eventually(lambda: shop.attempt("content", "status").returncode == ExitCode.SUCCESS, "the probe to pass")
    publish_page(centre, b"bad")
    eventually(lambda: shop.events("content_probe_failed") == 1, "the failed probe")
    shop.wait_for_body(HOME, b"good")
    assert probed.read_text().count("bad") == PROBE_ATTEMPTS
    shop.kill()
    shop.start()
    assert shop.get(HOME).body == b"good"
    # A retry needs no download, so it would precede the activation of another channel.
    publish_page(centre, b"marker", at=[shop], channel="marker")
    assert shop.get(HOME).body == b"good"
    assert "the probe failed after" in shop.attempt("content", "status").stdout
    publish_page(centre, b"better", at=[shop])
    assert probed.read_text().count("bad") == PROBE_ATTEMPTS


def test_a_rollout_waits_for_a_full_pilot_and_halts_at_a_failed_probe(sandbox, centre):
    pilot = centre.add("shop", "s1", "--content-reserve=1000000")
    other = centre.add("other", "s2")
    stages = ["--stage=site:s1", "--stage=all", "--hold=1"]
    publish_page(centre, b"good", *stages)
    pilot.wait_for_output("content status", "bytes on disk")
    for phase in ('"failed"', '"held"'):
        centre.wait_for_output("content status -o json", phase)
    # A later rollout with a longer hold overtakes it, so it is not waiting for time or for delivery.
    publish_page(centre, b"marker", "--stage=site:hq", "--stage=all", "--hold=2", at=[other], channel="marker")
    assert other.get(HOME).status == 404
    assert "is halted" not in centre.attempt("content", "status").stdout
    pilot.kill()
    pilot.options.remove("--content-reserve=1000000")
    pilot.start(probe(sandbox))
    other.wait_for_body(HOME, b"good")
    publish_page(centre, b"bad", *stages)
    centre.wait_for_output("content status", "is halted")
    assert pilot.get(HOME).body == other.get(HOME).body == b"good"


def test_a_rebuilt_file_with_a_new_hash_reaches_all_shops_as_one_patch(centre):
    bundle = bytearray(random.Random(1).randbytes(1_000_000))
    centre.publish({"main.3f9a1c7e.js": bundle, **{f"page{n}": b"%d" % n for n in range(200)}})
    shops = [centre.add(f"shop{n}", f"s{n}") for n in (1, 2)]
    for shop in shops:
        shop.wait_for_body(HOME + "page0", b"0")
    before = [shop.events("content_bytes_far") for shop in shops]
    bundle[::10_000] = bytes(100)
    (centre.sandbox.path / "web/main.3f9a1c7e.js").unlink()
    centre.publish({"main.90be44d1.js": bundle})
    for shop, first in zip(shops, before, strict=True):
        shop.wait_for_body(HOME + "main.90be44d1.js", bundle)
        assert shop.events("content_bytes_far") - first < 3000
    assert centre.events("content_delta_computed") == 2, "one for the manifest, and one for the file"


@pytest.mark.release
@pytest.mark.parametrize("older", ["hq", "s1"])
def test_an_edit_travels_between_this_version_and_the_previous_one(mesh, older):
    centre, shop = (Server(mesh.sandbox, site) for site in ("hq", "s1"))
    for server in (centre, shop):
        if server.name == older:
            server.programs = old_programs()
        server.ctl("join", mesh.ticket(server.name, server.name), f"--data={server.data}")
    centre.start()
    shop.start(f"--mesh-seeds={centre.address}")
    page = mesh.sandbox.path / "web/index.html"
    page.parent.mkdir()
    for body in (DIGITS, DIGITS + b"edited"):
        page.write_bytes(body)
        centre.ctl("content", "publish", "web", "web", f"--keys={mesh.keys}")
        eventually(lambda: shop.http("GET", HOME).body == page.read_bytes(), "the release")
    assert "content_link_closed" not in centre.log.read_text() + shop.log.read_text()
