# SPDX-License-Identifier: Apache-2.0
"""'meshctl fleet export', 'diff' and 'apply', on the example of the manual."""

import itertools
import json
import os
import pty
import re
import select
import shutil
import socket
import subprocess
from contextlib import ExitStack

import pytest
import yaml
from harness import TOP, ExitCode, Mesh, Sandbox, Server, eventually
from jsonschema import Draft202012Validator
from partitions.fleet import Fleet

MANUAL = (TOP / "Sources/Documentation/Reference/FleetFile.md").read_text()
EXAMPLE = re.findall(r"```yaml\n(.*?)```", MANUAL, re.S)[0]
SCHEMA = Draft202012Validator(json.loads((TOP / "tools/packaging/fleet.schema.json").read_text()))
PRUNE = ("--prune", "--confirm=test")


def example(centre):
    return EXAMPLE.replace("centre.example:7374", centre.address)


def without_settings(centre):
    """The example without the settings that would restart a running centre."""
    return example(centre).replace("settings: {content.open: true}\n", "")


def fleet(centre, command, text, *flags, status=ExitCode.SUCCESS):
    (centre.sandbox.path / "fleet.yaml").write_text(text)
    result = centre.ctl("fleet", command, *flags, check=False)
    assert result.returncode == status, result.stdout + result.stderr
    return result


def export(centre):
    """Every export must satisfy the schema, and leave no difference."""
    text = centre.ctl("fleet", "export").stdout
    SCHEMA.validate(yaml.safe_load(text))
    assert fleet(centre, "diff", text).stdout == ""
    return text


def files(sandbox):
    folders = [sandbox.path / name for name in ("keys", "tickets", "tokens")]
    return {file: file.read_bytes() for folder in folders for file in folder.rglob("*") if file.is_file()}


def start_from_ticket(centre):
    centre.ctl("join", "tickets/hq/centre.ticket", f"--data={centre.data}")
    centre.start()


@pytest.fixture
def centre(mesh):
    server = mesh.join("centre")
    server.start()
    return server


def test_a_mesh_is_made_from_nothing_and_a_second_apply_changes_nothing(sandbox, mesh):
    centre = Server(sandbox, "centre")
    text = example(centre)

    def apply_twice():
        plan = fleet(centre, "apply", text).stdout
        before = files(sandbox)
        assert fleet(centre, "apply", text).stdout == ""
        assert files(sandbox) == before
        return plan

    assert apply_twice().count("+ server ") == 5
    start_from_ticket(centre)
    plan = apply_twice()
    assert "signed before the centre ran" in plan
    assert "settings of" not in plan
    exported, wanted = yaml.safe_load(export(centre)), yaml.safe_load(text)
    for document in (exported, wanted):
        document["tokens"]["till"]["allow"].sort()
    wanted["channels"]["holdfast.upgrade"] = {}
    assert exported == wanted

    # Signing without the centre could now undo changes that only the centre knows.
    centre.stop()
    fleet(centre, "apply", text, status=os.EX_UNAVAILABLE)


def test_a_plan_warns_before_it_cuts_off_clients(centre):
    text = export(centre) + "tokens: {till: {sites: [hq], allow: ['*:r'], days: 365}}\n"
    fleet(centre, "apply", text)
    centre.ctl("token", "extend", "till", "--days=730")
    assert "! the token hq/till expires sooner" in fleet(centre, "diff", text, status=ExitCode.DEGRADED).stdout
    for listen, warns in {"127.0.0.1:7373": True, "[::1]:7373": True, "none": True, "0.0.0.0:7373": False}.items():
        plan = fleet(centre, "diff", f"{text}settings: {{http.listen: '{listen}'}}\n", status=ExitCode.DEGRADED).stdout
        assert ("cuts off the clients" in plan) == warns


