# SPDX-License-Identifier: Apache-2.0
"""What meshctl shows on a terminal, and that a pipe gets the same."""

import os
import pty
import re
import subprocess
import termios
import unicodedata
from contextlib import suppress

from harness import eventually

CLEAR = "\x1b[H\x1b[J"


def screen(server, command, columns=80, **variables):
    """Run meshctl on a terminal until it ends or begins its second frame."""
    master, device = pty.openpty()
    termios.tcsetwinsize(device, (24, columns))
    env = server.sandbox.env | {"MESH_DATA": str(server.data), "TERM": "xterm", "NO_COLOR": "1", "COLUMNS": ""}
    words = [server.programs / "meshctl", *command.split()]
    shown = b""
    with subprocess.Popen(words, env=env | variables, stdin=device, stdout=device, stderr=device) as process:
        os.close(device)
        with suppress(OSError):
            while shown.count(CLEAR.encode()) < 2 and (part := os.read(master, 65536)):
                shown += part
        process.kill()
    os.close(master)
    return shown.decode().replace("\r\n", "\n")


def width(text):
    return max(sum(1 + (unicodedata.east_asian_width(c) in "WF") for c in line) for line in text.splitlines())


def test_tables_fit_a_terminal_and_a_pipe_gets_the_same_words(centre):
    site, name = "newcastle-upon-tyne-eldon-square", "back-office-server-number-two"
    centre.add(name, site)
    centre.wait_for_healthy_sites(2)
    centre.ctl("put", "menu", "東京" * 30, "ラーメン" * 15)
    for command in ("peers", "peers -o wide", "sites --all", "status", "list menu", "digest -o wide"):
        assert width(screen(centre, command)) <= 80, command
    assert re.search(r"(?m)^newcastle\S+…\S+two +Healthy ", screen(centre, "peers"))
    assert f"{site}/{name}  Healthy" in screen(centre, "peers", columns=132)
    assert f"{site}/{name}" in screen(centre, "peers -o wide")
    assert "\x1b[32mHealthy" in screen(centre, "peers", NO_COLOR="")
    assert "\x1b" not in screen(centre, "peers") + screen(centre, "peers", NO_COLOR="", TERM="dumb")
    assert screen(centre, "peers --watch").split(CLEAR)[1].startswith("SERVER")
    for command in ("sites --all", "list menu", "namespace list", "token list", "fleet status", "group list"):
        piped = centre.attempt(*command.split())
        assert piped.stdout + piped.stderr == screen(centre, command, columns=500), command
    assert re.search(rf"(?m)^{site}/{name} +Healthy ", centre.attempt("peers").stdout)


def test_the_advice_for_a_dead_server_is_a_replace_command_that_works(mesh, centre):
    neighbour = centre.add("a", "york")
    shop = neighbour.add("b", "york")
    centre.wait_for_healthy_sites(2)
    shop.kill()
    eventually(lambda: "Server down" in centre.attempt("sites").stdout, "the outage")
    peers, sites = screen(centre, "peers"), screen(centre, "sites")
    assert re.search(r"york/b +Unreachable \d+s +~0 +\?", peers) and re.search(r"york +Server down", sites)
    assert width(peers + sites) <= 80
    (advice,) = re.findall(r"meshctl (replace .*)", peers)
    assert advice in sites
    neighbour.kill()
    centre.wait_for_output("sites", "Offline")
    offline = screen(centre, "peers") + screen(centre, "sites")
    assert re.search(r"york +Offline", offline) and "WAN" in offline and "meshctl replace" in offline
    warning = centre.ctl("revoke", "york/b", f"--keys={mesh.keys}", "--dry-run").stdout
    assert "destroys records" in warning and "meshctl replace york/b" in warning
    centre.ctl(*advice.split(), f"--keys={mesh.keys}", "--yes")
    assert (centre.sandbox.path / "new.ticket").exists()
