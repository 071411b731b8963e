# SPDX-License-Identifier: Apache-2.0
"""Runs the scripts of this folder with the Python or JavaScript client of a given checkout."""

import json
import re
import shutil
import sys
from pathlib import Path
from typing import Any

from harness import Sandbox, Server, eventually, free_port
from harness.browser import open_page

HERE: Path = Path(__file__).parent
# Each client keeps its queue at this path in the sandbox.
QUEUES: dict[str, str] = {"python": "python.queue", "node": "node.queue", "browser": "profile/Default/IndexedDB"}


def _python(sandbox: Sandbox, source: Path, script: str, *arguments: str) -> str:
    env = {"PYTHONPATH": str(source / "Sources/Client/Python")}
    return sandbox.run(sys.executable, "-B", HERE / script, *arguments, env=env).stdout


def _node(sandbox: Sandbox, *arguments: object) -> str:
    return sandbox.run("/usr/bin/env", "node", *arguments).stdout


def _browser(server: Server, script: str) -> str:
    """Publish a page that runs a script, and return the line that the script logs."""
    page = server.sandbox.path / "page"
    page.mkdir()
    shutil.copy(HERE / "till.mjs", page / "till.js")
    (page / "index.html").write_text(f'<script type="module">{script}</script>')
    server.ctl("content", "publish", "page", "page", "--keys=keys")
    eventually(lambda: script.encode() in server.http("GET", "/content/page/").body, "the page")
    with open_page(server.sandbox, f"http://127.0.0.1:{server.http_port}/content/page/") as log:
        logged = re.compile(r'CONSOLE.*?\] "(\{.*|Uncaught.*)", source')
        line = eventually(lambda: logged.search(log.read_text()), "the till")[1]
    assert not line.startswith("Uncaught"), line
    return line


def collect(sandbox: Sandbox, source: Path) -> set[str]:
    """The public surface of both packages."""
    return set((_python(sandbox, source, "surface.py") + _node(sandbox, HERE / "surface.mjs", source)).splitlines())


def run_till(client: str, action: str, server: Server, source: Path) -> Any:
    """Let a till `fill` or `drain` its queue, and return its report. A browser gets its client from the server."""
    sandbox = server.sandbox
    settings = json.dumps(
        {
            "name": client,
            "queue": QUEUES[client],
            "token": (sandbox.path / "till.token").read_text().strip(),
            "online": f"http://127.0.0.1:{server.http_port}",
            "offline": f"http://127.0.0.1:{free_port()}",
        }
    )

    def script(library: str, till: str) -> str:
        call = f"(await import('{till}')).{action}(await import('{library}'), {settings})"
        return f"console.log(JSON.stringify(await {call}))"

    if client == "python":
        return json.loads(_python(sandbox, source, "till.py", action, settings))
    if client == "browser":
        return json.loads(_browser(server, script("/client.js", "./till.js")))
    entry = source / json.loads((source / "package.json").read_text())["exports"]["node"]
    return json.loads(_node(sandbox, "--input-type=module", "-e", script(entry.as_uri(), (HERE / "till.mjs").as_uri())))