def test_a_mesh_of_single_commands_is_exported_to_staging(sandbox, mesh, centre):
    schema = {"properties": {"no": {"enum": ["no", "007", None, 1.5, "a\u00a0b\n#"], "maximum": 2**70}}}
    (sandbox.path / "schema.json").write_text(json.dumps(schema, indent=1))
    for name in ("menu", "retired", "dropped"):
        mesh.namespace(centre, name, "register")
    for command in [
        "ticket create --site=007 --node=no --group=north --group=south --out=ticket",
        "group remove south 007 --force",
        "index create menu variants[].size:number --text=name --trigrams --locale=sv",
        "index create dropped name",
        "namespace schema menu schema.json",
        "namespace set menu --ack=site:2 --retain=36h --yes",
        "namespace retire retired --confirm=retired",
        "namespace drop dropped --confirm=dropped",
        "token create --site=007 --allow=menu:r --out=till",
    ]:
        centre.ctl(*command.split())
    centre.ctl("statement", "create", "all", "SELECT 'a: b', \"name\"\n\tFROM menu ")

    text = export(centre)
    document = yaml.safe_load(text)
    assert document["sites"]["007"] == {"servers": ["no"], "groups": ["north"]}
    assert list(document["namespaces"]) == ["menu", "retired"]
    assert document["namespaces"]["menu"]["schema"] == schema
    assert (sandbox.path / "till").read_text().strip() not in text

    with Sandbox() as elsewhere:
        Mesh(elsewhere, "staging")
        staging = Server(elsewhere, "centre")
        assert "another mesh" in fleet(staging, "apply", text, f"--data={centre.data}", status=ExitCode.ERROR).stderr
        fleet(staging, "apply", text)
        start_from_ticket(staging)
        fleet(staging, "apply", text)
        assert export(staging) == text


def test_a_file_without_seeds_gives_new_shops_those_of_the_mesh(sandbox, centre):
    def add(site):
        return fleet(centre, "apply", json.dumps({"sites": {site: {"servers": ["a"]}}}), "--confirm=test").stderr

    assert "no 'seeds'" in add("alone")
    centre.ctl("ticket", "create", "--site=old", "--node=a", "--seed=127.0.0.1:1", "--out=ticket")
    assert "no 'seeds'" not in add("york")
    centre.ctl("seeds", "set", centre.address)
    add("leeds")
    seeds = [line.split()[1:] for line in (sandbox.path / "keys/ticket-seeds").read_text().splitlines()]
    assert seeds == [["127.0.0.1:1"], ["127.0.0.1:1"], [centre.address]]


def one_shop(seed, servers=("a",), **rest):
    sites = {"hq": {"central": True, "servers": ["centre"]}, "york": {"servers": servers}}
    return json.dumps({"seeds": [seed], "sites": sites} | rest)


def start_shop(centre, name):
    shop = Server(centre.sandbox, name)
    shop.ctl("join", shutil.copy(centre.sandbox.path / f"tickets/york/{name}.ticket", centre.sandbox.path))
    shop.start()
    eventually(lambda: re.search(f"york/{name}.*used by", centre.ctl("ticket", "list").stdout), "the shop")
    return shop


def test_unused_tickets_are_reissued_for_corrected_seeds_and_a_retired_key(sandbox, mesh):
    centre = Server(sandbox, "centre")
    fleet(centre, "apply", one_shop(Server(sandbox, "typo").address, list("abc")))
    text = one_shop(centre.address, list("abc"))
    assert "not confirmed" in fleet(centre, "apply", text, status=ExitCode.ERROR).stderr
    assert fleet(centre, "apply", text, "--confirm=test").stdout.count(": new seeds") == 3
    start_from_ticket(centre)
    assert "ticket of" not in fleet(centre, "apply", text).stdout
    start_shop(centre, "a")

    kept = (mesh.keys / "tickets").read_text().splitlines()[-1].split()[0][-12:]
    centre.ctl("keys", "rotate", "enrol", f"--include={kept}", "--confirm=test")
    # The rotation restarts the centre, which has no namespaces and so lists no tokens until the shop reconnects.
    centre.wait_until_caught_up()
    plan = fleet(centre, "apply", text, "--confirm=test").stdout
    assert re.findall("~ ticket of (.*)", plan) == ["york/b: its key was retired"]
    assert fleet(centre, "diff", text).stdout == ""
    start_shop(centre, "b")


def test_a_restored_centre_does_not_create_a_token_again_unasked(sandbox, centre):
    fleet(centre, "apply", one_shop(centre.address))
    shop = start_shop(centre, "a")
    centre.ctl("backup", "backup")
    text = one_shop(centre.address, tokens={"till": {"sites": ["york"], "allow": ["*:r"]}})
    fleet(centre, "apply", text)
    eventually(lambda: "till" in shop.ctl("token", "list").stdout, "the token")
    shop.stop()
    centre.stop()
    shutil.rmtree(centre.data)
    centre.ctl("restore", "backup", f"--data={centre.data}")
    centre.start()
    before = files(sandbox)
    assert "until york has reconnected" in fleet(centre, "apply", text, status=ExitCode.ERROR).stdout
    assert files(sandbox) == before
    shop.start()
    eventually(lambda: centre.ctl("fleet", "diff", check=False).returncode == ExitCode.SUCCESS, "the token to return")


