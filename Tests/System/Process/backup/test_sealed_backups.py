# SPDX-License-Identifier: Apache-2.0
"""Who can open a backup that was made without any option. Here the key directory is not ./keys."""

import shutil
import stat
import subprocess
import sys
import tarfile

import pytest
from harness import TOP, ExitCode, Mesh, Server

ENVELOPE = TOP / "Tests/System/Process/backup/archives/envelope.py"
RECIPE = "a secret recipe"
NOWHERE = "--data=another-host"


@pytest.fixture(scope="class")
def centre(shared_mesh):
    centre = shared_mesh.join("centre")
    centre.start()
    shared_mesh.namespace(centre, "menu", "register")
    centre.ctl("put", "menu", "soup", RECIPE)
    shared_mesh.keys.rename(centre.sandbox.path / "laptop")
    centre.ctl("backup", "first")
    return centre


def keys_with(centre, *names):
    folder = centre.sandbox.path / "+".join(names)
    folder.mkdir(0o700)
    for name in names:
        shutil.copy(centre.sandbox.path / "laptop" / name, folder)
    return f"--keys={folder}"


def passphrase_file(sandbox, text="five random words in here"):
    path = sandbox.path / text.replace(" ", "-")
    path.touch(0o600)
    path.write_text(text + "\n")
    return path


def refusal(centre, *arguments):
    result = centre.ctl(*arguments, check=False)
    assert result.returncode == ExitCode.ERROR, result.stdout + result.stderr
    return result.stderr


def piped(centre, *arguments, **streams):
    command = [centre.sandbox.programs / "meshctl", *arguments]
    return subprocess.run(command, cwd=centre.sandbox.path, env=centre.sandbox.env, check=True, timeout=120, **streams)


