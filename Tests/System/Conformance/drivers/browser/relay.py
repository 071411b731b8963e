# SPDX-License-Identifier: Apache-2.0
"""relay.py chromium|firefox PORT...: run the JavaScript driver in a page, which is served on the first free port."""

import json
import os
import queue
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from functools import cache, partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote

HERE = Path(__file__).resolve().parent
TOP = HERE.parents[4]
COMMANDS = {
    "chromium": "chromium --headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-proxy-server"
    " --disable-background-networking --remote-debugging-port=0 --user-data-dir=.",
    "firefox": "firefox-esr --headless --no-remote --profile .",
}
FIREFOX_PREFERENCES = {
    "network.dns.disabled": True,
    "network.proxy.type": 0,
    "network.manage-offline-status": False,
    "network.captive-portal-service.enabled": False,
    "network.connectivity-service.enabled": False,
    "datareporting.policy.dataSubmissionEnabled": False,
    # A restored tab would be a second driver.
    "browser.sessionstore.resume_from_crash": False,
    "browser.newtabpage.enabled": False,
    "dom.ipc.processPrelaunch.enabled": False,
}
requests = queue.Queue()


@cache
def raise_priority_once():
    """A browser holds requests while it does its own work, which takes seconds if it must share a busy processor.

    Its start keeps the normal priority, so that it does not starve other tests.
    This matters only without autogroups, as in a container.
    """
    subprocess.run(["renice", "-15", "--pgrp", str(os.getpid())], stdout=sys.stderr, check=False)


class Handler(SimpleHTTPRequestHandler):
    def do_POST(self):
        action, _, path = unquote(self.path).partition("?")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        reply = b""
        match action:
            case "/input":
                raise_priority_once()
                reply = requests.get().encode()
            case "/output":
                print(body.decode(), flush=True)
            case "/read":
                reply = Path(path).read_bytes()
            case "/write":
                Path(path).write_bytes(body)
        self.send_response(200)
        self.send_header("Content-Length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    def log_message(self, *_):
        pass


def serve(ports):
    for port in ports:
        with suppress(OSError):
            server = ThreadingHTTPServer(("127.0.0.1", int(port)), partial(Handler, directory=TOP))
            threading.Thread(target=server.serve_forever, daemon=True).start()
            return f"http://127.0.0.1:{port}/{HERE.relative_to(TOP)}/"
    sys.exit(f"the ports {ports} are in use")


def launch(name, profile, url):
    profile.mkdir(exist_ok=True)
    lines = (f'user_pref("{key}", {json.dumps(value)});\n' for key, value in FIREFOX_PREFERENCES.items())
    (profile / "user.js").write_text("".join(lines))
    command = [*COMMANDS[name].split(), url]
    if name == "chromium":
        command.append("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
    # Under sudo, Firefox refuses to start if a variable such as XDG_RUNTIME_DIR names another user's file.
    environment = {"PATH": os.environ["PATH"], "TMPDIR": tempfile.gettempdir(), "HOME": str(profile)}
    return subprocess.Popen(command, cwd=profile, env=environment, stdin=subprocess.DEVNULL, stdout=sys.stderr)


def main(name, *ports):
    # The browser must not reach its vendor, and nobody else may reach the relay's files.
    if subprocess.check_output(["ip", "-o", "address", "show", "scope", "global"]):
        sys.exit("a browser's driver needs a private network: run the tests as root")
    opening = sys.stdin.readline()
    requests.put(opening)
    browser = launch(name, Path(json.loads(opening).get("queue") or tempfile.mkdtemp()), serve(ports))
    for line in sys.stdin:
        requests.put(line)
    browser.terminate()


main(*sys.argv[1:])
