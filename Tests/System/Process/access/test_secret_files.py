# SPDX-License-Identifier: Apache-2.0
"""Tokens, tickets and passphrases in files, as Windows and editors save them."""

import json
import os
import struct
import subprocess
import sys

import nacl.pwhash
import nacl.secret
import pytest
from harness import TOP, Server

from ..tooling.node import refusal

PASSPHRASE = "five random wörds in here"
ENVELOPE = TOP / "Tests/System/Process/backup/archives/envelope.py"
encodings = pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])


def save(path, content):
    path.touch(0o600)
    path.write_bytes(content)
    return path


def as_on_windows(text, encoding):
    return ("\ufeff" + text.replace("\n", "\r\n")).encode(encoding)


def sealed(secret, passphrase):
    """A key file that is encrypted under exactly these bytes."""
    salt = os.urandom(16)
    box = nacl.secret.SecretBox(nacl.pwhash.argon2id.kdf(32, passphrase, salt, 1, 8192))
    return b"mesh-sealed-1\n" + struct.pack("<II", 1, 8) + salt + bytes(box.encrypt(secret))


@pytest.fixture(scope="module")
def token(server):
    server.token("reader", "menu:r", "meshbridge:r")
    return (server.sandbox.path / "reader.token").read_text()


def use_token(server, content):
    """Runs meshctl and meshbridge with this token file."""
    save(server.sandbox.path / "saved.token", content)
    hook = {"type": "webhook", "url": server.url, "namespaces": "menu", "secret_file": "absent"}
    settings = {"name": "b", "mesh": {"url": server.url, "token_file": "saved.token"}, "sinks": {"hook": hook}}
    (server.sandbox.path / "bridge.yaml").write_text(json.dumps(settings))
    ctl = server.sandbox.run("meshctl", "list", "menu", f"--url={server.url}", "--token-file=saved.token", check=False)
    bridge = server.sandbox.run("meshbridge", "check", "--config=bridge.yaml", check=False)
    return [(run.returncode, run.stdout + run.stderr) for run in (ctl, bridge)]


@encodings
def test_a_token_gives_the_result_of_the_clean_file(server, token, encoding):
    clean = use_token(server, token.encode())
    assert not any("valid token" in output or "saved.token:" in output for _, output in clean)
    assert use_token(server, as_on_windows(f" {token}\n", encoding)) == clean


@pytest.mark.parametrize(
    ("content", "cause"),
    [(b"\n", "is empty"), (b"a\0b\0", "is not UTF-8 text"), (b"a\nb\n", "must contain only the token")],
)
def test_an_unusable_token_file_is_named_with_the_cause(server, content, cause):
    for code, output in use_token(server, content):
        assert code != 0
        assert f"saved.token {cause}" in output


@encodings
def test_a_ticket_enrols_by_command_and_by_setting(sandbox, mesh, encoding):
    first, second = (mesh.ticket(name) for name in "ab")
    for ticket in (first, second):
        save(ticket, as_on_windows(ticket.read_text(), encoding))
    assert "a joined" in sandbox.run("meshctl", "join", first, "--data=a").stdout
    Server(sandbox, "b").start(f"--join-ticket={second}")


@encodings
def test_a_passphrase_is_the_same_however_it_is_saved(server, encoding):
    clean = save(server.sandbox.path / "clean", PASSPHRASE.encode())
    saved = save(server.sandbox.path / "saved", as_on_windows(PASSPHRASE + "\n", encoding))
    for writer, reader in [(clean, saved), (saved, clean)]:
        server.ctl("backup", "encrypted", f"--passphrase-file={writer}")
        assert "is intact" in server.ctl("restore", "encrypted", "--verify", f"--passphrase-file={reader}").stdout


@pytest.mark.parametrize(
    "line", [b"\xef\xbb\xbfshort", PASSPHRASE.encode("utf-16"), PASSPHRASE.encode("latin-1"), b" with spaces "]
)
def test_keys_that_are_encrypted_under_the_bytes_of_a_line_open(sandbox, mesh, line):
    key = mesh.keys / "enrol.key"
    save(key, sealed(key.read_bytes(), line))
    sandbox.env["MESH_PASSPHRASE_FILE"] = str(save(sandbox.path / "passphrase", line + b"\r\n"))
    assert mesh.ticket("a").exists()


def test_a_backup_that_is_encrypted_under_a_byte_order_mark_opens(server):
    server.ctl("backup", "plain", "--plain")
    archive, line = (server.sandbox.path / "plain").read_bytes(), "\ufeff" + PASSPHRASE
    encrypted = subprocess.check_output([sys.executable, ENVELOPE, "encrypt", line], input=archive)
    save(server.sandbox.path / "old", encrypted)
    verify = ["restore", "old", "--verify", "--passphrase-file=passphrase"]
    save(server.sandbox.path / "passphrase", line.encode())
    assert "is intact" in server.ctl(*verify).stdout
    save(server.sandbox.path / "passphrase", line.encode("utf-16-le")[2:])
    assert "passphrase is not UTF-8 text" in refusal(server.ctl(*verify, check=False))
