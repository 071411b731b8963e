# SPDX-License-Identifier: Apache-2.0
"""Kills a server at every system call by which it fetches, assembles, activates and collects content.

A server that serves one release goes for a later one under strace, which kills it at the
first, second, third … call of each kind that touches files. After each death every file that is served must be of one
release, whole; the server must then start, reach the last release, and find nothing damaged. Every third step is
tried, or all with KILL_EVERY=1.
"""
import filecmp
import os
import shutil
import signal
import subprocess
import time

import pytest
from harness import Mesh, Sandbox

# What changes files: names, links, sizes, bytes, and what makes them last.
CALLS = [
    "rename", "renameat", "renameat2", "symlink", "symlinkat", "link", "linkat", "unlink", "unlinkat", "rmdir",
    "mkdir", "mkdirat", "ftruncate", "chmod", "fchmod", "fchmodat", "utimensat", "fsync", "fdatasync", "pwrite64", "write",
]
# The database and the sockets write too: of these calls there is no end, so only so many are tried.
MOST = {"pwrite64": 60, "write": 40, "fdatasync": 30}
PATIENCE = 20
# Two releases, and the files of the way back that was signed with the older one.
KEPT = 3


def start(server, *flags, under=()):
    # In a process group of its own, for `kill`.
    server.wrapper = ["setsid", *under]
    server.start("--store-volatile", "--content-keep=2", *flags, wait=False)


def kill(server):
    """Ends the server together with the strace that runs it."""
    if hasattr(server, "process") and server.process.poll() is None:
        os.killpg(server.process.pid, signal.SIGKILL)
        server.process.wait(20)
        # That was strace. The server may outlive it in a system call, and holds its directory until it has ended.
        subprocess.run(["flock", "--wait", str(PATIENCE), server.data / "lock", "true"], check=True)


def served(data):
    return data / "content/menu/active"


def release(data):
    try:
        return os.readlink(served(data)).split("/")[-1]
    except OSError:
        return None


def write(folder, number):
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "img").mkdir(parents=True)
    (folder / "index.html").write_text(f"release {number}\n")
    (folder / "same.txt").write_text("the same in all\n" * 2000)
    (folder / "empty").touch()
    (folder / "run.sh").write_text("#!/bin/sh\n")
    (folder / "run.sh").chmod(0o755)
    for name in ("a", "b"):
        (folder / "img" / name).write_bytes(os.urandom(60_000) + bytes([number]))


def is_whole(data, folders):
    """Whether what is served is one of the published folders, byte by byte."""
    tree = served(data)
    return any(is_same(folder, tree) for folder in folders)


def is_same(one, other):
    names = sorted(str(p.relative_to(one)) for p in one.rglob("*") if p.is_file())
    if names != sorted(str(p.relative_to(other)) for p in other.rglob("*") if p.is_file()):
        return False
    return all(filecmp.cmp(one / name, other / name, shallow=False) for name in names)


def until(holds, seconds=PATIENCE):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if holds():
            return True
        time.sleep(0.02)
    return False


class Bed:
    def __init__(self, sandbox):
        self.scratch = scratch = sandbox.path
        mesh = Mesh(sandbox)
        self.centre, self.victim = mesh.join("centre", "site-centre", central=True), mesh.join("b", "site-b")
        self.victim.stop_seconds = PATIENCE
        self.seed = f"--mesh-seeds={self.centre.address}"
        self.folders = [scratch / f"release-{number}" for number in range(4)]

    def publish(self, number):
        write(self.folders[number], number)
        done = self.centre.ctl("content", "publish", "menu", self.folders[number], "--keys", self.scratch / "keys")
        return done.stdout.split()[-1]

    def prepare(self):
        """A server that serves the third of four releases and is off, while the centre has the fourth."""
        start(self.centre)
        until(lambda: self.centre.ctl("peers", check=False).returncode != 69)
        server = self.victim
        start(server, self.seed)
        for number in range(3):
            last = self.publish(number)
            if not until(lambda: release(server.data) == last):
                pytest.fail("the server does not get what is published")
        server.stop()
        self.last = self.publish(3)
        return server.data

    def attempt(self, template, call, number):
        """Returns whether the server died at that step."""
        data = self.scratch / "victim"
        shutil.rmtree(data, ignore_errors=True)
        shutil.copytree(template, data, symlinks=True, ignore=lambda _, names: [n for n in names if n.endswith(".sock")])
        server = self.victim
        server.data = data
        start(server, self.seed, under=["strace", "-f", "-qq", "-o", os.devnull, "-e", f"trace={call}", "-e",
                                        f"inject={call}:signal=KILL:when={number}"])
        died = until(lambda: server.process.poll() is not None or self.is_done(data), PATIENCE)
        died = died and server.process.poll() is not None
        if not died:
            kill(server)
        step = f"{call} {number}"
        if not is_whole(data, self.folders):
            pytest.fail(f"{step}: what is served is of no one release")
        start(server, self.seed)
        if not until(lambda: self.is_done(data)):
            pytest.fail(f"{step}: after it the last release is not reached: {server.ctl('content', 'status', check=False).stdout}")
        if not is_same(self.folders[3], served(data)):
            pytest.fail(f"{step}: the last release is not what was published")
        until(lambda: server.ctl("peers", check=False).returncode != 69)
        verified = server.ctl("content", "verify", "menu", check=False)
        if verified.returncode != 0:
            pytest.fail(f"{step}: what is served does not verify: {verified.stdout}{verified.stderr}")
        server.stop()
        return died

    def is_done(self, data):
        trees = data / "content/menu/trees"
        return release(data) == self.last and sum(1 for _ in trees.iterdir()) <= KEPT


@pytest.mark.timeout(1800)
def test_a_kill_at_any_step_of_a_rollout_leaves_a_whole_release():
    if subprocess.run(["strace", "-o", os.devnull, "true"]).returncode != 0:
        pytest.skip("this machine does not allow ptrace")
    every = int(os.environ.get("KILL_EVERY", "3"))
    steps, deaths = 0, 0
    with Sandbox() as sandbox:
        bed = Bed(sandbox)
        try:
            template = bed.prepare()
            for call in CALLS:
                number, died, before = 1 + CALLS.index(call) % every, True, deaths
                while died and number <= MOST.get(call, 1000):
                    died = bed.attempt(template, call, number)
                    steps, deaths = steps + 1, deaths + died
                    number += every
                print(f"{call}: killed {deaths - before} times", flush=True)
            bed.centre.stop_seconds = PATIENCE
            bed.centre.stop()
        finally:
            kill(bed.victim)
    if deaths == 0:
        pytest.fail("strace killed nobody: nothing was shown")
    print(f"ok: killed at {deaths} steps, {steps - deaths} runs to the end")
