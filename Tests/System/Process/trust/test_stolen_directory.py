# SPDX-License-Identifier: Apache-2.0
"""The procedure of Keys.md for a stolen or lost key directory, and the rotation of one channel's keys."""

import json
import re
import shutil
from pathlib import Path

import pytest
from harness import ExitCode, Server, eventually
from harness.namespaces import isolated

from ..enrolment.test_provisioning import Chain
from ..fleet_file.test_fleet_file import fleet
from ..upgrades.test_upgrades import package

MANUAL = Path(__file__).parents[4] / "Sources/Documentation/Operations/Keys.md"
SITES = {"hq": {"central": True, "servers": ["centre"]}, "york": {"servers": ["a"]}}
LOG = {"audience": "site", "writers": "site", "merge": "log"}


def file(*namespaces):
    return json.dumps({"sites": SITES, "namespaces": dict.fromkeys(namespaces, LOG)})


def publish(centre, page, keys="keys"):
    (centre.sandbox.path / "web").mkdir(exist_ok=True)
    (centre.sandbox.path / "web/index.html").write_text(page)
    return centre.ctl("content", "publish", "web", "web", f"--keys={keys}", check=False)


def wait_for_page(server, page):
    eventually(lambda: server.http("GET", "/content/web/").body == page.encode(), page)


def join(centre, name, keys):
    server = Server(centre.sandbox, name)
    server.ctl("ticket", "create", f"--site={name}", f"--node={name}", f"--out={name}.ticket", f"--keys={keys}")
    server.ctl("join", f"{name}.ticket", f"--data={server.data}")
    server.start("--mesh-seeds", centre.address)
    return server


@pytest.fixture
def centre(sandbox, mesh):
    """It has a fleet file, a TLS authority and content. The directory 'old' has all keys but the root keys."""
    server = mesh.join("centre")
    server.start()
    fleet(server, "apply", file("orders"))
    assert publish(server, "one").stdout == "web 1.2\n"
    wait_for_page(server, "one")
    shutil.copytree(mesh.keys, sandbox.path / "old", ignore=shutil.ignore_patterns("root-*"))
    return server


def follow_the_manual(centre):
    paragraphs = MANUAL.read_text().partition("## A stolen key directory")[2].split("\n\n")
    block = next(text for text in paragraphs if text.startswith("    meshctl"))
    commands = [line.split()[1:] for line in block.splitlines()]
    results = [centre.ctl(*command, "--confirm=test", check=False) for command in commands]
    assert results[-1].returncode == ExitCode.SUCCESS, results[-1].stderr
    return results


def check_that_the_new_keys_work(centre):
    assert "up to date" in centre.ctl("keys", "refresh").stderr
    wait_for_page(centre, "one")
    fleet(centre, "apply", file("orders", "stock"), "--confirm=test")
    assert publish(centre, "two").stdout == "web 10.2\n"
    assert centre.ctl("upgrade", "publish", package(centre.sandbox, "90.3")).stdout == "holdfast.upgrade 10.2\n"
    wait_for_page(join(centre, "hull", "keys"), "two")
    centre.ctl("replace", "hull/hull", "--confirm=hull", "--out=replacement")


def test_the_old_directory_can_do_nothing_afterwards(sandbox, mesh, centre):
    # The upgrade key exists, and has signed no release.
    centre.ctl("content", "rotate", "holdfast.upgrade")
    for path in mesh.keys.glob("*holdfast.upgrade*"):
        shutil.copy(path, sandbox.path / "old")
    # The mesh knows nothing of the second epoch that an outdated copy creates.
    shutil.copytree(mesh.keys, sandbox.path / "laptop")
    centre.ctl("keys", "rotate", "revoke", "--confirm=test")
    assert "the old keys stay valid" in centre.ctl("content", "rotate", "web", "--yes", "--keys=laptop").stderr
    follow_the_manual(centre)

    assert "were retired" in publish(centre, "stolen", "old").stderr
    assert "epoch 2 were retired" in publish(centre, "stolen", "laptop").stderr
    upgrade = centre.ctl("upgrade", "publish", package(sandbox, "90.2"), "--keys=old", check=False)
    assert "were retired" in upgrade.stderr
    assert "retired" in fleet(centre, "apply", file("loot"), "--keys=old", status=ExitCode.ERROR).stderr
    intruder = join(centre, "intruder", "old")
    assert (mesh.keys / "tls.key").read_bytes() != (sandbox.path / "old/tls.key").read_bytes()
    (retired,) = mesh.keys.glob("tls-retired-*/tls.crt")
    assert retired.read_bytes() == (sandbox.path / "old/tls.crt").read_bytes()

    check_that_the_new_keys_work(centre)
    assert "intruder" not in centre.ctl("peers", "--state=alive", "-o", "name", check=False).stdout
    assert intruder.http("GET", "/content/web/").status != 200


def test_two_root_keys_suffice(sandbox, mesh, centre):
    centre.ctl("upgrade", "publish", package(sandbox, "90.1"))
    centre.ctl("keys", "rotate", "secret", "--confirm=test")
    lost = mesh.keys.rename(sandbox.path / "lost")
    mesh.keys.mkdir(mode=0o700)
    shutil.copy(lost / "root-1.key", mesh.keys)
    assert "too few root keys" in centre.ctl("keys", "refresh", check=False).stderr
    shutil.copy(lost / "root-3.key", mesh.keys)

    refresh = follow_the_manual(centre)[0]
    assert refresh.returncode == ExitCode.DEGRADED
    assert "the enrol key is missing" in refresh.stdout
    check_that_the_new_keys_work(centre)


