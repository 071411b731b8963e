#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Breaks a mesh in the lab in one way after the other, and asks every server each second how all others are.

What is so is known apart from the servers' words: which process runs, which line is open, and by each server's own digest what
it holds. An answer is false where it says 'alive' of a server that cannot be reached or the other way round, 'behind' of one that
lacks nothing, that one lacks nothing which does, or where an alarm is missing or outlives its cause. 'unknown' is never false. Prints for each fault for how many seconds answers were
false after it began and after it ended; exit 1 where that is longer than what the table allows, times $TRUTH_SLACK, or where an answer stays
false. 'truth.py "line cut" "disk full"' tries these alone. Needs the debug build and root.
"""
import http.client
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import time

TOP = pathlib.Path(__file__).resolve().parent.parent
STATE = TOP / ".build/truth-lab"
PREFIX = "hft"
ENV = dict(os.environ, LAB_DIR=str(STATE), LAB_PREFIX=PREFIX)
NODES = ["centre", "s1-1", "s1-2", "s1-3", "s2-1", "s2-2", "s2-3"]
# A disk that can be filled, and a clock that can be set.
SMALL, CLOCK = "s1-2", "s2-2"
CLOCK_FILE = STATE.with_name("truth-clock")
FAKETIME = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1"
SETTINGS = {
    SMALL: "MESH_STORE_VOLATILE=true",
    CLOCK: f"LD_PRELOAD={FAKETIME} FAKETIME_TIMESTAMP_FILE={CLOCK_FILE} FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_CACHE_DURATION=1",
}
# A few records are always on their way.
FEW = 50


def lab(*words):
    env = dict(ENV, LAB_MESHD_ARGS=SETTINGS.get(words[1], "") if words[0] == "start" else "")
    run = subprocess.run([TOP / "cluster/lab", *words], env=env, capture_output=True, text=True, timeout=120)
    if run.returncode != 0:
        sys.exit(f"lab {' '.join(words)}: {run.stdout}{run.stderr}")
    return run.stdout


def ask(node, method, path, body=None, timeout=2):
    """What a server answers on its admin socket; None if it does not."""
    connection = http.client.HTTPConnection("localhost", timeout=timeout)
    try:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(timeout)
        connection.sock.connect(str(STATE / node / "admin.sock"))
        connection.request(method, path, body, {"Content-Type": "application/json"} if body else {})
        answer = connection.getresponse()
        data = answer.read()
        return json.loads(data) if answer.status < 300 and data else None
    except (OSError, http.client.HTTPException, ValueError):
        return None
    finally:
        connection.close()


class World:
    """What is so."""

    def __init__(self):
        self.down = set()       # servers that do not run, or are frozen
        self.cut = set()        # sites without a line
        self.dead = set()       # servers without a cable
        self.held = {}          # what each holds, by its own last digest
        self.wrong = {}         # what is wrong with servers: one of these has to be shown

    def site(self, node):
        return node.split("-")[0]

    def reaches(self, one, other):
        if {one, other} & self.down or {one, other} & self.dead:
            return False
        return self.site(one) == self.site(other) or not ({self.site(one), self.site(other)} & self.cut)

    def look(self):
        for node in NODES:
            if node in self.down:
                continue
            view = ask(node, "GET", "/v1/digest")
            if view:
                self.held[node] = {(digest["scope"], log["node"], log["life"]): log["frontier"]
                                   for digest in view["digests"] if not digest["scope"].startswith("_")
                                   for log in digest["logs"]}

    def lacks(self, node, other):
        """How many records 'other' lacks of what 'node' holds and both may hold."""
        mine, theirs = self.held.get(node, {}), self.held.get(other, {})
        def shared(scope):
            return scope.endswith("@all") or scope.endswith(f"@site/{self.site(other)}")
        return sum(max(0, count - theirs.get(log, 0)) for log, count in mine.items() if shared(log[0]))


class Watch:
    """Since when each answer is false."""

    def __init__(self, world):
        self.world = world
        self.since = {}
        self.worst = {}

    def look(self):
        before = {(a, b): self.world.lacks(a, b) for a in NODES for b in NODES}
        views = {node: ask(node, "GET", "/v1/peers") for node in NODES if node not in self.world.down}
        self.world.look()
        now = time.monotonic()
        for node, view in views.items():
            lines = {line["node"]: line for line in (view or {"peers": []})["peers"]}
            for other in NODES:
                if other == node:
                    continue
                line = lines.get(other)
                if line is None:
                    continue
                lacks = min(before[node, other], self.world.lacks(node, other)), max(before[node, other], self.world.lacks(node, other))
                self.note(now, (node, other, "state"), self.is_state_false(node, other, line), line["state"])
                self.note(now, (node, other, "behind"), self.is_behind_false(line, lacks), f"{line.get('behind')} of {lacks}")
                self.note(now, (node, other, "trouble"), self.is_trouble_false(node, other, line), f"{line['trouble']}")

    def is_state_false(self, node, other, line):
        # Elsewhere only the centre and the site itself are told how a server is.
        if "centre" not in (node, other) and self.world.site(node) != self.world.site(other):
            return False
        # Of two that have one identity each takes the other's links: the alarm says it.
        if self.world.wrong.get(node) == {"copied"}:
            return False
        reaches = self.world.reaches(node, other)
        return line["state"] not in (("alive", "suspect") if reaches else ("away", "suspect"))

    def is_trouble_false(self, node, other, line):
        if "centre" not in (node, other) and self.world.site(node) != self.world.site(other):
            return False
        wrong = self.world.wrong.get(other, set())
        # Who is not reached says nothing, and his line may keep his seed silent.
        # Lag follows from the other faults and is judged by is_behind_false.
        shown = set(line["trouble"]) - {"seed_silent", "unsent", "behind"}
        return bool(shown - wrong) or bool(wrong and not shown and self.world.reaches(node, other))

    def is_behind_false(self, line, lacks):
        behind, age = line.get("behind"), line.get("behind_seconds") or 0
        # What is said of an earlier moment is no word on this one.
        if behind is None or age > 5:
            return False
        return behind > lacks[1] + FEW or behind < lacks[0] - FEW

    def note(self, now, key, is_false, what):
        if not is_false:
            self.since.pop(key, None)
            return
        began = self.since.setdefault(key, now)
        if now - began >= self.worst.get(key, (0, ""))[0]:
            self.worst[key] = (now - began, what)

    def run(self, seconds):
        """Looks once a second for so long; the longest that anything was false, and what."""
        self.since, self.worst = {}, {}
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            began = time.monotonic()
            self.look()
            time.sleep(max(0, began + 1 - time.monotonic()))
        if not self.worst:
            return 0, "", False
        key, (longest, what) = max(self.worst.items(), key=lambda one: one[1][0])
        return longest, f"{key[0]} of {key[1]}: {key[2]} {what}", bool(self.since)


def write(node, count, start):
    writes = [{"namespace": "menu", "key": f"k{start + number}", "text": "x" * 300} for number in range(count)]
    for part in range(0, count, 500):
        ask(node, "POST", "/v1/batch", json.dumps({"writes": writes[part:part + 500]}), timeout=30)


class Faults:
    """What goes wrong, and how it ends."""

    def __init__(self, world):
        self.world = world
        self.copy = None

    def cut(self):
        lab("wan", "cut", "s1")
        self.world.cut.add("s1")

    def heal(self):
        lab("wan", "heal", "s1")
        self.world.cut.discard("s1")

    def down(self, how, node):
        def act():
            lab(how, node)
            self.world.down.add(node)
        return act

    def back(self, how, node):
        def act():
            lab(how, node)
            self.world.down.discard(node)
        return act

    def cable(self, node, state):
        def act():
            subprocess.run(["ip", "-n", f"{PREFIX}-{node}", "link", "set", "eth0", state], check=True)
            (self.world.dead.add if state == "down" else self.world.dead.discard)(node)
        return act

    def flap(self):
        for _ in range(4):
            lab("wan", "cut", "s2")
            time.sleep(5)
            lab("wan", "heal", "s2")
            time.sleep(5)

    def slow(self):
        lab("wan", "shape", "--rtt", "40", "--rate", "2")
        write("centre", 5000, 10_000_000)

    def fill(self):
        disk = os.statvfs(STATE / SMALL)
        with open(STATE / SMALL / "filler", "wb") as file:
            os.posix_fallocate(file.fileno(), 0, disk.f_bavail * disk.f_frsize)
        self.world.wrong[SMALL] = {"disk_low", "disk_full"}

    def empty(self):
        (STATE / SMALL / "filler").unlink()
        self.world.wrong.pop(SMALL)

    def set_clock(self, shift):
        def act():
            CLOCK_FILE.write_text(f"{shift}\n")
            if shift == "+0":
                self.world.wrong.pop(CLOCK)
            else:
                self.world.wrong[CLOCK] = {"clock_wrong"}
        return act

    def clone(self):
        """The disk of one server runs a second time, in the place of another."""
        lab("stop", "s1-1")
        lab("stop", "s1-3")
        shutil.copytree(STATE / "s1-1", STATE / "copy", ignore=shutil.ignore_patterns("*.sock"))
        lab("start", "s1-1")
        self.world.down.add("s1-3")
        self.world.wrong["s1-1"] = {"copied"}
        with open(STATE / "copy.log", "wb") as log:
            self.copy = subprocess.Popen(
                ["ip", "netns", "exec", f"{PREFIX}-s1-3", "env", f"MESH_DATA={STATE}/copy", TOP / ".build/debug/meshd"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def end_clone(self):
        self.copy.send_signal(signal.SIGTERM)
        self.copy.wait(60)
        self.world.wrong.pop("s1-1")
        self.back("start", "s1-3")()

    def restore(self):
        """A server goes on from what its disk held a while ago."""
        lab("stop", "s2-3")
        shutil.copytree(STATE / "s2-3", STATE / "image", ignore=shutil.ignore_patterns("*.sock"))
        lab("start", "s2-3")
        write("centre", 500, 20_000_000)
        time.sleep(5)
        lab("kill", "s2-3")
        shutil.rmtree(STATE / "s2-3")
        (STATE / "image").rename(STATE / "s2-3")
        lab("start", "s2-3")

    def table(self):
        """Fault, its end, seconds to watch after each, and for how long answers may be false."""
        def nothing():
            pass
        return [
            ("nothing", nothing, nothing, 12, 5),
            ("line cut", self.cut, self.heal, 25, 10),
            ("server killed", self.down("kill", "s1-2"), self.back("start", "s1-2"), 20, 15),
            ("server stopped", self.down("stop", "s2-1"), self.back("start", "s2-1"), 12, 5),
            ("server frozen", self.down("pause", "s2-2"), self.back("resume", "s2-2"), 30, 20),
            ("cable pulled", self.cable("s1-1", "down"), self.cable("s1-1", "up"), 30, 20),
            ("line flaps", self.flap, nothing, 15, 15),
            ("slow line, 5,000 writes", self.slow, lambda: lab("wan", "unshape"), 25, 10),
            ("disk full", self.fill, self.empty, 20, 10),
            ("clock 3 h ahead", self.set_clock("+3h"), self.set_clock("+0"), 30, 20),
            ("disk put back", self.restore, nothing, 15, 10),
            # A copy that is heard no more may have lost its line: it is shown for a minute.
            ("server copied", self.clone, self.end_clone, 80, 75),
        ]


def raise_lab():
    """A centre and two sites of three; one server has a small disk, another a clock of its own."""
    lab("up", "2", "3")
    lab("exec", "centre", "meshctl", "namespace", "create", "menu", "--audience", "all", "--writers", "central",
        "--merge", "register", "--keys", str(STATE / "keys"))
    lab("stop", SMALL)
    (STATE / SMALL).rename(STATE / "moved")
    (STATE / SMALL).mkdir(mode=0o700)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=96m,mode=700", "none", STATE / SMALL], check=True)
    shutil.copytree(STATE / "moved", STATE / SMALL, dirs_exist_ok=True)
    lab("start", SMALL)
    CLOCK_FILE.write_text("+0\n")
    lab("stop", CLOCK)
    lab("start", CLOCK)
    time.sleep(12)


def take_down():
    subprocess.run([TOP / "cluster/lab", "down"], env=ENV, capture_output=True)
    if os.path.ismount(STATE / SMALL):
        subprocess.run(["umount", "-l", STATE / SMALL], check=True)
        subprocess.run([TOP / "cluster/lab", "down"], env=ENV, capture_output=True)


def main():
    if os.geteuid() != 0:
        sys.exit("the lab's switches need root")
    subprocess.run([TOP / "cluster/packages", "libfaketime"], check=True, stdout=sys.stderr)
    take_down()
    world = World()
    written = 0
    failed = False
    try:
        raise_lab()
        watch = Watch(world)
        world.look()
        wanted = sys.argv[1:]
        print(f"{'fault':26} {'false after it began':22} after it ended")
        for name, begin, end, seconds, most in Faults(world).table():
            if wanted and name.split(",")[0] not in wanted:
                continue
            cells, notes = [], []
            for act in (begin, end):
                act()
                write("centre", 200, written)
                written += 200
                longest, what, stays = watch.run(seconds)
                cells.append(f"{longest:4.0f} s{' and still' if stays else ''}")
                isbad = stays or longest > most * int(os.environ.get("TRUTH_SLACK", "1"))
                failed |= isbad
                if longest > 0:
                    notes.append(f"    {'! ' if isbad else ''}{what}")
            print(f"{name:26} {cells[0]:22} {cells[1]}", *notes, sep="\n" if notes else "", flush=True)
    finally:
        take_down()
    sys.exit(1 if failed else 0)


main()
