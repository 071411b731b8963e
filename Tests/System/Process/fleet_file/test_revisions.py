# SPDX-License-Identifier: Apache-2.0
"""'meshctl fleet apply' remembers what earlier files declared."""

import json
import os
import pty
import shutil
import subprocess

import pytest
from harness import ExitCode

from .test_fleet_file import fleet

HQ = {"hq": {"central": True, "servers": ["centre"]}}
LOG = {"audience": "site", "writers": "site", "merge": "log"}


@pytest.fixture
def centre(mesh):
    server = mesh.join("centre")
    server.start()
    return server


def file(sites=None, **rest):
    return json.dumps({"sites": HQ | (sites or {})} | rest)


def plan_id(centre, text):
    return json.loads(fleet(centre, "diff", text, "--output=json", status=ExitCode.DEGRADED).stdout)["plan"]


def history(centre):
    return json.loads(centre.ctl("fleet", "history", "--output=json").stdout)


def test_a_revert_removes_what_the_file_made_and_nothing_else(mesh, centre):
    mesh.namespace(centre, "bridge", "register")
    centre.ctl("token", "create", "--name=console", "--allow=bridge:r", "--out=console")
    before = file({"york": {"servers": ["a"]}})
    after = file(
        {"york": {"servers": ["a"], "settings": {"content.keep": 3}}, "leads": {"servers": ["a"]}},
        namespaces={"orders": LOG},
        tokens={"till": {"sites": ["leads"], "allow": ["orders:a"]}},
    )
    fleet(centre, "apply", after)
    early = plan_id(centre, before)

    # The mesh's name removed nothing in 0.4.0.
    assert "skipped 3 removals" in fleet(centre, "apply", before, "--confirm=test").stderr
    plan = fleet(centre, "diff", before, status=ExitCode.DEGRADED).stdout
    assert [line.split()[1] for line in plan.splitlines() if line[0] == "-"] == ["token", "namespace", "ticket"]
    refusal = fleet(centre, "apply", before, f"--confirm={early}", status=ExitCode.ERROR)
    assert "not the confirmed plan" in refusal.stderr
    fleet(centre, "apply", before, f"--confirm={plan_id(centre, before)}")
    assert "left alone 2 items" in fleet(centre, "diff", before).stderr
    pruned = fleet(centre, "diff", before, "--prune", status=ExitCode.DEGRADED)
    assert "no recorded file declared: token hq/console" in pruned.stderr

    revisions = history(centre)
    assert [revision["is_complete"] for revision in revisions] == [True] * 3
    assert centre.ctl("fleet", "history", revisions[1]["id"]).stdout == "- settings of site york: content.keep 3\n"

    # The name is free again for a single command.
    centre.ctl("token", "create", "--site=leads", "--name=till", "--allow=bridge:r", "--out=till")
    fleet(centre, "diff", before)


def test_an_old_file_asks_at_a_terminal_and_is_refused_in_a_script(sandbox, centre):
    seeds = [centre.address, "127.0.0.1:1"]
    fleet(centre, "apply", file(seeds=seeds, namespaces={"orders": LOG | {"ack": "site:2"}}))
    old = file(seeds=seeds[:1], namespaces={"orders": LOG})
    (sandbox.path / "fleet.yaml").write_text(old)
    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb"), open(terminal, "rb"):
        os.write(keyboard, b"yes\n")
        command = [sandbox.programs / "meshctl", "fleet", "apply", f"--data={centre.data}"]
        asked = subprocess.run(command, stdin=terminal, capture_output=True, text=True, cwd=sandbox.path)
    assert "last applied by" in asked.stderr
    assert "not confirmed; nothing was done" in asked.stderr
    assert "the plan has 2 risks" in fleet(centre, "apply", old, status=ExitCode.ERROR).stderr


def test_another_key_directory_issues_no_second_ticket(sandbox, mesh, centre):
    shutil.copytree(mesh.keys, sandbox.path / "copy")
    text = file({"hull": {"servers": ["a"]}})
    fleet(centre, "apply", text)
    again = fleet(centre, "apply", text, "--keys=copy", "--out=other")
    assert again.stdout == ""
    assert "another key directory has issued its ticket" in again.stderr
    assert "server hull/a may still be valid" in fleet(centre, "apply", file(), "--keys=copy").stderr
    assert "- ticket" in fleet(centre, "diff", file(), status=ExitCode.DEGRADED).stdout


