# SPDX-License-Identifier: Apache-2.0
"""The examples of the HTTP reference, run as a reader would."""

from itertools import pairwise

from harness import TOP

PAGE = (TOP / "Sources/Documentation/Reference/HTTP.md").read_text()

CLIENT = '''
import json, time, uuid
import requests

class Site:
    def __init__(self, url, token):
        self.urls, self.session = [url], requests.Session()
        self.session.headers["Authorization"] = f"Bearer {token}"
        self.urls += [url for server in self.ask("GET", "/v1/servers").json()["servers"]
                      for url in server["urls"] if url not in self.urls]

    def try_last(self, failed):
        """If two threads each rotated the list instead, they could return to the failed server."""
        self.urls = sorted(self.urls, key=lambda url: url == failed)

    def ask(self, method, path, headers=None, **more):
        """Try each server in turn with one idempotency key, so that a write counts once."""
        headers = dict(headers or {})
        if method != "GET":
            headers.setdefault("Idempotency-Key", str(uuid.uuid4()))
        cause = None
        for _ in range(20):
            url = self.urls[0]
            try:
                answer = self.session.request(method, url + path, headers=headers, timeout=3, **more)
                if answer.status_code < 500:
                    answer.raise_for_status()
                    return answer
            except (requests.ConnectionError, requests.Timeout) as error:
                cause = error    # Such as a certificate that is not trusted.
            self.try_last(url)
            time.sleep(0.2)
        raise TimeoutError("no server answers") from cause

    def changes(self, namespace, since="now"):
        """Yield every change. After a failure, resume at the next server from the last checkpoint."""
        refused = 0
        while True:
            url = self.urls[0]
            try:
                with self.session.get(url + "/v1/changes", params={"namespace": namespace, "since": since},
                                      headers={"Accept": "application/x-ndjson"}, stream=True,
                                      timeout=(3, 40)) as answer:
                    answer.raise_for_status()
                    for line in filter(None, answer.iter_lines(chunk_size=None)):
                        said, refused = json.loads(line), 0
                        since = said.get("checkpoint", since)
                        if "key" in said:
                            yield said
            except requests.RequestException as error:
                # The next server may still be catching up. If it keeps refusing, the caller must list again.
                refused += error.response is not None
                if refused > 50:
                    raise
            self.try_last(url)
            time.sleep(0.2)
'''

USE_OF_THE_CLIENT = """
import sys, threading
site, seen = Site(sys.argv[1], "none"), []
del site.session.headers["Authorization"]
def follow():
    for change in site.changes("orders"):
        seen.append(change["key"])
site.urls.insert(0, sys.argv[2])
threading.Thread(target=follow, daemon=True).start()
# The feed starts at the present, so it is open once a write appears in it.
while not seen:
    site.ask("PUT", f"/v1/records/orders/marker{uuid.uuid4()}", json={})
    time.sleep(0.1)
for number in range(3):
    site.ask("PUT", f"/v1/records/orders/{number}", json={"soup": number})
while "2" not in seen:
    time.sleep(0.05)
print([key for key in seen if "marker" not in key], site.ask("GET", "/v1/records/orders/2").json())
"""


def test_every_command_gives_the_documented_result(sandbox, mesh):
    centre = mesh.join("centre")
    centre.start()
    mesh.namespace(centre, "menu", "register", writers="central")
    for name, merge in [("orders", "log"), ("stock", "counter"), ("products", "fields")]:
        mesh.namespace(centre, name, merge)
    sandbox.env |= {
        "PATH": f"{sandbox.programs}:{sandbox.env['PATH']}",
        "NODE": f"http://127.0.0.1:{centre.http_port}",
        "ADMIN": f"--unix-socket {centre.data}/admin.sock http://mesh",
        "DATA": str(centre.data),
        "MESH_DATA": str(centre.data),
        "KEYS": str(mesh.keys),
    }
    lines = filter(None, PAGE.splitlines())
    examples = [pair for pair in pairwise(lines) if pair[0].startswith(("curl ", "meshctl "))]
    assert len(examples) > 50
    for command, result in examples:
        assert result.startswith("→ "), command
        status, _, text = result.removeprefix("→ ").partition(" ")
        if command.startswith("curl "):
            script = command.replace("curl", r"curl -sS -w '\n%{http_code}'", 1)
        else:
            script = command + r"; printf '\n%s' $?"
        output = sandbox.run("/bin/sh", "-c", script, check=False).stdout
        assert output.splitlines()[-1] == status and text in output, command


def test_a_plain_http_client_fails_over_and_follows_changes(server, closed_address):
    server.namespace("orders", "log")
    program = CLIENT + USE_OF_THE_CLIENT
    result = server.sandbox.run("/usr/bin/python3", "-c", program, server.url, f"http://{closed_address}")
    assert result.stdout == "['0', '1', '2'] {'soup': 2}\n"


def test_every_route_is_documented(server):
    paths = server.get("/v1/openapi.json").json()["paths"]
    assert len(paths) > 30
    routes = [f"{method.upper()} {path}" for path, methods in paths.items() for method in methods]
    assert [route for route in routes if f"{route}\n" not in PAGE and f"{route}`" not in PAGE] == []
