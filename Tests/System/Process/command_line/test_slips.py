# SPDX-License-Identifier: Apache-2.0
"""A slip in a script loses nothing: it needs consent, or is an error."""

import datetime

from ..tooling.node import problem, refusal


def test_the_only_running_server_of_a_shop_leaves_only_with_consent(centre):
    first = centre.add("first", "s1")
    last = first.add("last", "s1")
    first.wait_for_states("last", "alive")
    first.ctl("leave")
    last.wait_for_states("first", "left")
    assert "only running server of s1" in refusal(last.attempt("leave"))
    assert last.admin("GET", "/v1/status").status == 200


def test_empty_input_replaces_a_value_only_with_consent(centre):
    centre.ctl("put", "menu", "soup", "hot")
    for command in ("put menu soup", "put menu soup -", "file put menu soup -"):
        assert "risk: the input is empty" in refusal(centre.attempt(*command.split())), command
    assert problem(centre.put("menu/soup", b"", {"Content-Type": "application/json"})) == (400, "bad_json")
    assert centre.get("menu/soup").body == b"hot"
    centre.ctl("put", "menu", "explicit", "")
    centre.ctl("put", "menu", "accepted", "--yes")
    assert centre.put("menu/http", "").status == 201
    assert [centre.ctl("get", "menu", key).stdout for key in ("explicit", "accepted", "http")] == [""] * 3


def test_a_token_needs_known_permissions_and_an_expiry_in_milliseconds(centre):
    rights = ["_content", "_mesh", "_statements", "_delegate:w", "_leases:w", "_operator", "_sql"]
    token = {"name": "till", "allow": rights, "expires_ms": 1_700_000_000_000}
    secret = centre.admin("POST", "/v1/tokens", token).json()["secret"]
    slips = [({"expires_ms": 1_900_000_000 * unit}, "milliseconds") for unit in (1, 10**6, 10**9)]
    for slip, reason in [({"allow": ["_contents:r"]}, "no permission '_contents'"), *slips]:
        for request in (("POST", "/v1/tokens", token | slip), ("PATCH", "/v1/tokens/till", slip)):
            response = centre.admin(*request)
            assert response.status == 400, request
            assert reason in response.json()["detail"]
    assert centre.admin("PATCH", "/v1/tokens/till", {"expires_ms": 2**53 - 1}).status == 204
    child = centre.post("/v1/tokens/delegated", {"allow": ["_contents:r"]}, {"Authorization": f"Bearer {secret}"})
    assert "cannot be delegated" in child.json()["detail"]


def test_an_activation_time_that_is_long_past_needs_consent(centre):
    def ago(hours):
        local = datetime.datetime.fromisoformat(centre.admin("GET", "/v1/content").json()["local_time"])
        return f"--activate-at={local - datetime.timedelta(hours=hours):%Y-%m-%dT%H:%M}"

    centre.publish({"page": b"live"})
    centre.publish({"page": b"late"}, ago(23))
    centre.wait_for_body("/content/web/page", b"late")
    (centre.sandbox.path / "web/page").write_text("slip")
    command = ("content", "publish", "web", "web", "--keys=keys", ago(25))
    assert "is over a day ago" in refusal(centre.attempt(*command))
    assert centre.get("/content/web/page").body == b"late"
    centre.ctl(*command, "--yes")
    centre.wait_for_body("/content/web/page", b"slip")


def test_a_failing_statement_replaces_a_working_one_only_with_consent(centre):
    centre.ctl("index", "create", "menu", "cents")
    working, failing = "SELECT cents FROM menu", "SELECT price FROM menu"
    assert "fails" in centre.ctl("statement", "create", "s1", failing).stderr
    centre.ctl("statement", "create", "s1", f"{failing} LIMIT 1")
    centre.ctl("statement", "create", "s1", working)
    risk = "clients lose the working statement s1"
    assert f"risk: {risk}" in refusal(centre.attempt("statement", "create", "s1", failing))
    declared = centre.ctl("fleet", "export").stdout
    assert working in declared
    (centre.sandbox.path / "fleet.yaml").write_text(declared.replace(working, failing))
    applied = centre.attempt("fleet", "apply", "--keys=keys")
    assert "add --yes" in refusal(applied) and f"! {risk}" in applied.stdout
    centre.ctl("statement", "create", "s1", failing, "--yes")
    assert failing in centre.ctl("statement", "list").stdout


def test_an_import_removes_a_field_from_all_records_only_with_consent(centre):
    def load(text, *flags):
        (centre.sandbox.path / "rows.csv").write_text(text)
        return centre.attempt("import", "menu", "rows.csv", "--key=sku", *flags)

    assert load("sku,name,price\na,Tea,1\nb,Jam,2\n").returncode == 0
    centre.put("menu/a", {"sku": "a", "name": "Tea", "price": "1", "offer": True})
    prices = "sku,price\nnew,5\na,3\nc,1\nb,4\n"
    assert "will lose 'name';" in refusal(load(prices))
    assert (centre.get("menu/b").json()["name"], centre.get("menu/new").status) == ("Jam", 404)
    assert load("sku,name,price\na,Tea,3\nb,Jam,4\n").returncode == 0
    assert load(prices, "--yes").returncode == 0
    assert centre.get("menu/b").json() == {"sku": "b", "price": "4"}
