# SPDX-License-Identifier: Apache-2.0
"""Servers that are replaced, leave or are revoked, and sites and namespaces that are closed."""

import json
import shutil
import subprocess

import pytest
from harness import ExitCode, eventually

from ..tooling.node import problem, refusal


def add_writer(centre, name):
    node = centre.add(name, "s1")
    eventually(lambda: node.put(f"menu/{name}").status == 201, "the namespace")
    centre.wait_for_body(f"menu/{name}")
    centre.wait_for_states(name, "alive")
    return node


@pytest.fixture
def one(centre):
    return add_writer(centre, "one")


@pytest.fixture
def two(centre):
    return add_writer(centre, "two")


def revoke(node, *arguments, typed=""):
    command = [node.programs / "meshctl", "revoke", *arguments, "--keys", node.mesh.keys, "--data", node.data]
    return subprocess.run(command, env=node.sandbox.env, input=typed, capture_output=True, text=True)


def replace_one(centre):
    ticket = centre.sandbox.path / "new.ticket"
    centre.ctl("replace", "s1/one", "--keys=keys", "--out", ticket, "--confirm=one")
    return centre.add("new", "s1", ticket=ticket)


def test_a_replacement_has_the_name_and_data_until_it_is_revoked(centre, one):
    one.kill()
    new = replace_one(centre)
    centre.wait_for_states("one", "alive", "left")
    new.wait_for_body("menu/one")
    one.start()
    one.wait_for_output("peers", "stop it; its data is in")
    centre.wait_for_output("peers", "was replaced but is still running")
    assert centre.states("one") == ["alive", "left"]
    identity = json.loads(new.attempt("status", "-o", "json").stdout)["id"]
    assert revoke(centre, identity, "--confirm=one", "--erase").returncode == ExitCode.SUCCESS
    centre.wait_for_states("one", "alive", "revoked")
    eventually(lambda: "was replaced" not in one.attempt("peers").stdout, "the old server to have its name again")


def test_an_unknown_server_cannot_be_replaced(centre):
    assert "no server 'nobody' is known here" in refusal(
        centre.attempt("replace", "nobody", "--keys=keys", "--out=t"), ExitCode.NOT_FOUND
    )


def test_a_server_that_left_stays_gone_after_restarts(sandbox, centre):
    till = centre.add("till", "s1")
    centre.wait_for_states("till", "alive")
    assert "centre holds all records" in till.ctl("leave", "--yes").stderr
    centre.wait_for_states("till", "left")
    assert till.process.wait(60) == ExitCode.SUCCESS
    assert "this server has left the mesh" in sandbox.run("meshd", *till.flags, check=False).stderr
    centre.kill()
    centre.start()
    assert centre.states("till") == ["left"]
    assert centre.attempt("why", "till").stdout.startswith("left: ")


def test_closing_a_site_succeeds_after_all_its_servers_left(centre):
    till = centre.add("till", "s1")
    centre.wait_for_states("till", "alive")
    sites = {"s1": {"servers": ["till", "spare"]}}
    (centre.sandbox.path / "fleet.yaml").write_text(json.dumps({"sites": sites, "seeds": [centre.address]}))
    centre.ctl("fleet", "apply", "--keys=keys", "--confirm=test")
    till.ctl("leave", "--yes")
    centre.wait_for_states("till", "left")
    rows = json.loads(centre.attempt("fleet", "status", "-o", "json").stdout)["servers"]
    reasons = {row["node"]: row.get("reason") for row in rows}
    assert "has left or was revoked" in reasons["till"]
    assert "has not joined" in reasons["spare"]
    assert "s1 is closed" in centre.ctl("site", "close", "s1", "--keys=keys", "--confirm=s1").stderr
    assert centre.states("till") == ["left"]


