# SPDX-License-Identifier: Apache-2.0
"""Starting, reloading, stopping and killing a server."""

import os
import signal
import tempfile
from pathlib import Path

import pytest
from harness import TOP, ExitCode, Server, eventually

from ..tooling.node import Node, refusal


def test_writes_survive_a_prompt_stop_and_a_kill(centre):
    centre.ctl("put", "menu", "a", "1")
    centre.stop_seconds = 5
    assert centre.stop() == ExitCode.SUCCESS
    centre.start()
    assert centre.ctl("get", "menu", "a").stdout == "1"
    centre.kill()
    centre.start()
    assert centre.ctl("get", "menu", "a").stdout == "1"


def test_a_data_directory_must_be_enrolled_and_unused(sandbox, centre):
    other = Server(sandbox, "other")
    other.data.mkdir(0o700)
    assert "meshctl join" in refusal(sandbox.run("meshd", *other.flags, check=False), os.EX_CONFIG)
    other.data = centre.data
    assert "in use by process" in refusal(sandbox.run("meshd", *other.flags, check=False))


def test_a_bad_setting_stops_the_start_and_the_packaged_file_has_none(sandbox, mesh):
    flags = mesh.join("centre").flags
    for name, text, message in [
        ("a.yaml", "http:\n  listen: none\n  lisen: x\n", "3: unknown setting 'http.lisen'"),
        ("b.yaml", "discovery:\n  port: many\n", "2: discovery.port must be a whole number, not 'many'"),
        ("c.json", '{\n "mesh": {\n  "lissen": 1 } }', "3: unknown setting 'mesh.lissen'"),
        ("d.yaml", "http: {hosts: [a, b], plaintxt: true}\n", "1: unknown setting 'http.plaintxt'"),
    ]:
        (sandbox.path / name).write_text(text)
        assert f"{name}:{message}" in refusal(
            sandbox.run("meshd", *flags, "--config", name, check=False), ExitCode.USAGE
        )
    (sandbox.path / "e.yaml").write_text("http: {listen: 0.0.0.0:7373}\n")
    for flag in ("--config=e.yaml", "--http-listen=0.0.0.0:7373"):
        exposed = sandbox.run("meshd", "--data=nothing", flag, check=False)
        assert (
            "0.0.0.0 is not loopback" in refusal(exposed, ExitCode.USAGE) and "http.plaintext: true" in exposed.stderr
        )
    assert "$MESH_NONSENSE" in refusal(
        sandbox.run("meshd", *flags, env={"MESH_NONSENSE": "1"}, check=False), ExitCode.USAGE
    )
    # $MESH_URL belongs to meshctl.
    sandbox.run("meshd", "--check", *flags, "--config", TOP / "tools/packaging/mesh.yaml", env={"MESH_URL": "unused"})


def test_repeated_reloads_apply_valid_settings_and_ignore_invalid_ones(sandbox, mesh):
    def allows(origin):
        return centre.get("/v1/status", {"Origin": origin}).headers["Access-Control-Allow-Origin"] == origin

    def reload(text):
        settings.write_text(text)
        centre.process.send_signal(signal.SIGHUP)

    settings = sandbox.path / "mesh.yaml"
    settings.write_text("http.origins: [http://0.example]")
    centre = Node(mesh, "centre", f"--config={settings}")
    for count in range(1, 7):
        reload(f"http.origin: [http://{count}.example]")
        centre.wait_for_log("settings_wrong", count)
        assert allows(f"http://{count - 1}.example") and not allows(f"http://{count}.example")
        reload(f"http.origins: [http://{count}.example]")
        centre.wait_for_log("meshd: ready", count + 1)
        assert allows(f"http://{count}.example")
    centre.stop_seconds = 6
    assert centre.stop() == ExitCode.SUCCESS