def test_a_second_tls_authority_needs_consent(sandbox, mesh, centre):
    shutil.copytree(mesh.keys, sandbox.path / "copy")
    fleet(centre, "apply", file({"hull": {"servers": ["a"]}}))
    more = file({"hull": {"servers": ["a", "b"]}})
    refusal = fleet(centre, "apply", more, "--keys=copy", status=ExitCode.ERROR)
    assert "has a TLS authority already" in refusal.stdout
    assert not (sandbox.path / "copy/tls.key").exists()


def test_a_revision_quotes_no_record_and_an_idle_run_stores_none(centre):
    fleet(centre, "apply", file(namespaces={"orders": LOG}))
    centre.ctl("put", "orders", "ann-smith", "{}")
    strict = file(namespaces={"orders": LOG | {"schema": {"required": ["cents"]}}})
    assert "ann-smith" in fleet(centre, "apply", strict, "--confirm=test").stdout
    fleet(centre, "apply", strict)
    _, last = history(centre)
    assert last["plan"] == ["+ schema orders"]


def test_a_revision_may_be_larger_than_a_declaration(centre):
    servers = [os.urandom(24).hex() for _ in range(250)]
    plan = fleet(centre, "apply", file({"hull": {"servers": servers}})).stdout.splitlines()
    (revision,) = history(centre)
    assert revision["change_count"] == len(plan) >= 250
    assert revision["plan"] == [*plan[:200], f"and {len(plan) - 200} more lines"]


def test_the_plan_names_a_site_that_differs_only_in_case(centre):
    fleet(centre, "apply", file({"hull": {"servers": ["a"]}}))
    plan = fleet(centre, "diff", file({"Hull": {"servers": ["a"]}}), status=ExitCode.DEGRADED)
    assert "warning: the site 'Hull' differs from 'hull'" in plan.stderr


def test_a_difference_that_no_step_removes_is_named_at_every_run(centre):
    fleet(centre, "apply", file(seeds=[centre.address], channels={"kiosk": {}}))
    empty = json.dumps({"sites": {}})
    for _ in range(2):
        warnings = fleet(centre, "apply", empty).stderr
        assert "the mesh may still differ from the file" in warnings
        unresolved = json.loads(fleet(centre, "diff", empty, "--output=json").stdout)["unresolved"]
        for name, text in zip(("hq/centre", "channel kiosk", "list of seeds"), unresolved, strict=True):
            assert name in text
            assert text in warnings
    hosts = file({"hq": HQ["hq"] | {"hosts": ["centre.example"]}})
    assert "no TLS authority here" in fleet(centre, "apply", hosts).stderr


def test_a_group_reaches_the_server_whose_ticket_lacks_it(centre):
    centre.ctl("ticket", "create", "--site=york", "--node=a", "--group=north", "--out=a.ticket")
    centre.ctl("ticket", "create", "--site=york", "--node=b", "--out=b.ticket")
    text = file({"york": {"servers": ["a", "b"], "groups": ["north"]}}, groups={"north": {}})
    assert fleet(centre, "apply", text).stdout == "+ group north: site york\n"
    fleet(centre, "diff", text)


def test_the_plan_says_that_the_keys_belong_to_another_mesh(sandbox, centre):
    sandbox.run("meshctl", "mesh", "create", "other", "--name=other")
    (sandbox.path / "fleet.yaml").write_text(file())
    sandbox.env["MESH_DATA"] = str(centre.data)
    diff = sandbox.run("meshctl", "fleet", "diff", "--keys=other", "--output=json", check=False)
    assert "so this plan is for a new mesh" in diff.stderr
    assert "so this plan is for a new mesh" in json.loads(diff.stdout)["unresolved"][0]


def test_a_refusal_shows_the_form_of_confirm_and_the_plan_a_tokens_grants(centre):
    text = file(tokens={"till": {"sites": ["hq"], "allow": ["*:r"]}})
    plan = json.loads(fleet(centre, "diff", text, "--output=json", status=ExitCode.DEGRADED).stdout)
    assert plan["differences"] == [{"action": "add", "subject": "token hq/till", "detail": "allows *:r"}]
    bare = plan["plan"].removeprefix("plan:")
    assert "such as plan:" in fleet(centre, "apply", text, f"--confirm={bare}", status=ExitCode.ERROR).stderr
    assert fleet(centre, "apply", text).stdout == "+ token hq/till: allows *:r\n"
    assert "add --yes" in fleet(centre, "apply", file(), "--prune", status=ExitCode.ERROR).stderr
