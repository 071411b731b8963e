# SPDX-License-Identifier: Apache-2.0
"""Every meshctl command spells the shared options alike, and usual mistakes get a hint."""

import json
import re

import pytest
from harness import ExitCode, eventually

from ..tooling.node import refusal

CONNECTION = ["socket", "data", "url", "token-file", "ca-file", "context", "timeout"]


def leaves(command, path=()):
    for child in command.get("subcommands", []):
        yield from leaves(child, (*path, child["commandName"]))
    if not command.get("subcommands"):
        options = {one["preferredName"]["name"]: one for one in command["arguments"] if "preferredName" in one}
        yield " ".join(path), {name: one for name, one in options.items() if name not in ("help", "version")}


@pytest.fixture(scope="module")
def meshctl(server):
    return lambda line: server.sandbox.run("meshctl", *line.split(), check=False, env={"MESH_DATA": str(server.data)})


@pytest.fixture(scope="module")
def tree(meshctl):
    """The options of each command by name, in the order of its help."""
    return dict(leaves(json.loads(meshctl("--experimental-dump-help").stdout)["command"]))


def having(tree, option):
    return {command: options[option] for command, options in tree.items() if option in options}


def test_every_duration_has_the_shared_type(tree):
    words = re.compile(
        r"(?i)how long|this long|this time,|seconds|minutes|\bdays\b|\b\d+(ms|[smhd])\b|^(wait|hold|ttl) "
    )
    kinds = {
        (command, name): option["valueName"]
        for command, options in tree.items()
        for name, option in options.items()
        if option["kind"] == "option" and words.search(f"{name} {option.get('abstract')}")
    }
    assert ("put", "wait") in kinds
    assert [option for option, kind in kinds.items() if kind != "duration"] == []


def test_consent_is_spelt_confirm(tree):
    confirming = having(tree, "confirm")
    assert [command for command, option in confirming.items() if option["valueName"] != "name"] == []
    # The root command takes --yes, and would hide a flag of that name.
    assert having(tree, "yes") == {}


def test_every_site_option_offers_all_sites_or_refuses_them(tree, meshctl):
    single = {command for command, option in having(tree, "site").items() if "'*' for all" not in option["abstract"]}
    assert [command for command in single if command.endswith("list")] == []
    # These two name a new site instead of selecting one.
    for command in single - {"init", "ticket create"}:
        assert "one site at a time" in refusal(meshctl(f"{command} --site *"), ExitCode.USAGE), command


def test_every_report_has_all_output_formats(tree):
    formats = having(tree, "output")
    assert {command for command in tree if command.endswith(("list", "show", "status"))} - formats.keys() == set()
    assert {" ".join(option["allValues"]) for option in formats.values()} == {"table wide json ndjson name"}
    assert having(tree, "json").keys() == {"content prune"} <= formats.keys()


def test_connection_options_come_last_in_help(tree):
    assert [
        command for command in having(tree, "socket") if list(tree[command])[-len(CONNECTION) :] != CONNECTION
    ] == []


def test_connection_options_work_before_the_command(server, meshctl):
    server.namespace("stock", "counter")
    assert meshctl(f"--data {server.data} --timeout=1m increment stock soup -2").stdout == "-2\n"
    assert "stock" in meshctl(f"namespace --data {server.data} list").stdout
    every = " ".join(f"--{name} 60" for name in [*CONNECTION, "authority"])
    assert "give only one of --url" in refusal(meshctl(f"{every} status"), ExitCode.USAGE)


def test_the_first_screen_of_help_has_ten_commands(meshctl):
    screen = "\n".join(meshctl("--help").stdout.splitlines()[:24])
    names = re.findall(r"^  (\w+)", screen.partition("EVERYDAY")[2], re.MULTILINE)
    assert len(names) == 10 and names[:2] == ["peers", "fleet"]


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("stauts", "did you mean 'meshctl status'?"),
        ("--context hq tokens list", "did you mean 'meshctl token'?"),
        ("namespace craete menu", "did you mean 'meshctl namespace create'?"),
        ("version", "did you mean 'meshctl --version'?"),
        ("site list", "did you mean 'meshctl sites'?"),
        ("token delete till", "did you mean 'meshctl token revoke'?"),
        ("rollback web", "did you mean 'meshctl content rollback'?"),
        ("token xyzzy", "see 'meshctl help token'"),
        ("namespace drop menu -y", "did you mean --yes?"),
        ("seeds set localhost:1 --force", "did you mean --yes?"),
        ("seeds set localhost:1 --json", "unknown option '--json'. See"),
        ("status --json", "did you mean --output?"),
        ("erasures --wait 1.5h", "expected a duration"),
        ("ticket cancel --older-than 36h", "a whole number of days"),
        ("status --timeout 18446744073709551615d", "1 to 86400 seconds"),
    ],
)
def test_a_mistake_gets_a_hint(meshctl, line, hint):
    assert hint in refusal(meshctl(line), ExitCode.USAGE)


