# SPDX-License-Identifier: Apache-2.0
"""Issuing and using tickets, which needs no server."""

from harness import ExitCode

from ..tooling.node import refusal

CREATE = "ticket create --keys keys --site s --node n --out t"


def ctl(sandbox, command):
    return sandbox.run("meshctl", *command.split(), check=False)


def test_a_table_gives_each_ticket_once_and_none_if_a_row_is_bad(sandbox, mesh):
    def batch(table):
        (sandbox.path / "fleet.csv").write_text(table)
        return ctl(sandbox, "ticket batch fleet.csv --keys keys --out-dir out")

    for table, message in [
        ("site,node\ns1,a\ns1,a\n", "3: s1/a is already listed on line 2"),
        ("site,node\ns1,a b\n", "2: 'a b' is not a valid name"),
        ("site,node,seed\ns1,a,x\n", "1: unknown column 'seed'"),
        ("site,node,central\ns1,a,maybe\n", "2: expected yes or no, not 'maybe'"),
        ("site,node,seeds\ns1,a,hq\n", "2: 'hq' is not HOST:PORT"),
        ("site,node\ns1\n", "2: expected 2 fields, found 1"),
    ]:
        assert f"fleet.csv:{message}" in refusal(batch(table))
    assert not (sandbox.path / "out").exists()
    table = "site,node,central,groups,seeds\nhq,c,yes,,\ns1,a,,big new,hq:7374 hq2:7374\n"
    assert "tickets written to out: 2" in batch(table).stderr
    assert "tickets written to out: 1" in batch(table + "s1,b,,,\n").stderr
    assert batch(table).returncode == ExitCode.SUCCESS
    assert (sandbox.path / "out/s1/a.ticket").stat().st_mode & 0o777 == 0o600
    assert "a joined 'test' at s1" in sandbox.run("meshctl", "join", "out/s1/a.ticket", "--data=a").stdout


def test_a_malformed_ticket_is_explained(sandbox):
    (sandbox.path / "t").touch(0o600)
    for text, message in [("hello", "not a ticket"), ("mesh-ticket-1:\nabcdefgh", "checksum")]:
        (sandbox.path / "t").write_text(text)
        assert message in refusal(ctl(sandbox, "join t --data d"))


def test_relative_paths_of_one_letter_work_and_joining_removes_the_ticket(sandbox):
    for command in ("mesh create k --name m --no-passphrase", CREATE.replace(" keys", " k"), "join t --data d"):
        assert ctl(sandbox, command).returncode == ExitCode.SUCCESS
    assert not (sandbox.path / "t").exists()


def test_an_enrolment_key_that_others_can_read_is_refused(sandbox, mesh):
    (mesh.keys / "enrol.key").chmod(0o644)
    assert "chmod 600" in refusal(ctl(sandbox, CREATE))


def test_a_ticket_is_newer_than_one_from_a_fast_clock(sandbox, mesh):
    assert ctl(sandbox, CREATE).returncode == ExitCode.SUCCESS
    last = mesh.keys / "last-ticket"
    last.write_text("4102444800000\n")
    later = ctl(sandbox, f"{CREATE} --yes")
    assert later.returncode == ExitCode.SUCCESS and "has a timestamp in the future" in later.stderr
    assert last.read_text() == "4102444800001\n"
    last.write_text("tomorrow")
    assert "last-ticket" in refusal(ctl(sandbox, f"{CREATE} --yes"))