def test_a_file_without_tokens_applies_at_a_centre_that_awaits_its_peer(sandbox, mesh):
    centre = mesh.join("centre")
    centre.start(f"--mesh-seeds={Server(sandbox, 'absent').address}")
    text = one_shop(centre.address)
    assert "not yet received all tokens" in fleet(centre, "apply", text, *PRUNE, status=ExitCode.ERROR).stderr
    assert "tokens were not compared" in fleet(centre, "apply", text).stderr
    assert (sandbox.path / "tickets/york/a.ticket").exists()


def test_removals_and_risks_need_consent(sandbox, centre):
    text = without_settings(centre)
    fleet(centre, "apply", text)
    centre.ctl("put", "menu", "soup", '{"cents":450}')
    centre.ctl("put", "orders", "1", "{}")

    before = files(sandbox)
    for old, new, message in [
        ("retain: 400d", "retain: 1h", "older than 1h will be removed"),
        ("required: [cents]", "required: [name]", "1 of 1 records would be rejected"),
        ("merge: log", "merge: fields", "fleet.yaml:13: the new audience or merge kind would strand 1 record"),
    ]:
        result = fleet(centre, "apply", text.replace(old, new).replace("[a, b]", "[a, b, c]"), status=ExitCode.ERROR)
        assert message in result.stdout + result.stderr
    assert files(sandbox) == before

    less = re.sub(r"(?m)^ +(orders|schema|cheap):.*\n|, groups: \[north\]", "", text)
    less = less.replace('"cents:number"', "ean").replace("mesh.metered: true", "content.keep: 3")
    assert "not confirmed" in fleet(centre, "apply", less, status=ExitCode.ERROR).stderr
    assert "skipped 5 removals" in fleet(centre, "apply", less, "--confirm=test").stderr
    assert "not confirmed" in fleet(centre, "apply", less, "--prune", status=ExitCode.ERROR).stderr
    plan = fleet(centre, "diff", less, status=ExitCode.DEGRADED).stdout.splitlines()
    assert [line[0] for line in plan[1::2]] == ["!"] * 5
    assert plan[::2] == [
        "- statement cheap",
        "- schema menu",
        "- index menu: cents:number",
        "- namespace orders: retire it, and keep its records",
        "- group north: site york",
    ]
    fleet(centre, "apply", less, *PRUNE)
    assert fleet(centre, "diff", less).stdout == ""
    assert centre.ctl("get", "orders", "1").stdout.strip() == "{}"


def apply_until(centre, writes):
    """Run apply through a relay, and kill it when the server has made that many writes. Returns its exit status."""
    path = centre.sandbox.path / "relay.sock"
    path.unlink(missing_ok=True)
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(str(path), family=socket.AF_UNIX))
        process = centre.sandbox.spawn("meshctl", "fleet", "apply", f"--socket={path}", log=path.with_suffix(".log"))
        peers, servers = {}, set()
        while process.poll() is None:
            for ready in select.select([listener, *peers], [], [], 0.05)[0][:1]:
                if ready is listener:
                    client, server = map(stack.enter_context, (listener.accept()[0], socket.socket(socket.AF_UNIX)))
                    server.connect(str(centre.data / "admin.sock"))
                    peers |= {client: server, server: client}
                    servers.add(server)
                elif not (data := ready.recv(1 << 16)):
                    peers[ready].close()
                    del peers[peers.pop(ready)]
                elif ready in servers and writes == 0:
                    process.kill()
                    process.wait()
                else:
                    writes -= data.startswith((b"PUT ", b"POST "))
                    peers[ready].sendall(data)
        return process.returncode


def test_a_killed_apply_resumes(sandbox, centre):
    text = without_settings(centre)
    (sandbox.path / "fleet.yaml").write_text(text)
    limits = itertools.islice(itertools.cycle([1, 2]), 30)
    kills = list(itertools.takewhile(lambda limit: apply_until(centre, limit) == -9, limits))
    assert 7 <= len(kills) < 30
    assert fleet(centre, "diff", text).stdout == ""
    assert len((sandbox.path / "keys/tickets").read_text().splitlines()) == 5
    assert sorted(file.parent.name for file in sandbox.path.glob("tokens/*/till.token")) == ["leeds", "york"]