def test_closing_a_running_shop_brings_its_last_orders_to_the_centre(centre):
    centre.namespace("orders", audience="site", writers="any")
    gateway = centre.add("a", "s1")
    shop = [gateway, gateway.add("b", "s1")]
    centre.wait_for_healthy_sites(2)
    for server in shop:
        eventually(lambda server=server: server.put("orders/first").status in (200, 201), "the namespace")
    assert centre.admin("POST", f"/v1/departures/s1/b?signature={'0' * 128}").status == 403
    orders = [f"orders/{number}" for number in range(40)]
    for number, order in enumerate(orders):
        assert shop[number % 2].put(order).status == 201
    assert "s1 is closed" in centre.ctl("site", "close", "s1", "--keys=keys", "--confirm=s1").stderr
    assert [order for order in orders if centre.get(f"{order}?site=s1").status != 200] == []
    assert centre.states("a") + centre.states("b") == ["left", "left"]
    assert [server.process.wait(60) for server in shop] == [ExitCode.SUCCESS] * 2

    def warning(method, body=None):
        return centre.admin(method, "/v1/records/orders/late?site=s1", body).headers.get("Mesh-Warning", "")

    eventually(lambda: "has no server any more" in warning("PUT", b"x"), "the warning about the closed site")
    assert warning("GET") == ""


def test_a_running_shop_stays_open_while_one_server_is_off(centre, one):
    two = one.add("two", "s1")
    eventually(lambda: two.put("menu/two").status == 201, "the namespace")
    centre.wait_for_body("menu/two")
    close = ("site", "close", "s1", f"--keys={centre.mesh.keys}", "--confirm=s1")
    assert "run this against the centre" in refusal(one.attempt(*close))
    two.kill()
    centre.wait_for_states("two", "away")
    for _ in range(2):
        assert "s1/two is unreachable" in refusal(centre.attempt(*close), ExitCode.DEGRADED)
    assert one.put("menu/later").status == 201
    assert revoke(centre, "s1/two", "--confirm=two").returncode == ExitCode.SUCCESS
    assert "s1 is closed" in centre.ctl(*close).stderr
    assert centre.get("menu/later").status == 200
    eventually(lambda: centre.attempt("sites").stdout == "1 site is healthy\n", "the end of the vacancy")
    centre.kill()
    centre.start()
    assert centre.ctl("sites").stdout == "1 site is healthy\n"


def test_a_site_is_vacant_if_its_last_server_is_revoked_after_another_left(centre, one, two):
    one.wait_for_states("two", "alive")
    one.ctl("leave")
    centre.wait_for_states("one", "left")
    assert revoke(centre, "s1/two", "--confirm=two").returncode == ExitCode.SUCCESS
    centre.kill()
    centre.start()
    assert "s1/two was revoked, so its site has no server" in centre.attempt("sites").stdout


def test_the_only_replica_cannot_leave(centre):
    assert "leaving could lose records" in refusal(centre.attempt("leave"))
    assert centre.admin("GET", "/v1/status").status == 200


def test_a_revoked_server_is_told_why_and_only_its_earlier_writes_remain(centre, one, two):
    one.kill()
    preview = revoke(centre, "s1/one", "--dry-run").stdout
    assert "menu@all" in preview and "1 of 1" in preview
    assert centre.states("one") != ["revoked"]
    assert revoke(centre, "one", "--reason=stolen in May", "--confirm=one").returncode == ExitCode.SUCCESS
    two.wait_for_states("one", "revoked")
    why = two.attempt("why", "one")
    assert why.returncode == ExitCode.BLOCKED and "was revoked and can no longer write or link: stolen" in why.stdout
    one.start()
    assert one.put("menu/late").status in (201, 403)
    eventually(lambda: one.attempt("why", "one").stdout.startswith("revoked:"), "the server to learn it")
    assert problem(one.put("menu/later")) == (403, "revoked")
    assert one.get("menu/one").body == b"x"
    assert "unsent" not in one.admin("GET", "/v1/status").json()
    assert "was revoked and can no longer" in one.attempt("peers").stdout
    # The inventory keeps the revoked key from rewriting its log before the cutoff.
    eventually(lambda: all(b"vnd.mesh.inventory" in n.get("_inventory").body for n in (centre, two)), "the inventory")
    for node in (centre, two):
        assert node.states("one") == ["revoked"]
        assert node.get("menu/late").status == 404
        assert node.get("menu/one").body == b"x"
    new = replace_one(centre)
    two.wait_for_states("one", "alive", "revoked")
    eventually(lambda: new.put("menu/new").status == 201, "a write at the replacement")