@pytest.fixture
def chain(sandbox):
    with isolated():
        yield Chain(sandbox)


@pytest.mark.root
def test_servers_are_listed_until_they_leave_the_replaced_tls_authority(sandbox, chain):
    chain.apply(hosts=["york.example"])
    chain.start_centre()
    box = chain.box()
    box.start()
    chain.ctl("fleet", "apply", chain.online)
    chain.wait_until_published()
    chain.centre.wait_until_caught_up()
    chain.ctl("keys", "rotate", "all", "--confirm=acme", chain.online)
    # A directory that was rebuilt from root keys has no copy of the old authority.
    (retired,) = (sandbox.path / "keys").glob("tls-retired-*")
    shutil.rmtree(retired)

    def listed(*command):
        result = chain.ctl(*command, chain.online, check=False)
        return set(re.findall(r"(\S+) has a certificate of a replaced", result.stdout + result.stderr))

    renew = ("site", "renew-certificates")
    eventually(lambda: listed(*renew, "--dry-run") == {"hq/centre", "york/a"}, "both servers in the list")
    assert chain.renew().returncode == chain.renew("--dry-run").returncode == ExitCode.DEGRADED
    assert listed("fleet", "diff") == listed("fleet", "apply") == {"hq/centre", "york/a"}

    for site, server, left in (("york", box, {"hq/centre"}), ("hq", chain.centre, set())):
        chain.ctl("site", "certificate", site, f"--server={server.name}", chain.online)
        shutil.copy(sandbox.path / f"{site}-{server.name}.pem", server.data / "ticket-tls.pem")
        server.stop()
        server.start()
        # Without namespaces, a centre lists no tokens after a restart until a shop has reconnected.
        chain.centre.wait_until_caught_up()
        eventually(lambda left=left: listed(*renew, "--dry-run") == left, f"the new certificate of {site}")
    assert chain.certificate("york.example")
    chain.ctl(*renew, chain.online)
    chain.ctl("fleet", "diff", chain.online)

    # A server with a certificate of its own is judged by that.
    for host, is_lacking in (("other.example", True), ("york.example", False)):
        chain.ctl("site", "certificate", "york", f"--host={host}", chain.online)
        box.stop()
        box.start("--http-tls-certificate=york.crt", "--http-tls-key=york.key")

        def is_judged(is_lacking=is_lacking):
            diff = chain.ctl("fleet", "diff", chain.online, check=False)
            return "york/a lacks york.example" in diff.stdout + diff.stderr if is_lacking else diff.returncode == 0

        eventually(is_judged, f"the verdict on {host}")


def test_rotating_a_channel_refuses_the_old_key_and_keeps_its_releases(centre):
    assert publish(centre, "two").stdout == "web 1.4\n"
    assert centre.ctl("content", "rotate", "web", "--yes").stdout == "web epoch 2\n"
    assert "were retired" in publish(centre, "stolen", "old").stderr
    wait_for_page(centre, "two")
    assert centre.ctl("content", "rollback", "web").stdout == "web 1.5\n"
    wait_for_page(centre, "one")

    # Later rotations do not bring back a rollback that one has excluded.
    (name,) = re.findall(r"(\w+)  web 1\.5,", centre.ctl("keys", "rotate", "all", "--dry-run").stdout)
    centre.ctl("keys", "rotate", "all", f"--exclude={name}", "--confirm=test")
    # The server cannot save the root document while a folder has the name of its temporary file.
    (centre.data / "root.new").mkdir()
    failed = centre.ctl("content", "rotate", "web", "--yes", check=False)
    assert failed.returncode != ExitCode.SUCCESS and failed.stdout == ""
    assert "the old keys may still work; run the command again" in failed.stderr
    (centre.data / "root.new").rmdir()
    centre.ctl("content", "rotate", "web", "--yes")
    assert "web 1.5," not in centre.ctl("keys", "rotate", "all", "--dry-run").stdout
    wait_for_page(centre, "two")


def test_rotating_a_channel_leaves_room_for_other_rotations(sandbox):
    # With 16 root keys, a few versions fill half of the root document.
    centre = Server(sandbox, "centre")
    sandbox.run("meshctl", "mesh", "create", "keys", "--name=test", "--no-passphrase", "--roots=16")
    sandbox.run("meshctl", "ticket", "create", "--site=hq", "--node=centre", "--central", "--out=centre.ticket")
    centre.ctl("join", "centre.ticket", f"--data={centre.data}")
    centre.start()
    assert any("is reserved" in centre.ctl("content", "rotate", "web", "--yes").stderr for _ in range(12))
    centre.ctl("keys", "rotate", "enrol", "--confirm=test")


def test_the_secret_changes_although_the_tls_authority_cannot(mesh, centre):
    (mesh.keys / "tls.crt").write_text("not a certificate")
    rotation = centre.ctl("keys", "rotate", "all", "--confirm=test", check=False)
    assert rotation.returncode == ExitCode.ERROR and "old keys may still work" in rotation.stderr
    assert centre.admin("GET", "/v1/root").json()["secret_epoch"] == 2
