# SPDX-License-Identifier: Apache-2.0
"""`meshctl sync` succeeds only when both ends have each other's records, and otherwise says why."""

import json
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import ExitCode, old_programs, settle

from ..tooling.node import Node, problem, refusal

PATIENT = "--wait=60s"


def failure(server, *peers):
    return refusal(server.attempt("sync", "--wait=2s", *peers), ExitCode.DEGRADED)


def results(server, *peers):
    view = json.loads(server.ctl("sync", PATIENT, "-o", "json", *peers).stdout)
    assert view["failures"] == []
    return {peer["server"]: peer["result"] for peer in view["peers"]}


def write_apart(centre, shop):
    """Give each server a backlog in a scope that the other has never stored, and start both."""

    def fill(server, namespace):
        for batch in range(5):
            writes = [{"op": "put", "key": f"{batch}/{number}", "text": "x"} for number in range(200)]
            assert server.post("/v1/batch", {"namespace": namespace, "writes": writes}).status == 200

    centre.namespace("orders", audience="site", writers="site")
    settle(centre, shop)
    shop.stop()
    centre.namespace("prices")
    fill(centre, "prices")
    centre.stop()
    shop.start()
    fill(shop, "orders")
    centre.start()


def assert_exchanged(centre, shop):
    assert shop.get("prices/4/199").status == 200
    assert centre.get("orders/4/199?site=s1").status == 200


@pytest.mark.parametrize("asker", ["centre", "shop"])
def test_one_sync_exchanges_the_backlogs_of_both_ends(centre, asker):
    shop = centre.add("a", "s1")
    write_apart(centre, shop)
    if asker == "centre":
        assert results(centre) == {"s1/a": "in_sync"}
    else:
        assert results(shop) == {"hq/centre": "in_sync"}
    assert_exchanged(centre, shop)


@pytest.mark.release
@pytest.mark.parametrize("older", ["centre", "shop"])
def test_a_peer_of_the_previous_release_gives_the_proof(mesh, older):
    programs, current = old_programs(), mesh.sandbox.programs

    def start(name, site, *options):
        ticket = mesh.ticket(name, site)
        mesh.sandbox.programs = programs if name == older else current
        node = Node(mesh, name, *options, ticket=ticket)
        mesh.sandbox.programs = current
        return node

    centre = start("centre", "hq")
    shop = start("shop", "s1", f"--mesh-seeds={centre.address}")
    asker = shop if older == "centre" else centre
    centre.namespace("orders", audience="site", writers="site")
    shop.wait_until_caught_up()
    asker.ctl("sync", PATIENT)
    assert shop.put("orders/a").status == 201
    centre.namespace("prices")
    assert centre.put("prices/a").status == 201
    assert list(results(asker).values()) == ["in_sync"]
    assert (shop.get("prices/a").status, centre.get("orders/a?site=s1").status) == (200, 200)


def test_it_succeeds_while_both_ends_keep_writing(centre):
    shop = centre.add("a", "s1")
    settle(centre, shop)
    written, done = {}, threading.Event()

    def write(server):
        while not done.is_set():
            number = written[server] + 1
            assert server.put(f"menu/{server.name}/{number}").status == 201
            written[server] = number

    for server in (centre, shop):
        assert server.put(f"menu/{server.name}/0").status == 201
        written[server] = 0
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, server) for server in (centre, shop)]
        try:
            for asker in (centre, shop) * 2:
                before = dict(written)
                asker.ctl("sync", PATIENT)
                for author, reader in ((centre, shop), (shop, centre)):
                    assert reader.get(f"menu/{author.name}/{before[author]}").status == 200
        finally:
            done.set()
        for writer in writers:
            writer.result()


def test_a_mesh_of_one_server_is_in_sync(centre):
    assert centre.ctl("sync").stdout == "The mesh has no other server.\n"


def test_a_shop_fails_without_the_centre_unless_it_names_its_neighbour(centre):
    a = centre.add("a", "s1")
    b = centre.add("b", "s1", f"--mesh-seeds={centre.address},{a.address}")
    settle(centre, a, b)
    centre.stop()
    assert "hq/centre: no link" in failure(a)
    assert b.put("menu/soup").status == 201
    assert results(a, "b") == {"s1/b": "in_sync"}
    assert a.get("menu/soup").status == 200
    b.stop()
    assert "s1/b: no link" in failure(a)
    assert a.ctl("sync", "--wait=0").stdout == ""


def test_a_shop_that_has_never_linked_names_its_seed(mesh, closed_address):
    shop = Node(mesh, "a", f"--mesh-seeds={closed_address}", ticket=mesh.ticket("a", "s1"))
    assert f"{closed_address}: no link; it is unreachable (Connection refused)" in failure(shop)


def test_neighbours_that_have_never_reached_the_centre_fail(mesh):
    first = Node(mesh, "a", ticket=mesh.ticket("a", "s1"))
    second = Node(mesh, "b", f"--mesh-seeds={first.address}", ticket=mesh.ticket("b", "s1"))
    settle(second, first)
    assert "this site has not reached the centre" in failure(second)


def test_an_offline_shop_fails_the_centre_only_if_it_is_named_or_the_last(centre):
    online, offline = centre.add("a", "s1"), centre.add("b", "s2")
    settle(centre, online, offline)
    offline.stop()
    for name in ("s2", "s2/b", "b"):
        assert "s2/b: no link" in failure(centre, name)
    assert results(centre) == {"s1/a": "in_sync", "s2/b": "unknown"}
    assert results(centre, "s1") == {"s1/a": "in_sync"}
    online.stop()
    assert "s1/a: no link" in failure(centre)


def test_a_silent_peer_is_named(centre):
    shop = centre.add("a", "s1")
    settle(centre, shop)
    shop.process.send_signal(signal.SIGSTOP)
    try:
        assert "not in sync after 2 s: s1/a: " in failure(centre)
    finally:
        shop.process.send_signal(signal.SIGCONT)
    centre.ctl("sync", PATIENT)


def test_a_wrong_name_is_refused_at_once(centre):
    assert "no server 'nowhere'" in refusal(centre.attempt("sync", "nowhere"), ExitCode.NOT_FOUND)
    assert "names no peer" in refusal(centre.attempt("sync", "hq/centre"), ExitCode.NOT_FOUND)
    refusal(centre.attempt("sync", "s1", "--wait=0"), ExitCode.USAGE)
    assert problem(centre.admin("POST", "/v1/sync?peers=s1")) == (400, "bad_wait")