def test_revoking_the_connected_or_last_server_warns_and_needs_its_name(centre, one, two):
    itself = revoke(centre, "centre", typed="no\n")
    assert "nothing was done" in refusal(itself)
    assert "is the connected server" in itself.stdout and "the last server of hq" in itself.stdout
    assert revoke(centre, "one", "--confirm=one").returncode == ExitCode.SUCCESS
    two.wait_for_states("one", "revoked")
    last = revoke(centre, "two", typed="\n")
    assert last.returncode == ExitCode.ERROR and "the last server of s1" in last.stdout
    refusal(revoke(centre, "two", "--confirm=tow"))
    assert centre.states("two") != ["revoked"]
    assert revoke(centre, "two", typed="two\n").returncode == ExitCode.SUCCESS
    centre.wait_for_states("two", "revoked")


def test_a_script_replaces_a_server_only_with_consent(centre, one):
    for name in ("one", "hq/centre", "s1/one"):
        assert "--yes" in refusal(centre.attempt("replace", name, "--out=new.ticket")), name
    centre.ctl("replace", "s1/one", "--out=new.ticket", "--yes")
    assert "the last server of s1" in centre.ctl("revoke", "one", "--dry-run").stderr


def test_revoking_needs_a_full_replica_and_the_revocation_key(mesh, centre, one, two):
    blind = revoke(one, "hq/centre")
    assert "nothing was done" in refusal(blind) and "does not replicate *@*" in blind.stdout
    (mesh.keys / "revoke.key").unlink()
    assert "revoke.key" in refusal(revoke(centre, "one"))
    shutil.copy(mesh.keys / "enrol.key", mesh.keys / "revoke.key")
    assert "is not a current key" in refusal(revoke(centre, "one"))
    two.wait_for_states("one", "alive")
    assert centre.states("one") == ["alive"]


def test_a_file_carries_a_revocation_to_an_offline_site(sandbox, centre, one, two):
    file = sandbox.path / "trust.json"
    two.wait_for_states("one", "alive")
    two.kill()
    one.kill()
    assert revoke(centre, "one", "--confirm=one").returncode == ExitCode.SUCCESS
    centre.ctl("trust", "export", file)
    centre.kill()
    two.start()
    assert "one" not in two.ctl("trust", "list").stdout
    assert "new revocations: 1 of 1" in two.ctl("trust", "import", file).stderr
    assert "one" in two.ctl("trust", "list").stdout
    two.wait_for_states("one", "revoked")
    file.write_text(file.read_text().replace('"document":"', '"document":"00'))
    assert "revocation 1" in refusal(two.attempt("trust", "import", file))
    file.write_text("")
    refusal(two.attempt("trust", "import", file))


def test_closing_an_offline_site_revokes_its_servers(centre):
    def close(site, confirmation):
        return centre.attempt("site", "close", site, "--keys=keys", "--confirm", confirmation)

    till = centre.add("till", "s1")
    centre.wait_for_healthy_sites(2)
    refusal(close("s9", "s9"), ExitCode.NOT_FOUND)
    assert "nothing was done" in refusal(close("s1", "s2"))
    till.kill()
    centre.wait_for_output("sites", "Offline")
    # The centre has no write of the site, which suggests that the operator asked the wrong server.
    assert "--erase" in refusal(close("s1", "s1"))
    till.start()
    centre.wait_for_healthy_sites(2)
    assert till.put("menu/own").status == 201
    centre.wait_for_body("menu/own")
    till.kill()
    centre.wait_for_output("sites", "Offline")
    assert "nothing was done" in refusal(close("s1", "s2"))
    closed = close("s1", "s1")
    assert closed.returncode == ExitCode.SUCCESS and "s1 is closed" in closed.stderr
    assert centre.ctl("sites").stdout == "1 site is healthy\n"
    assert "a site cannot be renamed" in refusal(centre.attempt("site", "rename", "s1", "s2"))


def test_retiring_a_namespace_deletes_the_records_of_every_site(centre):
    centre.namespace("desk", audience="site", writers="site")
    till = centre.add("till", "s1")
    eventually(lambda: till.put("desk/a").status == 201, "the namespace")
    centre.wait_for_body("desk/a?site=s1")
    retire = ["namespace", "retire", "desk", "--confirm=desk", "--keys=keys"]
    assert "from 'desk': 1\n" in centre.ctl(*retire, "--delete").stderr
    eventually(lambda: till.get("desk/a").status == 404, "the deletion")
    eventually(lambda: till.put("desk/b").status == 403, "the new policy")
    assert "already" in centre.attempt(*retire).stderr
    assert "nobody" in centre.ctl("namespace", "list").stdout
