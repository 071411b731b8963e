# SPDX-License-Identifier: Apache-2.0
"""A token's expiry and grants change without a new secret, and no command loses a secret."""

import http.client
import json
import time
from contextlib import closing

from harness import ExitCode, eventually

from ..tooling.node import refusal

DAY = 86_400_000


def bearer(secret):
    return {"Authorization": f"Bearer {secret.strip()}"}


def create(node, site, days, name="till"):
    token = {"name": name, "allow": ["menu:r"], "expires_ms": int(time.time() * 1000) + days * DAY}
    return bearer(node.admin("POST", f"/v1/tokens?site={site}", token).json()["secret"])


def days_left(node):
    tokens = json.loads(node.ctl("token", "list", "--site=*", "--output=json").stdout)["tokens"]
    return sorted((token["site"], round((token["expires_ms"] - time.time() * 1000) / DAY)) for token in tokens)


def test_the_centre_extends_the_current_token_of_every_site(centre):
    shop = centre.add("shop", "s1")
    superseded = create(centre, "s1", -9)
    expired = create(centre, "s1", -1)
    for site, days in (("s2", 5), ("s3", 900), ("s4", 5)):
        create(centre, site, days)
    centre.ctl("token", "revoke", "till", "--site=s4")
    eventually(lambda: b"expired" in shop.get("menu", expired).body, "the token to reach the shop")
    extend = ("token", "extend", "till", "--days=30")
    centre.ctl(*extend, "--site=*")
    assert days_left(centre) == [("s1", -9), ("s1", 30), ("s2", 30), ("s3", 900)]
    eventually(lambda: shop.get("menu", expired).status == 200, "the extension")
    assert shop.get("menu", superseded).status == 401
    assert centre.ctl(*extend, "--site=*").stdout.count("already lasts") == 3
    refusal(centre.attempt(*extend, "--site=s4"), ExitCode.NOT_FOUND)
    assert centre.admin("PATCH", "/v1/tokens/till?site=s4", {"expires_ms": 0}).status == 404
    assert [token["site"] for token in centre.admin("GET", "/v1/tokens?site=*&after=s2").json()["tokens"]] == ["s3"]

    # The shop revokes the token while the centre, unaware of that, extends it.
    centre.kill()
    shop.ctl("token", "revoke", "till")
    shop.kill()
    centre.start()
    centre.ctl("token", "extend", "till", "--site=s1")
    marker = create(centre, "s1", 1, "marker")
    shop.start()
    eventually(lambda: shop.get("menu", marker).status == 200, "the centre's later records")
    assert shop.get("menu", expired).status == 401


def test_a_central_server_ignores_the_changes_of_an_ordinary_neighbour(centre):
    till = create(centre, "hq", 5)
    neighbour = centre.add("neighbour", "hq")
    eventually(lambda: neighbour.admin("PATCH", "/v1/tokens/till", {"allow": ["*:w"]}).status == 204, "the token")
    own = create(neighbour, "hq", 5, "own")
    centre.wait_for_output("token list", "own")
    for name in ("till", "own"):
        centre.ctl("token", "extend", name)
    assert (centre.get("menu", till).status, centre.put("menu/a", "1", till).status) == (200, 403)
    assert centre.get("menu", own).status == 401


def test_a_feed_outlasts_an_extension_but_not_its_grant(centre):
    till = create(centre, "hq", 1)
    assert f"Max-Age={400 * 86_400};" in centre.post("/v1/session", None, till).headers["Set-Cookie"]
    for invalid in ({"expires_ms": 1}, {"allow": []}, {"allow": ["menu:x"]}):
        assert centre.admin("PATCH", "/v1/tokens/till", invalid).json()["code"] == "bad_token"
    with closing(http.client.HTTPConnection("127.0.0.1", centre.http_port, timeout=30)) as client:
        client.request("GET", "/v1/changes", headers=till)
        feed = client.getresponse()
        assert b"event: checkpoint\n" in iter(feed.readline, b"")
        centre.ctl("token", "extend", "till")
        centre.put("menu/soup")
        assert any(b"soup" in line for line in feed)
        centre.admin("PATCH", "/v1/tokens/till", {"allow": ["orders:r"]})
        centre.put("menu/late")
        assert not any(b'"late"' in line for line in feed)
    assert centre.get("menu", till).status == 403


