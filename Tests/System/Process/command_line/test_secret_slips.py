# SPDX-License-Identifier: Apache-2.0
"""A wrong path neither publishes nor replaces a key, a token, a ticket or a backup."""

import shutil

from ..tooling.node import refusal

PEM = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"


def ticket(node, out):
    return "ticket", "create", "--site=s1", f"--node={node}", f"--out={out}"


def test_only_secrets_stop_a_publication(sandbox, centre):
    site = sandbox.path / "site"
    site.mkdir()
    for name, text in {"index.html": "hello", "talk.key": "PK slides", "LICENSE": "free", "ca.pem": "public"}.items():
        (site / name).touch(0o600)
        (site / name).write_text(text)
    publish = "content", "publish", "web", "site", "--keys=keys"
    centre.ctl(*publish)

    centre.ctl("token", "create", "--allow=menu:r", "--out=site/till")
    centre.ctl(*ticket("a", "site/a.txt"))
    centre.ctl("backup", "site/nightly", "--plain")
    (site / "tls.pem").write_text(PEM)
    copies = [centre.mesh.keys / "root-1.key", centre.mesh.keys / "mesh.secret", centre.data / "mesh.sqlite"]
    for path in copies:
        shutil.copyfile(path, site / path.name)
    message = refusal(centre.attempt(*publish))
    for name in ["till", "a.txt", "nightly", "tls.pem", *(path.name for path in copies)]:
        assert f"site/{name} (" in message
    assert "add --yes" in refusal(centre.attempt("file", "put", "menu", "f", "site/root-1.key"))
    assert "risk: " in centre.ctl(*publish, "--yes").stderr


def test_no_output_replaces_a_key(centre):
    centre.publish({"page": b"one"})
    key = centre.mesh.keys / "root-2.key"
    before = key.read_bytes()
    for command in [
        ticket("a", key),
        ("token", "create", "--allow=menu:r", f"--out={key}"),
        ("trust", "export", key),
        ("content", "export", "web", f"--out={key}"),
        ("bundle", "export", key, "--site=s1"),
        ("file", "get", "menu", "f", key),
        ("backup", key),
    ]:
        assert "holds a private key" in refusal(centre.attempt(*command)), command
    assert key.read_bytes() == before
    assert "running server" in refusal(centre.attempt(*ticket("a", centre.data / "link.key"), "--yes"))
    centre.ctl(*ticket("a", "q.ticket"))
    assert "holds the ticket for s1/a" in refusal(centre.attempt(*ticket("b", "q.ticket")))
    centre.ctl(*ticket("b", "q.ticket"), "--yes")


def test_a_backup_replaces_only_that_of_its_server(centre):
    shop = centre.add("shop", "s1")
    for flags in (["--plain"], [], []):
        centre.ctl("backup", "nightly", *flags)
        assert "holds a backup of hq/centre" in refusal(shop.attempt("backup", "nightly"))
    shop.ctl("backup", "nightly", "--yes")
