# SPDX-License-Identifier: Apache-2.0
"""Backups of running servers, and rebuilding a server from one.

The format is checked with tar, hashlib and PyNaCl, following BackupFormat.md.
"""

import hashlib
import http.client
import itertools
import json
import lzma
import os
import re
import shutil
import signal
import socket
import stat
import struct
import subprocess
import tarfile
import unittest
from pathlib import Path

from damage.faults import PAGE, overwrite
from damage.trial import contents, put, wait_for_checkpoint
from harness import TOP, ExitCode, Mesh, Sandbox, Server, eventually

BACKUPS = TOP / "Tests/System/Process/backup/archives"
VECTOR = BACKUPS / "format-1.tar.xz"
PASSPHRASE = b"correct horse battery"
TRAILER = 2048
BOX = 65536 + 17
NOBODY = 65534
LONG_NAME = "assets/" + "ü" * 90 + ".txt"


def envelope(verb, data):
    command = [BACKUPS / "envelope.py", verb, PASSPHRASE]
    return subprocess.run(command, input=data, stdout=subprocess.PIPE, check=True).stdout


def resealed(archive):
    """The archive with a checksum that fits it."""
    body, trailer = archive[:-TRAILER], archive[-TRAILER:]
    return body + trailer[:512] + hashlib.blake2b(body, digest_size=32).hexdigest().encode() + trailer[576:]


def header(name, size=0):
    entry = tarfile.TarInfo(name)
    entry.size = size
    block = entry.tobuf(tarfile.USTAR_FORMAT)[:265].ljust(512, b"\0")
    return block[:148] + b"%07o\0" % sum(block[:148] + b" " * 8 + block[156:]) + block[156:]


def flipped(data, offset):
    return data[:offset] + bytes([data[offset] ^ 4]) + data[offset + 1 :]


