# SPDX-License-Identifier: Apache-2.0
"""The recipe of Guests.md, as printed. The test's own network namespace is the phone, and each server has another."""

import json
import re
import subprocess
from contextlib import contextmanager

import pytest
import yaml
from harness import TOP, Server, eventually
from harness.authority import PublicAuthority
from selenium import webdriver

pytestmark = pytest.mark.root

PAGE = (TOP / "Sources/Documentation/Applications/Guests.md").read_text()
SHARED = "10.1.2.10"


def block(language):
    return re.search(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)[1]


def run(words):
    return subprocess.run(words.split(), check=True, capture_output=True, text=True).stdout


class Box(Server):
    """A host on the shop's LAN with meshd and dnsmasq. Its ticket brings all settings of the API."""

    def __init__(self, sandbox, name, ip):
        super().__init__(sandbox, name)
        self.address = f"{ip}:7374"
        self.wrapper = ["ip", "netns", "exec", name]
        run(f"ip netns add {name}")
        run(f"ip link add to-{name} up master lan type veth peer name eth0 netns {name}")
        for words in (f"address add {ip}/24 dev eth0", "link set eth0 up", "link set lo up"):
            run(f"ip -n {name} {words}")
        # The first option is Debian's default. Nobody has the upstream's address, as if the WAN were down.
        options = "--local-service --keep-in-foreground --pid-file= --no-resolv --server=10.1.2.1 -C dnsmasq.conf"
        log = sandbox.path / f"dnsmasq-{name}.log"
        sandbox.spawn("/usr/bin/env", *self.wrapper, "dnsmasq", *options.split(), log=log)
        self.ctl("join", f"tickets/rex/{name}.ticket")

    @property
    def flags(self):
        return [flag for flag in super().flags if not flag.startswith("--http-listen")]

    def holds_shared_address(self):
        return f"{SHARED}/" in run(f"ip -n {self.name} address")

    def cut_power(self):
        run(f"ip link set to-{self.name} down")
        self.process.kill()


@contextmanager
def phone(sandbox, authority):
    """Chromium with the system's resolver, and with one more root in its certificate store."""
    store = sandbox.path / "home/.pki/nssdb"
    store.mkdir(parents=True)
    run(f"certutil -d sql:{store} -N --empty-password")
    run(f"certutil -d sql:{store} -A -t C,, -n stand-in -i {authority.root}")
    options = webdriver.ChromeOptions()
    options.binary_location = "/usr/bin/chromium"
    for argument in "--headless --no-sandbox --disable-gpu --disable-dev-shm-usage --no-proxy-server".split():
        options.add_argument(argument)
    environment = sandbox.env | {"HOME": str(sandbox.path / "home")}
    service = webdriver.chrome.service.Service("/usr/bin/chromedriver", env=environment)
    with webdriver.Chrome(service=service, options=options) as driver:
        driver.set_page_load_timeout(60)
        yield driver


def shows(browser, text):
    script = "return document.querySelector('output')?.value"
    eventually(lambda: browser.execute_script(script) == text, f"the page to show {text}")


def order(browser):
    browser.execute_script("document.querySelector('button').click()")
    shows(browser, "Ordered")


@pytest.fixture
def centre(sandbox):
    for words in ("link add lan address 02:00:00:00:00:01 up type bridge", "address add 10.1.2.100/24 dev lan"):
        run(f"ip {words}")
    (sandbox.path / "resolv.conf").write_text(f"nameserver {SHARED}\n")
    run(f"mount --bind {sandbox.path}/resolv.conf /etc/resolv.conf")
    (sandbox.path / "dnsmasq.conf").write_text(block("ini"))
    centre = Server(sandbox, "centre")
    centre.address = "10.1.2.100:7374"
    fleet = yaml.safe_load(block("yaml")) | {"seeds": [centre.address]}
    fleet["sites"]["hq"] = {"central": True, "servers": ["centre"]}
    (sandbox.path / "fleet.yaml").write_text(json.dumps(fleet))
    sandbox.run("meshctl", "mesh", "create", "keys", "--name=acme")
    sandbox.run("meshctl", "fleet", "apply")
    centre.ctl("join", "tickets/hq/centre.ticket")
    centre.start()
    centre.ctl("fleet", "apply")
    return centre


def test_a_printed_code_opens_the_page_with_the_wan_down_and_a_server_off(sandbox, centre):
    boxes = [Box(sandbox, "a", "10.1.2.11"), Box(sandbox, "b", "10.1.2.12")]
    (sandbox.path / "guest").mkdir()
    (sandbox.path / "guest/index.html").write_text(block("html"))
    centre.ctl("content", "publish", "guest", "./guest")
    for box, neighbour in zip(boxes, reversed(boxes), strict=True):
        box.start(f"--mesh-seeds={neighbour.address}")
    for box in boxes:
        eventually(lambda box=box: box.admin("GET", "/content/guest/").status == 200, "the page")
    authority = PublicAuthority(sandbox)
    lineage = authority.issue("rex.example", "*.rex.example")
    hook = {"RENEWED_LINEAGE": str(lineage.folder), "MESH_DATA": str(centre.data), "PATH": str(sandbox.programs)}
    sandbox.run("/bin/sh", "-c", block("sh"), env=hook)
    centre.stop()

    invitation = (sandbox.path / "tokens/rex/door.token").read_text().strip()
    code = re.search(r'qrencode .*"(https://.*#)', PAGE)[1] + invitation
    holder = eventually(lambda: next((box for box in boxes if box.holds_shared_address()), None), "the address")
    (survivor,) = (box for box in boxes if box is not holder)
    link = survivor.admin("POST", "/v1/pairings", {"allow": ["_operator:r"]}).json()["links"][0]["url"]
    assert link.startswith(f"https://{survivor.name}.rex.example:7373/")

    with phone(sandbox, authority) as browser:
        browser.get(code)
        shows(browser, "Welcome")
        order(browser)

        holder.cut_power()
        order(browser)
        fetched = "return performance.getEntriesByType('resource').map(entry => entry.name)"
        assert not [url for url in browser.execute_script(fetched) if "rex.example:" not in url]
        neighbour = f"return fetch('https://{survivor.name}.rex.example:7373/v1/servers').then(reply => reply.json())"
        urls = {server["server"]: server["urls"] for server in browser.execute_script(neighbour)["servers"]}
        assert urls == {name: [f"https://{name}.rex.example:7373", "https://rex.example:7373"] for name in "ab"}

        eventually(survivor.holds_shared_address, "the address to move")
        browser.get("about:blank")
        browser.get(code)
        shows(browser, "Welcome")
        order(browser)
    assert len(survivor.admin("GET", "/v1/records/orders").json()["records"]) == 3

    till = f"curl -sf --noproxy * --cacert {sandbox.path}/keys/tls.crt https://{SHARED}:7373/v1/servers"
    assert "https://10.1.2.11:7373" in run(till)