class TestDefaultBackup:
    def test_it_shows_no_record_or_key(self, centre):
        data = (centre.sandbox.path / "first").read_bytes()
        secrets = [(centre.data / name).read_bytes() for name in ("node.key", "link.key", "mesh.secret")]
        assert [secret for secret in [RECIPE.encode(), *secrets] if secret in data] == []

    @pytest.mark.parametrize("names", [["enrol.key"], ["root-1.key", "root-3.key"]])
    def test_the_specification_and_meshctl_open_it(self, centre, names):
        folder = centre.sandbox.path
        command = [sys.executable, ENVELOPE, "unseal", *(folder / "laptop" / name for name in names)]
        archive = subprocess.check_output(command, input=(folder / "first").read_bytes())
        assert RECIPE.encode() in archive and (centre.data / "backup.key").read_bytes() not in archive
        decrypted = piped(centre, "restore", "first", "--decrypt", keys_with(centre, *names), stdout=subprocess.PIPE)
        assert decrypted.stdout == archive

    def test_without_enough_keys_the_refusal_names_them(self, centre):
        for keys in ([], [keys_with(centre, "root-2.key", "revoke.key")]):
            message = refusal(centre, "restore", "first", NOWHERE, *keys)
            assert "hq/centre of mesh 'test'" in message and "the enrol key, or 2 of 3 root keys" in message
        assert not (centre.sandbox.path / "another-host").exists()
        centre.ctl("mesh", "create", "foreign", "--name=other")
        assert "another mesh ('other')" in refusal(centre, "restore", "first", "--verify", "--keys=foreign")

    def test_its_host_needs_no_key_directory(self, centre):
        assert "is intact" in centre.ctl("restore", "first", "--verify").stdout
        centre.ctl("delete", "menu", "soup")
        centre.ctl("restore", "first", "--namespace=menu", "--yes")
        assert centre.ctl("get", "menu", "soup").stdout == RECIPE

    def test_another_host_checks_only_that_it_is_whole(self, centre):
        data = piped(centre, "backup", "-", f"--data={centre.data}", stdout=subprocess.PIPE).stdout
        verified = piped(centre, "restore", "-", "--verify", NOWHERE, input=data, stdout=subprocess.PIPE)
        assert b"is whole, but was not decrypted" in verified.stdout
        flipped = [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in (70, 300, 70_000, len(data) - 1)]
        for damaged in [data[:27], data[:100], data[:70_000], data[:-1], data + b"x", *flipped]:
            (centre.sandbox.path / "damaged").write_bytes(damaged)
            for place in ([NOWHERE], []):
                message = refusal(centre, "restore", "damaged", "--verify", *place)
                assert "is corrupt" in message or "is truncated" in message

    def test_a_new_host_is_restored_while_the_keys_stay_on_the_laptop(self, centre):
        archive, copy = (centre.sandbox.path / "decrypted", Server(centre.sandbox, "copy"))
        with archive.open("wb") as output:
            archive.chmod(0o644)
            piped(centre, "restore", "first", "--decrypt", "--keys=laptop", stdout=output)
        assert stat.S_IMODE(archive.stat().st_mode) == 0o600
        piped(centre, "restore", "-", f"--data={copy.data}", input=archive.read_bytes())
        copy.start()
        assert copy.ctl("get", "menu", "soup").stdout == RECIPE
        copy.stop()

    def test_a_plain_backup_takes_a_flag_and_another_file_takes_consent(self, centre):
        target = centre.sandbox.path / "notes"
        target.write_text("not a backup")
        assert "add --yes" in refusal(centre, "backup", target)
        assert target.read_text() == "not a backup"
        centre.ctl("backup", target, "--yes")
        centre.ctl("backup", target, "--plain")
        with tarfile.open(target) as archive:
            assert "node.key" in archive.getnames()

    def test_a_passphrase_accepts_only_a_backup_that_was_made_with_one(self, centre):
        option = f"--passphrase-file={passphrase_file(centre.sandbox)}"
        centre.ctl("backup", "plain", "--plain")
        for name in ("first", "plain"):
            assert "made without a passphrase" in refusal(centre, "restore", name, "--verify", option)

    def test_the_keys_accept_only_a_backup_of_their_mesh(self, centre):
        centre.ctl("backup", "ours", "--plain")
        assert "is intact" in centre.ctl("restore", "ours", "--verify", "--keys=laptop").stdout
        centre.ctl("mesh", "create", "namesake", "--name=test")
        for action in ("--verify", "--decrypt", NOWHERE):
            assert "from another mesh" in refusal(centre, "restore", "ours", action, "--keys=namesake")
        assert not (centre.sandbox.path / "another-host").exists()

    def test_a_retired_key_opens_only_earlier_backups(self, centre):
        shutil.copytree(centre.sandbox.path / "laptop", centre.sandbox.path / "stolen", copy_function=shutil.copy)
        for name in ("root-2.key", "root-3.key"):
            (centre.sandbox.path / "stolen" / name).unlink()
        centre.ctl("keys", "rotate", "enrol", "--keys=laptop", "--confirm=test")
        centre.ctl("backup", "second")
        assert "keys of version 2" in refusal(centre, "restore", "second", "--verify", "--keys=stolen")
        for name in ("first", "second"):
            assert "is intact" in centre.ctl("restore", name, "--verify", "--keys=laptop").stdout


def test_protected_keys_open_older_backups_after_a_loss_and_rotations(sandbox):
    variable, right = "MESH_PASSPHRASE_FILE", str(passphrase_file(sandbox))
    sandbox.env[variable] = right
    mesh = Mesh(sandbox)
    centre = mesh.join("centre")
    centre.start()
    del sandbox.env[variable]
    centre.ctl("backup", "first")
    assert variable in refusal(centre, "restore", "first", NOWHERE)
    sandbox.env[variable] = str(passphrase_file(sandbox, "some other words"))
    assert "passphrase is wrong" in refusal(centre, "restore", "first", NOWHERE)
    sandbox.env[variable] = right

    def is_intact(name):
        return "is intact" in centre.ctl("restore", name, "--verify", "--keys=keys").stdout

    assert is_intact("first")
    mesh.keys.rename(sandbox.path / "lost")
    mesh.keys.mkdir(0o700)
    for name in ("root-1.key", "root-2.key"):
        shutil.copy(sandbox.path / "lost" / name, mesh.keys)
    assert centre.ctl("keys", "refresh", "--all", "--confirm=test", check=False).returncode == 2
    centre.ctl("keys", "rotate", "all", "--confirm=test")
    centre.ctl("backup", "second")
    assert is_intact("first")
    for path in mesh.keys.glob("root-*.key"):
        path.unlink()
    assert is_intact("second")
    assert "2 of 3 root keys" in refusal(centre, "restore", "first", "--verify", "--keys=keys")
