# SPDX-License-Identifier: Apache-2.0
"""The examples of the HTTP reference, run as a reader would."""

from itertools import pairwise

from harness import TOP

PAGE = (TOP / "Sources/Documentation/Reference/HTTP.md").read_text()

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


def test_the_python_client_fails_over_and_follows_changes(server, closed_address):
    server.namespace("orders", "log")
    program = PAGE.split("```python\n")[-1].split("```")[0] + USE_OF_THE_CLIENT
    result = server.sandbox.run("/usr/bin/python3", "-c", program, server.url, f"http://{closed_address}")
    assert result.stdout == "['0', '1', '2'] {'soup': 2}\n"


def test_every_route_is_documented(server):
    paths = server.get("/v1/openapi.json").json()["paths"]
    assert len(paths) > 30
    routes = [f"{method.upper()} {path}" for path, methods in paths.items() for method in methods]
    assert [route for route in routes if f"{route}\n" not in PAGE and f"{route}`" not in PAGE] == []
