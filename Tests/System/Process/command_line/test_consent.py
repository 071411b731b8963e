# SPDX-License-Identifier: Apache-2.0
"""A script loses nothing without consent, and a revert of the fleet file brings a token back."""

import json

import pytest
from harness import ExitCode, settle

from ..access.test_token_changes import bearer
from ..fleet_file.test_fleet_file import fleet
from ..tooling.node import refusal

HQ = {"hq": {"central": True, "servers": ["centre"]}}
ORDERS = {"audience": "site", "writers": "site", "merge": "log", "ack": "site:2"}
TILL = {"till": {"sites": ["hq"], "allow": ["menu:r", "_delegate:w", "_operator:w"]}}


def file(**parts):
    return json.dumps({"sites": HQ} | parts)


def test_a_script_is_refused_until_it_gives_yes(sandbox, centre):
    fleet(centre, "apply", file(namespaces={"orders": ORDERS}, statements={"one": "SELECT 1"}))
    centre.ctl("index", "create", "menu", "cents")
    (sandbox.path / "rows.csv").write_text("sku,x\na,1\na,2\n")
    (sandbox.path / "empty").mkdir()
    commands = [
        "namespace set orders --retain=5s",
        "namespace set orders --ack=local",
        "namespace set orders --writers=central",
        "statement remove one",
        "index remove menu",
        "import menu rows.csv --key=sku",
        "content publish web empty",
        "ticket create --site=hq --node=centre --central --out=again",
    ]
    before = centre.ctl("fleet", "export").stdout
    for command in commands:
        assert "add --yes" in refusal(centre.attempt(*command.split())), command
    assert (centre.ctl("fleet", "export").stdout, centre.get("menu/a").status) == (before, 404)
    for command in commands:
        assert "risk: " in centre.ctl("--yes", *command.split()).stderr, command


def test_a_fleet_file_has_the_risks_of_a_single_command(centre):
    fleet(centre, "apply", file(namespaces={"orders": ORDERS}))
    for option, value in {"ack": "local", "writers": "central", "audience": "group:north", "retain": "9d"}.items():
        (risk,) = centre.ctl("namespace", "set", "orders", f"--{option}={value}", "--dry-run").stdout.splitlines()[1:]
        refused = fleet(centre, "apply", file(namespaces={"orders": ORDERS | {option: value}}), status=ExitCode.ERROR)
        assert risk in refused.stdout and "add --yes" in refused.stderr
    assert "no permission '_contents'" in refusal(centre.attempt("token", "create", "--allow=_contents:r", "--out=t"))


class TestATokenThatLeavesTheFile:
    @pytest.fixture
    def till(self, sandbox, centre):
        fleet(centre, "apply", file(tokens=TILL))
        return bearer((sandbox.path / "tokens/hq/till.token").read_text())

    def status(self, centre, headers):
        return centre.get("/v1/whoami", headers).status

    def test_it_stops_with_its_children_and_returns_with_the_file(self, centre, till):
        child = bearer(centre.post("/v1/tokens/delegated", {"allow": ["menu:r"]}, till).json()["secret"])
        fleet(centre, "apply", file(), status=ExitCode.ERROR)
        assert self.status(centre, till) == self.status(centre, child) == 200
        fleet(centre, "apply", file(), "--yes")
        assert self.status(centre, till) == self.status(centre, child) == 401
        assert "suspended" in centre.ctl("token", "list").stdout
        refusal(centre.attempt("token", "extend", "till"), ExitCode.NOT_FOUND)
        fleet(centre, "apply", file(tokens=TILL))
        assert self.status(centre, till) == 200

    def test_both_secrets_return_if_unlinked_servers_gave_the_name_twice(self, mesh, centre, till):
        other = mesh.join("other")
        other.start()
        second = {"name": "till", "allow": TILL["till"]["allow"]}
        new = bearer(other.admin("POST", "/v1/tokens", second).json()["secret"])
        other.stop()
        other.start("--mesh-seeds", centre.address)
        settle(centre, other)
        for text, status in ((file(), 401), (file(tokens=TILL), 200)):
            fleet(centre, "apply", text, "--yes")
            assert self.status(centre, till) == self.status(centre, new) == status

    def test_its_revocation_is_permanent(self, centre, till):
        fleet(centre, "apply", file(), "--yes")
        centre.ctl("token", "revoke", "till")
        fleet(centre, "apply", file(tokens=TILL), "--yes")
        assert self.status(centre, till) == 401

    def test_an_expired_token_of_its_name_does_not_return(self, centre):
        expired = {"name": "till", "allow": ["menu:r"], "expires_ms": 1_700_000_000_000}
        old = bearer(centre.admin("POST", "/v1/tokens", expired).json()["secret"])
        new = bearer(centre.admin("POST", "/v1/tokens", {"name": "till", "allow": ["menu:r"]}).json()["secret"])
        for text in (file(tokens=TILL), file(), file(tokens=TILL)):
            fleet(centre, "apply", text, "--yes")
        assert (self.status(centre, old), self.status(centre, new)) == (401, 200)
