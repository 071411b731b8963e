# SPDX-License-Identifier: Apache-2.0
"""Commands that issue tickets and releases may be repeated, interrupted and run side by side."""

import fcntl
import os
from concurrent.futures import ThreadPoolExecutor

from harness import ExitCode, eventually

from ..tooling.node import refusal


def issued(mesh):
    return sorted(line.split()[3] for line in (mesh.keys / "tickets").read_text().splitlines())


def batch(sandbox, nodes, *flags):
    (sandbox.path / "fleet.csv").write_text("site,node\n" + "".join(f"s1,{node}\n" for node in nodes))
    return sandbox.run("meshctl", "ticket", "batch", "fleet.csv", "--out-dir=out", *flags, check=False)


def files(sandbox):
    return sorted(path.name for path in (sandbox.path / "out/s1").iterdir())


def test_concurrent_commands_record_every_ticket(mesh):
    names = [f"n{number:02}" for number in range(20)]
    with ThreadPoolExecutor(5) as pool:
        list(pool.map(mesh.ticket, names))
    assert issued(mesh) == names


def test_only_a_command_that_signs_waits_for_the_key_directory(sandbox, mesh, centre):
    log = sandbox.path / "set.log"
    directory = os.open(mesh.keys, os.O_RDONLY)
    try:
        fcntl.flock(directory, fcntl.LOCK_EX)
        words = ["namespace", "set", "menu", "--ack=central", f"--data={centre.data}"]
        command = sandbox.spawn("meshctl", *words, log=log)
        eventually(lambda: "waiting for another command" in log.read_text(), "the notice")
        eventually(lambda: f"kill {os.getpid()})" in log.read_text(), "the holder")
        assert "hq/centre" in centre.ctl("ticket", "list").stdout
        assert command.poll() is None
    finally:
        os.close(directory)
    assert command.wait(60) == ExitCode.SUCCESS


def test_a_batch_skips_the_tickets_that_were_handed_out(sandbox, mesh):
    batch(sandbox, "ab")
    (sandbox.path / "out/s1/a.ticket").unlink()
    assert "out: 1; already present: 1; issued earlier: 1" in batch(sandbox, "abc").stderr
    assert (issued(mesh), files(sandbox)) == (list("abc"), ["b.ticket", "c.ticket"])
    batch(sandbox, "abc", "--reissue")
    assert issued(mesh) == list("aabc")


def test_a_batch_resumes_before_or_after_its_tickets_were_recorded(sandbox, mesh):
    obstacle = mesh.keys / "tickets.new"
    obstacle.mkdir()
    refusal(batch(sandbox, "a"))
    assert files(sandbox) == ["a.ticket.pending"]
    obstacle.rmdir()
    batch(sandbox, "a")
    ticket = sandbox.path / "out/s1/a.ticket"
    secret = ticket.read_text()
    ticket.rename(f"{ticket}.pending")
    batch(sandbox, "a")
    assert (issued(mesh), files(sandbox), ticket.read_text()) == (["a"], ["a.ticket"], secret)


def test_a_ticket_that_cannot_be_saved_is_not_issued(sandbox, mesh):
    refusal(sandbox.run("meshctl", "ticket", "create", "--site=s1", "--node=a", "--out=nowhere/a", check=False))
    assert not (mesh.keys / "tickets").exists()


def test_publishing_the_same_files_keeps_the_release_and_its_rollback(centre):
    centre.publish({"index.html": b"good"})
    assert centre.publish({"index.html": b"bad"}) == centre.publish({}) == "web 1.4\n"
    assert "would publish nothing" in centre.publish({}, "--dry-run")
    assert [centre.publish({}, "--message=again") for _ in range(2)] == ["web 1.6\n"] * 2
    centre.wait_for_body("/content/web/", b"bad")
    centre.ctl("content", "rollback", "web")
    centre.wait_for_body("/content/web/", b"good")
    assert centre.publish({}) == "web 1.8\n"
    centre.ctl("content", "rotate", "web", "--yes")
    assert centre.publish({}) == "web 2.2\n"


def test_a_repeated_job_keeps_its_scheduled_release(centre):
    for _ in range(2):
        assert centre.publish({"index.html": b"today"}) == "web 1.2\n"
        assert centre.publish({"index.html": b"later"}, "--activate-at=2099-01-01T06:00") == "web 1.4\n"
    assert centre.publish({"index.html": b"today"}, "--cancel-scheduled") == "web 1.6\n"