def fill(server, prefix, count, size=60_000):
    values = {f"menu/{prefix}{number}": os.urandom(size // 2).hex() for number in range(count)}
    for path, text in values.items():
        put(server, path, text)
    return values


def menu(server):
    values, after = {}, ""
    while after is not None:
        page = server.http("GET", f"/v1/records/menu?limit=1000{after}").json()
        values |= {f"menu/{record['key']}": record["text"] for record in page["records"]}
        after = f"&after={page['next']}" if "next" in page else None
    return values


def generation(server, key):
    """Write a key and return the writer generation that the change feed reports for it."""
    put(server, f"menu/{key}", "x")
    feed = server.http("GET", f"/v1/changes?namespace=menu&prefix={key}&follow=false").body
    return re.findall(rb'"life":"(\d+)"', feed)[0]


class Fixture(unittest.TestCase):
    @classmethod
    def create_centre(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.mesh = Mesh(cls.sandbox)
        cls.centre = cls.mesh.join("centre")
        cls.centre.start()
        cls.mesh.namespace(cls.centre, "menu", "register")
        cls.passphrase = cls.sandbox.path / "passphrase"
        cls.passphrase.write_bytes(PASSPHRASE + b"\n")
        cls.passphrase.chmod(0o600)
        cls.numbers = itertools.count()

    def new_path(self):
        return self.sandbox.path / f"new-{next(self.numbers)}"

    def file(self, data):
        path = self.new_path()
        path.write_bytes(data)
        return path

    def pipe(self, *arguments, **streams):
        command = [self.sandbox.programs / "meshctl", *map(str, arguments)]
        return subprocess.run(command, env=self.sandbox.env, timeout=120, stderr=subprocess.PIPE, **streams)

    def start(self, server, *flags):
        server.start(*flags)
        self.addCleanup(server.stop, signal.SIGKILL)
        self.assertNotIn("database_corrupt", server.log.read_text())
        return server

    def restored(self, backup, *flags):
        """A running copy that knows no peer."""
        server = Server(self.sandbox, self.new_path().name)
        server.ctl("restore", backup, "--data", server.data, *flags)
        return self.start(server)

    def assert_refused(self, message, *arguments):
        result = self.centre.ctl(*arguments, check=False)
        self.assertEqual(result.returncode, ExitCode.ERROR, result.stdout + result.stderr)
        self.assertRegex(result.stderr, message)


class OneServer(Fixture):
    @classmethod
    def setUpClass(cls):
        cls.create_centre()
        cls.values = fill(cls.centre, "large", 20) | fill(cls.centre, "small", 20, 20)
        cls.backup = cls.sandbox.path / "centre.tar"
        cls.centre.ctl("backup", cls.backup, "--plain")
        cls.archive = cls.backup.read_bytes()

    def download(self, server=None):
        """Start a backup and read none of it."""
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str((server or self.centre).data / "admin.sock"))
        self.addCleanup(connection.close)
        connection.request("GET", "/v1/backup")
        return connection.getresponse()

    def test_a_restored_server_has_the_records_and_files_of_the_original(self):
        self.assertEqual(stat.S_IMODE(self.backup.stat().st_mode), 0o600)
        copy = self.restored(self.backup)
        self.assertEqual(menu(copy), self.values)

        def lasting(server):
            return {path.name for path in server.data.iterdir()} - {"mesh.sqlite-uncheckpointed", "backup.key"}

        self.assertEqual(lasting(copy), lasting(self.centre))

    def test_standard_tools_list_and_verify_a_backup(self):
        names = subprocess.run(["tar", "-tf", self.backup], check=True, capture_output=True, text=True).stdout.split()
        self.assertEqual((names[0], names[-1]), ("holdfast-backup.json", "holdfast-backup.b2"))
        checksum = subprocess.run(["b2sum", "-l", "256"], input=self.archive[:-TRAILER], capture_output=True).stdout
        with tarfile.open(self.backup) as archive:
            self.assertEqual(archive.extractfile(names[-1]).read(), checksum)
            self.assertEqual(json.load(archive.extractfile(names[0]))["server"], "hq/centre")
        self.assertIn("is intact: hq/centre", self.centre.ctl("restore", self.backup, "--verify").stdout)

    def test_a_stalled_backup_keeps_its_snapshot_and_lets_the_log_be_emptied(self):
        response = self.download()
        changed = fill(self.centre, "large", 20)
        wait_for_checkpoint(self.centre)
        copy = self.restored(self.file(response.read()))
        self.assertEqual(menu(copy), self.values)
        self.assertEqual(menu(self.centre), self.values | changed)
        for path in changed:
            put(self.centre, path, self.values[path])

    def test_a_fifth_concurrent_backup_is_refused(self):
        responses = [self.download() for _ in range(4)]
        self.assert_refused("4 backups are already running", "backup", self.new_path())
        for response in responses:
            response.read()
        eventually(
            lambda: self.centre.ctl("backup", self.new_path(), check=False).returncode == ExitCode.SUCCESS,
            "a free slot",
        )

    def test_an_encrypted_backup_passes_through_pipes(self):
        flags = ["--passphrase-file", self.passphrase]
        data = self.pipe("backup", "-", "--data", self.centre.data, *flags, stdout=subprocess.PIPE, check=True).stdout
        self.assertNotIn(self.values["menu/small0"].encode(), data)
        self.assertIn(self.values["menu/small0"].encode(), envelope("decrypt", data))
        copy = Server(self.sandbox, "piped")
        self.pipe("restore", "-", "--data", copy.data, *flags, input=data, stdout=subprocess.PIPE, check=True)
        self.assertEqual(menu(self.start(copy)), self.values)

    def test_zeros_may_follow_the_end_of_the_archive(self):
        padded = self.archive + bytes(10240 - len(self.archive) % 10240)
        self.assertIn("is intact", self.centre.ctl("restore", self.file(padded), "--verify").stdout)

    def test_damaged_input_changes_nothing(self):
        archive, sealed = self.archive, envelope("encrypt", self.archive)
        self.centre.ctl("restore", self.file(sealed), "--verify", "--passphrase-file", self.passphrase)
        cases = [
            ("is empty", b""),
            ("not a Holdfast backup", b"orders,cents\n" * 100),
            ("run: xz -dc", VECTOR.read_bytes()),
            ("SQL dump", b"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n"),
            *(("truncated", archive[:size]) for size in (10, 512, len(archive) // 2, -TRAILER, -1)),
            *(("corrupt", flipped(archive, at)) for at in (140, 530, 1000, len(archive) // 2, len(archive) - 2)),
            ("other data follows", archive + archive),
            ("other data follows", archive + bytes(600) + b"x"),
            ("not allowed", resealed(archive[:-TRAILER] + header("../escaped") + archive[-TRAILER:])),
            ("manifest is too large", header("holdfast-backup.json", 65537) + bytes(65537)),
            ("newer format", resealed(archive.replace(b'"format":1', b'"format":3', 1))),
            *(("truncated", sealed[:size]) for size in (100, 162 + 3 * BOX, -1)),
            ("fails authentication", flipped(sealed, len(sealed) // 2)),
            ("passphrase is wrong", flipped(sealed, 60)),
        ]
        for number, (message, data) in enumerate(cases):
            with self.subTest(number=number, message=message):
                target = self.new_path()
                flags = ["--data", target]
                if data.startswith(b"holdfast-encrypted"):
                    flags += ["--passphrase-file", self.passphrase]
                self.assert_refused(message, "restore", self.file(data), *flags)
                self.assertFalse(target.exists())
        self.assert_refused("give --passphrase-file", "restore", self.file(sealed), "--verify")
        self.assert_refused("corrupt", "restore", self.file(flipped(archive, 900_000)), "--verify")
        self.assert_refused("truncated", "restore", self.file(archive[:-1]), "--namespace=menu", "--yes")
        self.assertEqual(list(self.sandbox.path.glob("holdfast-restore-*")), [])

    def test_restore_protects_what_exists(self):
        self.assert_refused("belongs to a running server", "backup", self.centre.data / "mesh.sqlite")
        self.assert_refused("a server is running", "restore", self.backup, "--data", self.centre.data)
        target = self.new_path()
        (target / "lost+found").mkdir(parents=True)
        (target / "notes.txt").touch()
        self.assert_refused("not empty .*notes.txt", "restore", self.backup, "--data", target)
        (target / "notes.txt").unlink()
        result = self.centre.ctl("restore", self.backup, "--data", target)
        self.assertIn(f"still running in {self.centre.data}", result.stderr)
        self.assertEqual(target.stat().st_mode & 0o066, 0)

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_root_restores_for_the_owner_of_the_directory(self):
        self.sandbox.path.chmod(0o711)
        target = self.new_path()
        target.mkdir(0o711)
        os.chown(target, NOBODY, NOBODY)
        self.centre.ctl("restore", self.backup, "--data", target)
        files = {
            (status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)) for status in map(os.stat, target.iterdir())
        }
        self.assertEqual(files, {(NOBODY, NOBODY, 0o600)})

    def small_disk(self, size):
        disk = self.new_path()
        disk.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=700", "tmpfs", disk]).returncode:
            self.skipTest("mounting a small disk needs root")
        self.addCleanup(subprocess.run, ["umount", "--lazy", str(disk)], check=True)
        return disk

    def test_a_server_that_is_short_of_space_gives_up_the_backup_and_keeps_writing(self):
        server = Server(self.sandbox, self.small_disk("16m").name)
        server.ctl("restore", self.backup, "--data", server.data)
        response = self.download(self.start(server, "--store-volatile"))
        changed = fill(server, "small", 20, 20)
        wait_for_checkpoint(server)
        self.assertRaises(http.client.IncompleteRead, response.read)
        server.wait_for_log("the disk is full")
        self.assertEqual(menu(server), self.values | changed)
        self.download(server)
        self.assertEqual(server.stop(), ExitCode.SUCCESS)

    def test_a_full_disk_keeps_the_previous_backup(self):
        disk = self.small_disk("1m")
        (disk / "nightly").write_text("yesterday")
        self.assert_refused("No space left", "backup", disk / "nightly", "--yes")
        self.assert_refused("No space left", "restore", self.backup, "--data", disk / "data")
        self.assertEqual({path.name: path.read_text() for path in disk.iterdir()}, {"nightly": "yesterday"})

    def test_an_interrupted_backup_keeps_the_previous_one(self):
        target = self.new_path() / "nightly"
        target.parent.mkdir()
        target.write_text("yesterday")
        for ending in ("the server stops", "the command is killed"):
            with self.subTest(ending), socket.socket(socket.AF_UNIX) as listener:
                path, log = self.new_path(), self.new_path()
                listener.bind(str(path))
                listener.listen()
                process = self.sandbox.spawn("meshctl", "backup", target, "--yes", "--socket", path, log=log)
                with listener.accept()[0] as connection:
                    connection.recv(4096)
                    head = f"HTTP/1.1 200 OK\r\nContent-Length: {len(self.archive)}\r\n\r\n"
                    connection.sendall(head.encode() + self.archive[:-TRAILER])
                    if ending == "the command is killed":
                        process.kill()
                self.assertIn(process.wait(60), (1, -signal.SIGKILL), log.read_text())
                self.assertEqual([path.read_text() for path in target.parent.iterdir()], ["yesterday"])

    def test_only_the_admin_socket_serves_backups(self):
        token = self.new_path()
        self.centre.ctl("token", "create", "--name=operator", "--allow=_operator:w", "--out", token)
        for headers in ({}, {"Authorization": f"Bearer {token.read_text().strip()}"}):
            self.assertEqual(self.centre.http("GET", "/v1/backup", headers=headers).status, 403)
        self.assertEqual(self.centre.admin("GET", "/v1/backup?content=maybe").status, 400)

    def keys_only(self):
        server = Server(self.sandbox, self.new_path().name)
        shutil.copytree(self.centre.data, server.data, ignore=shutil.ignore_patterns("*.sqlite*", "*.sock"))
        return server

    def stock_copy(self, command):
        path = self.new_path()
        subprocess.run(["sqlite3", self.centre.data / "mesh.sqlite", command.format(path)], check=True)
        return path

    def test_copies_made_by_sqlite3_are_adopted(self):
        for command, by_hand in itertools.product((".backup {}", "VACUUM INTO '{}'"), (False, True)):
            with self.subTest(command, by_hand=by_hand):
                # Pages that are still in the log have no checksum.
                put(self.centre, "menu/small0", self.values["menu/small0"])
                copy, server = self.stock_copy(command), self.keys_only()
                if by_hand:
                    shutil.copy(copy, server.data / "mesh.sqlite")
                else:
                    server.ctl("restore", copy, "--data", server.data)
                self.assertEqual(menu(self.start(server)), self.values)
                # This verifies every page.
                server.ctl("backup", self.new_path())
                self.assertNotIn("database_corrupt", server.log.read_text())

    def test_unusable_copies_made_by_sqlite3_are_refused(self):
        copy, server = self.stock_copy("VACUUM INTO '{}'"), self.keys_only()
        data = copy.read_bytes()
        dumped = self.new_path()
        dump = subprocess.run(["sqlite3", copy, ".dump"], check=True, capture_output=True).stdout
        subprocess.run(["sqlite3", dumped], input=dump, check=True)
        for message, damaged in [
            ("truncated", data[:-PAGE]),
            ("integrity check|malformed", data[: 40 * PAGE] + bytes(PAGE) + data[41 * PAGE :]),
            ("record fails its checksum", flipped(data, data.index(self.values["menu/small7"].encode()))),
            ("newer version", data[:60] + struct.pack(">I", 999) + data[64:]),
            ("rebuilt from '.dump'", dumped.read_bytes()),
        ]:
            with self.subTest(message):
                self.assert_refused(message, "restore", self.file(damaged), "--data", server.data)
                self.assertEqual(list(server.data.glob("mesh.sqlite*")), [])
        self.assert_refused("without its server's keys", "restore", copy, "--data", self.new_path())
        self.assert_refused("different server", "restore", copy, "--data", self.mesh.join("other").data)

    def test_a_corrupt_page_fails_the_backup_and_is_repaired(self):
        copy = self.restored(self.backup)
        wait_for_checkpoint(copy)
        database = copy.data / "mesh.sqlite"
        offset = database.read_bytes().index(self.values["menu/large10"][30_000:30_020].encode())
        overwrite(database, offset, bytes([database.read_bytes()[offset] ^ 1]))
        target = self.new_path()
        self.assertNotEqual(copy.ctl("backup", target, check=False).returncode, ExitCode.SUCCESS)
        self.assertFalse(target.exists())
        copy.wait_for_log("meshd: ready", 2)
        copy.ctl("backup", target)

    def test_the_first_format_and_its_schema_restore(self):
        copy = self.restored(self.file(lzma.decompress(VECTOR.read_bytes())))
        self.assertEqual(contents(copy), {"menu/soup": "450", "orders/1": "soup"})
        self.assertEqual(copy.admin("GET", "/content/web/").body, b"<h1>Menu</h1>")


class InAMesh(Fixture):
    @classmethod
    def setUpClass(cls):
        cls.create_centre()
        put(cls.centre, "menu/soup", "450")

    def lose_and_restore(self, server, backup):
        server.stop(signal.SIGKILL)
        shutil.rmtree(server.data)
        return server.ctl("restore", backup, "--data", server.data)

    def join(self, name, site, sealed=False):
        server = self.mesh.join(name, site, sealed=sealed)
        server.start("--mesh-seeds", self.centre.address)
        eventually(lambda: "menu/soup" in contents(server), "replication")
        return server

    def test_a_restored_server_begins_a_writer_generation_and_catches_up(self):
        # With this directory an ordinary restart continues its generation.
        runtime = Path("/dev/shm") / self.sandbox.path.name
        runtime.mkdir(0o700)
        self.addCleanup(shutil.rmtree, runtime)
        self.sandbox.env["RUNTIME_DIRECTORY"] = str(runtime)
        self.addCleanup(self.sandbox.env.pop, "RUNTIME_DIRECTORY")
        shop, backup = self.join("till", "s1"), self.new_path()
        first = generation(shop, "first")
        shop.stop()
        shop.start()
        self.assertEqual(generation(shop, "second"), first)
        shop.ctl("backup", backup)
        self.lose_and_restore(shop, backup)
        shop.start("--mesh-seeds", self.centre.address)
        self.assertNotEqual(generation(shop, "third"), first)

        eventually(lambda: "menu/third" in contents(self.centre), "replication")
        self.centre.http("DELETE", "/v1/records/menu/first")
        self.lose_and_restore(shop, backup)
        self.start(shop, "--mesh-seeds", self.centre.address)
        put(shop, "menu/fourth", "x")
        eventually(lambda: contents(shop) == contents(self.centre), "convergence")
        self.assertLessEqual({"menu/third", "menu/fourth"}, contents(shop).keys())
        self.assertNotIn("menu/first", contents(shop))

    def test_a_sealed_server_stays_sealed_and_a_restored_centre_unlocks_it(self):
        sealed, backup, central = self.join("safe", "hq", sealed=True), self.new_path(), self.new_path()
        put(sealed, "menu/secret", "a secret recipe")
        sealed.ctl("backup", backup, "--plain")
        self.assertNotIn(b"a secret recipe", backup.read_bytes())
        self.assert_refused("encrypted at rest", "restore", backup, "--namespace=menu")
        self.centre.ctl("backup", central)
        self.assertIn("stays locked", self.lose_and_restore(sealed, backup).stderr)
        self.lose_and_restore(self.centre, central)
        self.centre.start()
        sealed.start("--mesh-seeds", self.centre.address, wait=False)
        eventually(lambda: "is locked" in self.centre.ctl("status", check=False).stdout, "the request for the key")
        self.centre.ctl("unlock", "safe", "--confirm=safe")
        sealed.wait_for_log("meshd: ready")
        self.assertEqual(contents(sealed)["menu/secret"], "a secret recipe")

    def test_content_is_restored_with_its_links(self):
        web = self.new_path()
        (web / "assets").mkdir(parents=True)
        (web / LONG_NAME).write_text("unchanged")
        (web / "draft.part").touch()
        for text in ("first", "second"):
            (web / "index.html").write_text(text)
            self.centre.ctl("content", "publish", "web", web, f"--keys={self.mesh.keys}")
            eventually(lambda text=text: self.centre.admin("GET", "/content/web/").body == text.encode(), "the release")
        plain, full = self.new_path(), self.new_path()
        self.centre.ctl("backup", plain, "--plain")
        self.centre.ctl("backup", full, "--content", "--plain")
        self.centre.ctl("backup", encrypted := self.new_path(), "--content")
        with tarfile.open(plain) as archive:
            self.assertNotIn("content", archive.getnames())
        copy, unpacked = self.restored(encrypted), self.new_path()
        self.assertEqual(copy.admin("GET", "/content/web/").body, b"second")
        unpacked.mkdir()
        subprocess.run(["tar", "-xf", full, "-C", unpacked], check=True)
        self.assertFalse((unpacked / "content/.cache").exists())
        for top in (copy.data, unpacked):
            folders = [top / "content", self.centre.data / "content"]
            subprocess.run(["diff", "-r", "--no-dereference", "--exclude=.cache", *folders], check=True)
            status = (top / "content/web/active" / LONG_NAME).stat()
            self.assertEqual((status.st_nlink, stat.S_IMODE(status.st_mode)), (2, 0o444))