def test_the_reader_and_the_schema_refuse_the_same_mistakes(sandbox, mesh):
    SCHEMA.check_schema(SCHEMA.schema)
    SCHEMA.validate(yaml.safe_load(EXAMPLE))
    centre, before = Server(sandbox, "centre"), files(sandbox)
    for old, new in [
        (":7374", ""),
        ("content.open: true", "content.probe: reboot"),
        ("02:00-05:00", "nights"),
        ("priority: 9", "priority: 256"),
        ("servers: [a, b], ", ""),
        ("[a, b]", "[a, a]"),
        ("york:", "new york:"),
        ("central: true", "central: maybe"),
        ("hosts: [leeds.example]", "networks: [10.2.0.0]"),
        ("merge: register", "merge: last"),
        ("400d", "400"),
        ("orders: {", "Orders: {"),
        ("text: [name]", "text: name"),
        ("[max]", "[max, max]"),
        ("orders:a", "orders:x"),
        ("days: 365", "days: 0"),
    ]:
        text = EXAMPLE.replace(old, new)
        line = EXAMPLE[: EXAMPLE.index(old)].count("\n") + 1
        assert f"fleet.yaml:{line}: " in fleet(centre, "apply", text, status=ExitCode.ERROR).stderr
        assert not SCHEMA.is_valid(yaml.safe_load(text)), new
    assert files(sandbox) == before


def test_the_schema_has_the_members_of_the_reader(sandbox, mesh):
    centre = Server(sandbox, "centre")
    for start in ("seeds:", "hours:", "central:", "retain:", "fields:", "days:", "settings: {mesh"):
        text = EXAMPLE.replace(start, ("typo: 1\n" if start == "seeds:" else "typo: 1, ") + start)
        members = fleet(centre, "diff", text, status=ExitCode.ERROR).stderr.strip().partition("unknown member; use ")[2]
        (error,) = SCHEMA.iter_errors(yaml.safe_load(text))
        assert set(members.split(", ")) == set((error.context or [error])[0].schema["properties"])


def test_diff_advises_a_register_for_a_new_catalogue_on_standard_error(sandbox, mesh, centre):
    mesh.namespace(centre, "old", "fields", writers="central")
    text = """namespaces:
      old: {audience: all, writers: central, merge: fields}
      products: {audience: all, writers: central, merge: fields}
      carts: {audience: site, writers: any, merge: fields}
    """
    result = fleet(centre, "diff", text, status=ExitCode.DEGRADED)
    assert "register" not in result.stdout
    (note,) = [line for line in result.stderr.splitlines() if "merge register" in line]
    assert "fleet.yaml:3: namespaces.products" in note


def test_index_commands_name_the_fields_that_they_remove(sandbox, mesh, centre):
    mesh.namespace(centre, "menu", "register")
    centre.ctl("index", "create", "menu", "price", "--text=name")
    assert centre.ctl("index", "create", "menu", "price:number", "ean", "--text=name").stderr == ""

    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb"), open(terminal, "rb"):
        os.write(keyboard, b"no\n")
        command = [sandbox.programs / "meshctl", "index", "create", "menu", "ean", f"--data={centre.data}"]
        assert b"not confirmed" in subprocess.run(command, stdin=terminal, capture_output=True).stderr
    assert "removes price:number, name (full text) from" in centre.ctl("index", "create", "menu", "ean", "--yes").stderr
    assert "removes ean from" in centre.ctl("index", "remove", "menu", "--yes").stderr


@pytest.mark.release
def test_any_shard_applies_the_whole_file(sandbox):
    sharded = Fleet(sandbox)
    for site in ("shop0", "shop1", "shop2"):
        sharded.add_shop(site, sharded.centres["hq"])
    eventually(lambda: len(sharded.centres["hq"].admin("GET", "/v1/fleet-changes").json()["servers"]) == 4, "shops")
    sharded.begin_split("hq", ["p1", "p2"])
    sharded.finish_split("hq")
    first, second = sharded.centres.values()
    first.wait_until_caught_up()
    document = yaml.safe_load(without_settings(first))
    del document["sites"]["hq"]
    document["sites"] |= yaml.safe_load(export(first))["sites"]
    text = yaml.safe_dump(document)
    assert fleet(first, "apply", text).stdout.count("+ token ") == 5
    eventually(lambda: second.ctl("fleet", "diff", check=False).returncode == ExitCode.SUCCESS, "the other shard")
    assert export(second) == export(first)

    second.stop()
    assert "a shard is unreachable" in fleet(first, "apply", text, *PRUNE, status=ExitCode.ERROR).stderr