def test_no_secret_is_overwritten_or_lost_in_an_interruption(sandbox, centre):
    command = ("token", "create", "--allow=menu:r", "--out=secret")
    centre.ctl(*command, "--name=first")
    assert "kept as secret.old-1" in centre.ctl(*command, "--name=second").stderr
    (sandbox.path / "secret").rename(sandbox.path / "secret.pending")
    assert "recovered" in centre.ctl(*command, "--name=second").stderr
    assert "already exists" in refusal(centre.attempt(*command, "--name=second"))
    secrets = {path.name: bearer(path.read_text()) for path in sandbox.path.glob("secret*")}
    centre.ctl("token", "revoke", "second")
    statuses = {name: centre.get("menu", header).status for name, header in secrets.items()}
    assert statuses == {"secret": 401, "secret.old-1": 200}


def test_a_fleet_file_issues_once_and_then_keeps_the_secrets(sandbox, mesh, centre):
    def fleet(command, *flags, servers="a, b", allow="menu:r"):
        (sandbox.path / "fleet.yaml").write_text(
            f"seeds: ['{centre.address}']\n"
            f"sites: {{hq: {{central: true, servers: [centre]}}, s1: {{servers: [{servers}]}}}}\n"
            "namespaces: {menu: {audience: all, writers: any, merge: register}}\n"
            "channels: {web: {}}\nupgrades: {hours: '02:00-05:00'}\n"
            f"tokens: {{till: {{sites: [hq, '*'], allow: ['{allow}'], days: 90}}}}\n"
        )
        return centre.attempt("fleet", command, *flags)

    till = create(centre, "hq", 20)
    other = create(centre, "hq", 5, "other")
    refusal(fleet("apply"), ExitCode.SUCCESS)
    assert days_left(centre) == [("hq", 5), ("hq", 90), ("s1", 90)]
    assert (mesh.keys / "charter-holdfast.upgrade").exists()
    for folder in ("keys", "tickets", "tokens"):
        assert (sandbox.path / folder / ".gitignore").read_text() == "*\n"

    outputs = [sandbox.path / "tickets/s1/a.ticket", sandbox.path / "tokens/s1/till.token"]
    secrets = [path.read_text() for path in outputs]
    for path in outputs:
        path.rename(f"{path}.pending")
    (sandbox.path / "tickets/s1/b.ticket").unlink()
    refusal(fleet("apply", allow="menu:w"), ExitCode.SUCCESS)
    assert [path.read_text() for path in outputs] == secrets
    assert not (sandbox.path / "tickets/s1/b.ticket").exists()
    assert (centre.put("menu/a", "1", till).status, centre.get("menu", other).status) == (201, 200)

    assert fleet("apply").returncode != ExitCode.SUCCESS, "withdrawing a grant needs consent"
    refusal(fleet("apply", "--prune", "--confirm=test", servers="a"), ExitCode.SUCCESS)
    assert (centre.put("menu/a", "1", till).status, centre.get("menu", other).status) == (403, 401)
    assert "s1/b" not in centre.ctl("ticket", "list", "--unused").stdout
    assert "meshctl replace s1/b" in fleet("diff").stderr
    centre.ctl("replace", "s1/b", "--out=b.ticket", "--yes")
    for key in mesh.keys.glob("root-*.key"):
        key.unlink()
    assert centre.publish({"index.html": b"menu"}) == "web 1.2\n"
    (sandbox.path / "fleet.yaml").write_text(centre.ctl("fleet", "export").stdout)
    centre.ctl("fleet", "diff")
