# SPDX-License-Identifier: Apache-2.0
"""Looks for servers as an app does that knows no address, by python-zeroconf, in a lab of two servers.

Both must be found with their addresses, from there all servers of the site by any one, and one that ends must be taken back.
"""
import json
import pathlib
import sys

import pytest
from harness import TOP, Lab, eventually

STATE = TOP / ".build/find-lab"


@pytest.mark.root
def test_zeroconf_finds_both_servers_and_loses_a_stopped_one():
    with Lab("hffind", STATE) as lab:
        lab.up("shop", 2, settings="MESH_HTTP_LISTEN=0.0.0.0:7373 MESH_HTTP_PLAINTEXT=true")
        browser = lab.spawn("shop-1", sys.executable, pathlib.Path(__file__).with_name("list_services.py"))
        lines = [browser.stdout.readline() for _ in range(2)]
        if not all(line.startswith("found ") for line in lines):
            logs = "".join(f"{log.name}:\n{log.read_text()}" for log in STATE.glob("shop-*.log"))
            pytest.fail(f"the browser printed {lines} and has status {browser.poll()}\n{logs}")
        found = sorted(json.loads(line.split(" ", 1)[1]) for line in lines)
        wanted = [["shop-1", ["10.77.1.1"], 7373], ["shop-2", ["10.77.1.2"], 7373]]
        if [one[:3] for one in found] != wanted:
            pytest.fail(f"found {found}, not {wanted}")
        # A client that resolves the name itself says it in `Host`.
        for _, where, port, name in found:
            status = lab.exec("shop-1", "curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "--resolve",
                              f"{name}:{port}:{where[0]}", f"http://{name}:{port}/v1/servers", check=False).stdout
            if status != "200":
                pytest.fail(f"{name} answers {status} under the name by which it was found")

        # A server answers DNS-SD before its addresses have replicated to the other one.
        def with_both():
            text = lab.exec("shop-1", "curl", "-s", "http://10.77.1.2:7373/v1/servers", check=False).stdout
            return text if sum(bool(server["urls"]) for server in json.loads(text)["servers"]) >= 2 else None

        told = eventually(with_both, "shop-2 to list the addresses of both servers")
        urls = sorted(url for server in json.loads(told)["servers"] for url in server["urls"])
        if urls != ["http://10.77.1.1:7373", "http://10.77.1.2:7373"]:
            pytest.fail(f"shop-2 tells of {told}")
        lab.run("stop", "shop-2")
        gone = browser.stdout.readline()
        browser.kill()
        if not gone.startswith('gone "shop-2 '):
            pytest.fail(f"after shop-2 has ended: {gone}")