def test_unwritable_output_crashes_neither_program(sandbox, mesh):
    centre = mesh.join("centre")
    centre.wrapper = ["sh", "-c", 'exec "$0" "$@" 2> /dev/full']
    centre.start("--log-level=debug", wait=False)
    eventually(lambda: centre.http("GET", "/healthz").body == b"ok\n", "the start")
    assert centre.stop() == ExitCode.SUCCESS
    script = '"$0" context list | true; "$0" context list > /dev/full'
    errors = refusal(sandbox.run("/bin/sh", "-c", script, sandbox.programs / "meshctl", check=False))
    assert "cannot write" in errors and "Fatal" not in errors


def test_a_writer_generation_survives_kills_but_not_a_reboot(sandbox, centre):
    def generations_after_writing(price):
        centre.start()
        assert centre.put("menu/tea", price).status < 300
        assert centre.get("menu/tea").json() == price
        count = centre.get("/v1/digest/menu@all").body.count(b'"life"')
        centre.kill()
        return count

    centre.kill()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as runtime:
        sandbox.env["RUNTIME_DIRECTORY"] = f"{runtime}:{sandbox.path}/unused"
        assert [generations_after_writing(price) for price in range(4)] == [1, 1, 1, 1]
        Path(runtime, "start").unlink()
        assert generations_after_writing(5) == 2


def test_a_peer_restores_the_writes_of_a_removed_wal(centre):
    def count(node):
        return len(node.get("menu").json().get("records", []))

    shop = centre.add("shop", "s1")
    for key in range(20):
        centre.put(f"menu/{key}")
    eventually(lambda: count(shop) == 20, "replication")
    centre.kill()
    (centre.data / "mesh.sqlite-wal").unlink()
    centre.start()
    eventually(lambda: count(centre) == 20, "the lost writes")
    # The peer would ignore this write if it reused a sequence number.
    assert centre.put("menu/new").status == 201
    eventually(lambda: count(centre) == count(shop) == 21, "the new write")


@pytest.fixture
def small_disk(sandbox):
    path = sandbox.path / "centre"
    path.mkdir()
    sandbox.run("/bin/mount", "-t", "tmpfs", "-o", "size=8m,mode=700", "none", path)
    yield path
    sandbox.run("/bin/umount", "--lazy", path)


@pytest.mark.root
def test_a_server_starts_serves_and_replicates_on_a_full_disk(mesh, small_disk):
    centre = Node(mesh, "centre", "--store-volatile")
    shop = centre.add("shop", "s1")
    shop.stop()
    centre.namespace("menu")
    assert centre.put("menu/first", "kept").status == 201
    (small_disk / "ballast").write_bytes(bytes(3 << 20))
    large = b"x" * 60_000
    stored = 0
    while (status := centre.put(f"menu/{stored}", large).status) == 201 and stored < 120:
        stored += 1
    assert status == 507
    assert centre.get("menu/first").body == b"kept"
    centre.kill()
    centre.start()
    assert centre.get("menu/first").body == b"kept"
    assert centre.put("menu/late", large).status == 507
    assert all(centre.get(f"menu/{key}").body == large for key in range(stored))
    centre.stop()
    with pytest.raises(OSError, match="No space"):
        (small_disk / "filler").write_bytes(bytes(8 << 20))
    centre.start()
    assert centre.get("menu/first").body == b"kept"
    shop.start()
    shop.wait_for_body("menu/first", b"kept")
    for name in ("ballast", "filler"):
        (small_disk / name).unlink()
    assert centre.put("menu/after").status == 201


@pytest.mark.root
def test_probing_a_freed_disk_takes_no_space_from_a_write(sandbox, mesh, small_disk):
    centre = Node(mesh, "centre", "--store-volatile")
    centre.namespace("menu")
    (small_disk / "ballast").write_bytes(bytes(4 << 20))
    eventually(lambda: centre.get("/readyz").status == 503, "the full disk")
    log = sandbox.path / "strace.log"
    delay = ["--trace=fallocate", "--inject=fallocate:delay_exit=1s"]
    sandbox.spawn("/usr/bin/strace", "-f", *delay, f"--attach={centre.process.pid}", log=log)
    eventually(lambda: "attached" in log.read_text(), "strace")
    (small_disk / "ballast").unlink()
    eventually(lambda: f"{5 << 20})" in log.read_text(), "the trial allocation")
    assert centre.put("menu/tea").status == 201
