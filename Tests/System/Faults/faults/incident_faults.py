# SPDX-License-Identifier: Apache-2.0
"""Faults that damage data. Each must leave an incident, which stays until the operator acknowledges it."""

import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from chaos.network import ROUTER

from .bed import Bed
from .host import Host, firewall
from .member_faults import await_refill, own_id, revoke_server
from .network_faults import wan_cut
from .row import Proof, Scene
from .till_faults import SOUP, STOCK, has_stock, load_stock


def _acknowledge(it: Scene, kind: str, *possible: str) -> None:
    """The centre must have an incident of this kind, and no others than the possible ones."""
    incidents = it.bed.centre.admin("GET", "/v1/incidents").json().get("incidents", [])
    kinds = {incident["kind"] for incident in incidents if not incident.get("acknowledged")}
    assert {kind} <= kinds <= {kind, *possible}, f"the centre's open incidents are {sorted(kinds)}"
    it.bed.centre.ctl("incidents", "ack", "--all")


def _stop_for_image(host: Host) -> None:
    """A server that is still catching up expects to lack records, so its image would report no rollback."""
    host.wait_until_caught_up()
    host.stop()


def _copy_data(source: Path, target: Path) -> None:
    shutil.copytree(source, target, symlinks=True, ignore=shutil.ignore_patterns("*.sock"))


def one_server(bed: Bed) -> None:
    """The shop has one server, and its router lets no connection in."""
    bed.hosts.pop()
    bed.cleanup.enter_context(firewall(bed.network, ROUTER, "forward", "iifname wan ct state new drop"))


@contextmanager
def _run_copy(it: Scene, copy: Host) -> Iterator[Proof]:
    copy.settings = it.host.settings
    it.host.stop()
    _copy_data(it.host.data, copy.data)
    it.host.start()
    copy.start()
    yield lambda: own_id(copy) == own_id(it.host)
    copy.stop()
    # An ordinary issue ends within this time, but an incident must not.
    it.bed.idle(15)
    _acknowledge(it, "clone", "rollback", "fork")


@contextmanager
def copied(it: Scene) -> Iterator[Proof]:
    """A copy of the server's disk runs on a third host of the LAN."""
    with _run_copy(it, it.bed.new_host(it.host.site, "copy")) as is_running:
        yield is_running


@contextmanager
def cloned(it: Scene) -> Iterator[Proof]:
    """A copy of the server's disk runs in another shop, so only the centre hears both."""
    copy = it.bed.new_host(it.host.site, "copy")
    with it.bed.network.partition(copy.address, [it.host.address]), _run_copy(it, copy) as is_running:
        yield lambda: is_running() and not copy.can_send(it.host) and copy.can_send(it.bed.centre)


@contextmanager
def discarded(it: Scene) -> Iterator[Proof]:
    """A dead server is revoked while its shop is offline, which discards 30 orders that its neighbour holds."""
    (survivor,) = (host for host in it.bed.shop if host is not it.host)
    orders = [f"/v1/records/orders/offline-{number}" for number in range(30)]
    with wan_cut(replace(it, targets=it.bed.shop)):
        for order in orders:
            it.till.request(it.host, "PUT", f"{order}?ack=site:2", 1)
        assert survivor.status_of(orders[-1]) == 200, "the neighbour never had the orders"
        revoke_server(it)
    yield lambda: all(survivor.status_of(order) == 404 for order in orders)
    _acknowledge(it, "discarded")


@contextmanager
def rolled_back(it: Scene) -> Iterator[Proof]:
    """An image of the disk is put back while the shop is offline. It resells stock and repeats receipt numbers."""

    def sell_out(day: str) -> set[tuple[str, int]]:
        receipts = set()
        for sale in range(STOCK):
            it.till.request(it.host, "POST", f"{SOUP}/increment", {"by": -1, "floor": 0})
            order = it.till.request(it.host, "PUT", f"/v1/records/orders/{day}-{sale}?series=till", 1)
            receipts |= {(one["series"], one["number"]) for one in order.json()["numbers"]}
        return receipts

    load_stock(it)
    it.till.request(it.host, "PUT", "/v1/records/orders/first?series=till", 1)
    _stop_for_image(it.host)
    image = it.host.disk.snapshot()
    it.host.start()
    before = sell_out("monday")
    it.till.request(it.host, "PUT", "/v1/records/orders/last?ack=central", 1)
    assert it.bed.wait(lambda: has_stock(it.bed.centre, 0), 30), "the sales did not reach the centre"
    with wan_cut(it):
        it.host.stop(signal.SIGKILL)
        it.host.disk.put_back(image)
        it.host.start()
        after = sell_out("tuesday")
    yield lambda: before == after and has_stock(it.bed.centre, -STOCK)
    _acknowledge(it, "rollback", "floor_breached", "number_repeated")


@contextmanager
def restored(it: Scene) -> Iterator[Proof]:
    """The server goes on from an older copy of its data directory."""
    image = it.bed.sandbox.path / "image"
    _stop_for_image(it.host)
    _copy_data(it.host.data, image)
    it.host.start()
    later = it.checker.send(release=False).deliveries
    has_later_writes = it.bed.wait(lambda: later and all(delivery.arrived for delivery in later), 60)
    it.host.stop(signal.SIGKILL)
    shutil.rmtree(it.host.data)
    _copy_data(image, it.host.data)
    it.host.start()
    await_refill(it)
    yield lambda: has_later_writes
    _acknowledge(it, "rollback")
