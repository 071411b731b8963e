#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""api/find.py: looks for servers as an app does that knows no address, by python-zeroconf, in a lab of two servers.

Both must be found with their addresses, from there all servers of the site by any one, and one that ends must be taken back. Needs a debug
build, and root or user namespaces.
"""
import json
import pathlib
import socket
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tools"))
from harness import TOP, Lab, eventually

TYPE = "_holdfast._tcp.local."
STATE = TOP / ".build/find-lab"


def browse():
    """Runs within a host of the lab: a line for each service that comes or goes, for as long as somebody listens."""
    import zeroconf

    class Listener:
        def add_service(self, browser, kind, name):
            while not (found := browser.get_service_info(kind, name, 3000)):
                pass
            where = [socket.inet_ntoa(one) for one in found.addresses if len(one) == 4]
            print("found", json.dumps([found.properties[b"server"].decode(), where, found.port, found.server.rstrip(".")]), flush=True)

        def remove_service(self, browser, kind, name):
            print("gone", json.dumps(name), flush=True)

        def update_service(self, *_):
            pass

    zeroconf.ServiceBrowser(zeroconf.Zeroconf(), TYPE, Listener())
    time.sleep(40)


def main():
    with Lab("hffind", STATE) as lab:
        lab.up("shop", 2, settings="MESH_HTTP_LISTEN=0.0.0.0:7373 MESH_HTTP_PLAINTEXT=true")
        browser = lab.spawn("shop-1", "/usr/bin/python3", __file__, "browse")
        lines = [browser.stdout.readline() for _ in range(2)]
        if not all(line.startswith("found ") for line in lines):
            logs = "".join(f"{log.name}:\n{log.read_text()}" for log in STATE.glob("shop-*.log"))
            sys.exit(f"the browser printed {lines} and has status {browser.poll()}\n{logs}")
        found = sorted(json.loads(line.split(" ", 1)[1]) for line in lines)
        wanted = [["shop-1", ["10.77.1.1"], 7373], ["shop-2", ["10.77.1.2"], 7373]]
        if [one[:3] for one in found] != wanted:
            sys.exit(f"found {found}, not {wanted}")
        # A client that resolves the name itself says it in `Host`.
        for _, where, port, name in found:
            status = lab.exec("shop-1", "curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "--resolve",
                              f"{name}:{port}:{where[0]}", f"http://{name}:{port}/v1/servers", check=False).stdout
            if status != "200":
                sys.exit(f"{name} answers {status} under the name by which it was found")

        # A server answers DNS-SD before its addresses have replicated to the other one.
        def with_both():
            text = lab.exec("shop-1", "curl", "-s", "http://10.77.1.2:7373/v1/servers", check=False).stdout
            return text if sum(bool(server["urls"]) for server in json.loads(text)["servers"]) >= 2 else None

        told = eventually(with_both, "shop-2 to list the addresses of both servers")
        urls = sorted(url for server in json.loads(told)["servers"] for url in server["urls"])
        if urls != ["http://10.77.1.1:7373", "http://10.77.1.2:7373"]:
            sys.exit(f"shop-2 tells of {told}")
        lab.run("stop", "shop-2")
        gone = browser.stdout.readline()
        browser.kill()
        if not gone.startswith('gone "shop-2 '):
            sys.exit(f"after shop-2 has ended: {gone}")
        print("python-zeroconf: finds both servers, each names the other, and one that ends is taken back")


if __name__ == "__main__":
    browse() if sys.argv[1:] == ["browse"] else main()
