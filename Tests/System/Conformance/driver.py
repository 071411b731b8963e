# SPDX-License-Identifier: Apache-2.0
"""The suite's end of the driver protocol in README.md."""

import json
import os
import queue
import signal
import subprocess
import tempfile
import threading
from pathlib import Path

from harness import BIN, TOP, eventually

_FOLDER = Path(__file__).with_name("drivers")
# The virtual environment may have a newer httpx than Debian.
_PYTHON = ["/usr/bin/python3", _FOLDER / "python_driver.py"]
COMMANDS = {
    "javascript": ["node", _FOLDER / "javascript.js"],
    "python": [*_PYTHON, "sync"],
    "python-async": [*_PYTHON, "async"],
    "swift": [BIN / "conformance-driver"],
}
# Each page takes one of these ports, which are free in a private network.
BROWSERS = {"chromium": range(9000, 9004), "firefox": range(9004, 9008)}
ALLOW_PAGES = "--http-origins=" + ",".join(f"http://127.0.0.1:{port}" for ports in BROWSERS.values() for port in ports)


class Driver:
    def __init__(self, name):
        assert name in COMMANDS | BROWSERS, f"the drivers are {', '.join(COMMANDS | BROWSERS)}"
        self.name = name
        self.has_live_queries = self.has_queue = name != "swift"
        self._replies = queue.Queue()
        self._events = []
        environment = {**os.environ, "PYTHONPATH": str(TOP / "Sources/Client/Python"), "no_proxy": "127.0.0.1"}
        self._scratch = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        environment["TMPDIR"] = self._scratch.name
        command = COMMANDS.get(name) or [
            "/usr/bin/python3",
            _FOLDER / "browser/relay.py",
            name,
            *map(str, BROWSERS[name]),
        ]
        # Autogroups give a session its own share of the processors, so that a browser does not starve the server.
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment, start_new_session=True
        )
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        with self._process.stdout as lines:
            for message in map(json.loads, lines):
                (self._events.append if "id" in message else self._replies.put)(message)
        self._replies.put({"error": "other", "detail": "the driver has exited"})

    def attempt(self, op, **members):
        """Return the reply, which may be an error."""
        print(json.dumps({"op": op, **members}), file=self._process.stdin, flush=True)
        try:
            # The first reply includes the start of a browser with a new profile.
            return self._replies.get(timeout=180 if op == "open" else 60)
        except queue.Empty:
            raise AssertionError(f"no reply to {op} {members}") from None

    def call(self, op, **members):
        reply = self.attempt(op, **members)
        assert "ok" in reply, f"{op} {members}: {reply}"
        return reply["ok"]

    def refusal(self, op, **members):
        reply = self.attempt(op, **members)
        assert reply.get("error") == "refused", f"{op} {members}: {reply}"
        return reply["code"]

    def events(self, subscription):
        return [event for event in self._events if event["id"] == subscription]

    def wait_for(self, subscription, **members):
        """Return the index of the first event that has these members."""

        def matches():
            return [n for n, event in enumerate(self.events(subscription)) if members.items() <= event.items()]

        try:
            return eventually(matches, f"{members} in {subscription}", 20)[0]
        except AssertionError as error:
            raise AssertionError(f"{error}; the last events: {self.events(subscription)[-5:]}") from None

    def kill(self):
        if self._process.returncode is None:
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        self._process.stdin.close()
        self._scratch.cleanup()
