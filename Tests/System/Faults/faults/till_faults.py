# SPDX-License-Identifier: Apache-2.0
"""Faults of what a till needs: a URL, a token, stock, and settings with which its server starts again."""

import http.client
import signal
import ssl
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from harness import Mesh, Sandbox

from .bed import SHOP, Bed
from .host import HTTP_PORT, MESH_PORT, UNVERIFIED, Host
from .host_faults import DAY, clock_is_off_by, skip_days
from .member_faults import replace_server
from .row import Proof, Scene
from .till import repeating

STOCK = 10
SOUP = "/v1/records/stock/soup"


@contextmanager
def loopback(it: Scene) -> Iterator[Proof]:
    """A replacement starts without its predecessor's HTTP settings, and so listens on loopback only."""
    settings = it.host.settings
    it.host.settings = {name: value for name, value in settings.items() if not name.startswith("MESH_HTTP_")}
    replace_server(it)
    yield lambda: it.till.fails_with(it.host, "no URL")
    it.host.stop()
    it.host.settings = settings
    it.host.start()


@contextmanager
def wrong_address(it: Scene) -> Iterator[Proof]:
    """A replacement has its predecessor's settings and certificate, but another address."""
    it.host.address = it.bed.new_address()
    replace_server(it)
    yield lambda: it.till.fails_with(it.host, "IP address mismatch")
    it.bed.issue_certificate(SHOP)
    it.bed.wait(lambda: it.till.sell(it.host), 60)


@contextmanager
def _short_token(it: Scene, seconds: float) -> Iterator[None]:
    name = it.till.issue_token(SHOP, seconds)
    assert all(map(it.till.sell, it.targets)), f"the token never worked: {it.till.refusals}"
    yield
    it.till.issue_token(SHOP)
    it.bed.centre.ctl("token", "revoke", name, f"--site={SHOP}")


@contextmanager
def token_expiring(it: Scene) -> Iterator[Proof]:
    """The till's token was issued for a year, and has ten days left."""
    with _short_token(it, 365 * DAY):
        skip_days(it.bed, 355)
        yield lambda: all(it.till.sell(host) and clock_is_off_by(host, 355) for host in it.targets)


@contextmanager
def token_expired(it: Scene) -> Iterator[Proof]:
    """The till's token expires, and the till keeps trying."""
    with _short_token(it, 15), repeating(lambda: list(map(it.till.sell, it.targets)), 2) as is_trying:
        yield lambda: is_trying() and all("status 401" in it.till.refusals.get(h.full_name, "") for h in it.targets)


def use_settings_files(bed: Bed) -> None:
    for host in bed.hosts:
        path = bed.sandbox.path / f"{host.name}.yaml"
        path.write_text("content: {rate: 0}\n")
        host.settings["MESH_CONFIG"] = str(path)


@contextmanager
def invalid_settings(it: Scene) -> Iterator[Proof]:
    """The settings get a misspelt key. The reload fails, and so would the next start."""
    path = Path(it.host.settings["MESH_CONFIG"])
    valid = path.read_text()

    def would_not_start() -> bool:
        with it.bed.network.at(it.host.address):
            check = it.bed.sandbox.run("meshd", "--check", f"--data={it.host.data}", f"--config={path}", check=False)
        return check.returncode != 0 and "contnet" in check.stderr

    path.write_text("contnet: {rate: 100}\n")
    it.host.process.send_signal(signal.SIGHUP)
    yield would_not_start
    path.write_text(valid)
    it.host.process.send_signal(signal.SIGHUP)
    it.host.wait_for_log("meshd: ready", 2)


def has_stock(host: Host, units: int) -> bool:
    response = host.fetch(f"{SOUP}?site={SHOP}")
    return response is not None and response.status == 200 and response.json()["value"] == units


def load_stock(it: Scene) -> None:
    it.bed.mesh.namespace(it.bed.centre, "stock", "counter", audience="site", writers="site")
    assert it.bed.wait(lambda: it.host.status_of("/v1/records/stock") == 200, 30), "the namespace did not arrive"
    it.till.request(it.host, "POST", f"{SOUP}/increment", {"by": STOCK})
    assert it.bed.wait(lambda: all(has_stock(host, STOCK) for host in it.bed.hosts), 30), "the stock did not arrive"


@contextmanager
def stranded_stock(it: Scene) -> Iterator[Proof]:
    """The server dies with rights to stock, which its neighbour cannot sell until the centre releases them."""
    (survivor,) = (host for host in it.bed.shop if host is not it.host)
    load_stock(it)
    it.host.stop(signal.SIGKILL)
    it.till.product = "soup"
    yield lambda: it.till.fails_with(survivor, "status 503") and not has_stock(survivor, 0)
    it.bed.centre.ctl("rights", "release", it.host.full_name, f"--confirm={it.host.name}")
    if not it.bed.wait(lambda: it.till.sell(survivor) and has_stock(survivor, 0), 30):
        it.bed.failures.append(f"the till could not sell the released stock: {it.till.refusals}")
    it.till.product = None
    it.host.start()


@contextmanager
def stranger(it: Scene) -> Iterator[Proof]:
    """A host on the LAN runs a server of another mesh, and a client with a wrong token, host name or protocol."""
    other = Mesh(it.bed.cleanup.enter_context(Sandbox(it.bed.sandbox.programs)), "other")
    host = it.bed.new_host(SHOP, "stranger")
    host.ctl("join", other.ticket(host.name, SHOP), f"--data={host.data}")
    host.settings["MESH_MESH_SEEDS"] = ",".join(f"{target.address}:{MESH_PORT}" for target in it.targets)
    host.start()
    statuses: set[int] = set()

    def order(target: Host, headers: dict[str, str], context: ssl.SSLContext | None) -> None:
        connection = http.client.HTTPConnection(target.address, HTTP_PORT, timeout=5)
        # A connection with the wrong protocol fails.
        with closing(connection), it.bed.network.at(host.address), suppress(OSError, http.client.HTTPException):
            connection.connect()
            if context:
                connection.sock = context.wrap_socket(connection.sock)
            connection.request("PUT", f"/v1/records/orders/{time.time_ns()}", "1", headers)
            statuses.add(connection.getresponse().status)

    def try_everything() -> None:
        right, wrong = (UNVERIFIED, None) if it.bed.has_tls else (None, UNVERIFIED)
        for target in it.targets:
            order(target, {}, wrong)
            for headers in ({}, {"Authorization": f"Bearer {it.till.tokens['hq']}"}, {"Host": "printer.example"}):
                order(target, headers, right)

    with repeating(try_everything, 1) as is_trying:
        yield lambda: is_trying() and {401, 403} <= statuses and host.process.poll() is None
    host.stop()