def test_durations_convert(server):
    for wait in ("2", "2s", "1500ms"):
        server.ctl("put", "menu", "wait", "x", "--wait", wait)
    server.ctl("erasures", "--wait=2s")
    for days in ("2", "2d", "48h"):
        server.ctl("token", "create", "--allow=menu:r", f"--out=for-{days}", "--days", days)
    expiries = [token["expires_ms"] for token in json.loads(server.ctl("token", "list", "-o", "json").stdout)["tokens"]]
    assert len(expiries) == 3 and max(expiries) - min(expiries) < 3_600_000


def test_a_wrong_name_is_no_consent_even_with_yes(server, meshctl):
    server.ctl("put", "menu", "secret", "x")
    assert "must be 'menu'" in refusal(meshctl("erase menu secret --yes --confirm orders"))
    assert meshctl("get menu secret").stdout == "x"
    server.ctl("erase", "menu", "secret", "--confirm=menu", "--site=*", "--wait=1m")
    assert meshctl("get menu secret").returncode == ExitCode.NOT_FOUND


def test_restore_and_ticket_cancel_take_confirm(server, meshctl):
    server.ctl("put", "menu", "old", "x")
    server.ctl("backup", "old.tar")
    server.ctl("delete", "menu", "old")
    server.mesh.ticket("spare", "york")
    unused = "ticket list --unused -o name"
    for command, name, probe, result in (
        ("restore old.tar --namespace=menu --prefix=old", "menu", "get menu old", "x"),
        (f"ticket cancel {meshctl(unused).stdout}", "cancel", unused, ""),
    ):
        assert f"must be '{name}'" in refusal(meshctl(f"{command} --yes --confirm=other"))
        assert meshctl(probe).stdout != result
        server.ctl(*command.split(), f"--confirm={name}")
        assert meshctl(probe).stdout == result


def test_watching_does_not_lock_the_key_directory(centre):
    for command in ("keys status", "approve", "ticket list"):
        log = centre.sandbox.path / f"{command}.log"
        centre.sandbox.spawn("meshctl", *command.split(), "--watch", "--output=json", f"--data={centre.data}", log=log)
        eventually(log.read_text, f"the first report of {command}")
    centre.mesh.ticket("late", "york")
    eventually(lambda: "york" in log.read_text(), "the new ticket")


def test_a_command_that_changes_something_refuses_to_watch(meshctl):
    assert "runs once" in refusal(meshctl("content prune --watch"), ExitCode.USAGE)


def test_a_malformed_ttl_or_wait_keeps_its_exit_code(meshctl):
    assert "ttl must be" in refusal(meshctl("put menu k v --ttl 30"), ExitCode.ERROR)
    assert "wait must be" in refusal(meshctl("put menu k v --wait soon"), ExitCode.ERROR)


def test_reports_print_names_and_json(server, meshctl):
    server.ctl("index", "create", "menu", "name")
    assert meshctl("index list -o name").stdout == "menu\n"
    assert json.loads(meshctl("index list -o ndjson").stdout)["namespace"] == "menu"
    server.ctl("statement", "create", "one", "SELECT 1")
    assert meshctl("statement list -o name").stdout == "one\n"
    # Rows have no names, so they are JSON in every format but the tables.
    assert json.loads(server.ctl("sql", "SELECT 'a', count(*) FROM menu", "-o", "name").stdout)["rows"][0][0] == "a"
    assert meshctl("context list -o name").stdout == "local\n"
    assert meshctl("content prune -o json").stdout == meshctl("content prune --json").stdout == '{"channels":[]}\n'
    keys = json.loads(meshctl("keys status -o json").stdout)
    assert (keys["version"], keys["server_version"], keys["errors"]) == (1, 1, {})


def test_put_warns_of_malformed_json(meshctl):
    assert "not valid JSON" in meshctl('put menu soup {"price":4,50}').stderr
    for value in ('{"price":4.50}', "plain", "[section] --type text/plain"):
        assert meshctl(f"put menu soup {value}").stderr == ""


def test_the_centre_lists_all_sites_and_warns_if_none_is_given(centre):
    centre.namespace("stock", audience="site")
    centre.add("a", "york")
    (centre.sandbox.path / "stock.csv").write_text("sku,left\nsoup,1\ntea,2\n")
    centre.ctl("import", "stock", "stock.csv", "--key=sku", "--site=york")
    eventually(lambda: "site" in centre.attempt("query", "stock").stderr, "a warning")
    refused = centre.attempt("import", "stock", "stock.csv", "--key=sku")
    assert refused.returncode != 0 and "no site was given" in refused.stderr
    centre.ctl("import", "stock", "stock.csv", "--key=sku", "--site=hq")
    rows = centre.ctl("list", "stock", "--site=*", "--limit=3").stdout.splitlines()
    assert [row.split()[:2] for row in rows] == [["SITE", "KEY"], ["hq", "soup"], ["hq", "tea"], ["york", "soup"]]
    assert set(centre.attempt("peers", "--site=*", "-o", "name").stdout.split()) == {"centre", "a"}


def test_the_centre_lists_the_sessions_of_all_sites(centre):
    shop = centre.add("a", "york", "--http-hosts=shop.test", "--http-urls=http://shop.test:7373")
    link = shop.ctl("session", "pair", "--name=manager").stdout
    name = shop.post("/v1/pair", {"code": link.strip().split("#pair=")[1]}).json()["name"]
    centre.wait_for_output("session list --site=* -o name", f"york/{name}\n")
