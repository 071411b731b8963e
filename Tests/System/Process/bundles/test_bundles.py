# SPDX-License-Identifier: Apache-2.0
"""A shop without a line lives on bundles. The tests share one shop, and run in order."""

import os

import pytest
from harness import ExitCode, Mesh, Sandbox, eventually

FILM = os.urandom(600_000)
SOUP = "/v1/records/stock/soup"


class Chain:
    """A centre with a menu, stock, a token and a release, and a shop whose two servers know only each other."""

    def __init__(self, sandbox):
        self.folder = sandbox.path
        self.mesh = Mesh(sandbox)
        self.keys = f"--keys={self.mesh.keys}"
        self.centre = self.mesh.join("centre")
        self.centre.start()
        self.mesh.namespace(self.centre, "menu", "register")
        self.mesh.namespace(self.centre, "orders", "log", audience="site", writers="site")
        self.mesh.namespace(self.centre, "stock", "counter", audience="site")
        self.centre.ctl("put", "menu", "soup", "4")
        self.centre.ctl("increment", "stock", "soup", "10", "--site=shop")
        self.centre.ctl("token", "create", "--site=shop", "--allow=orders:rw", "--out=token")
        token = (self.folder / "token").read_text().strip()
        self.till = {"Authorization": f"Bearer {token}"}
        self.publish("one")
        self.a, self.b = self.mesh.join("a", "shop"), self.mesh.join("b", "shop")
        self.a.start()
        self.b.start(f"--mesh-seeds={self.a.address}")

    def publish(self, page):
        (sign := self.folder / "sign").mkdir(exist_ok=True)
        (sign / "film").write_bytes(FILM)
        (sign / "page").write_text(page)
        self.centre.ctl("content", "publish", "sign", sign, self.keys)

    def export(self, server, name, *flags):
        server.ctl("bundle", "export", self.folder / name, *flags)
        return self.folder / name


def load(server, file):
    return server.ctl("bundle", "import", file).stdout


def refusal(server, file):
    result = server.ctl("bundle", "import", file, check=False)
    assert result.returncode == ExitCode.ERROR, result
    return result.stderr


def await_page(server, text):
    eventually(lambda: server.admin("GET", "/content/sign/page").body == text, "the release")


@pytest.fixture(scope="module")
def chain():
    with Sandbox() as sandbox:
        yield Chain(sandbox)


@pytest.fixture(scope="module")
def first(chain):
    return chain.export(chain.centre, "first", "--site=shop", "--new-server")


@pytest.fixture(scope="module")
def opened(chain, first):
    output = load(chain.b, first)
    for server in (chain.a, chain.b):
        server.wait_until_caught_up()
    return output


@pytest.fixture(scope="module")
def orders(chain, opened):
    """The shop's first bundle, which the centre has imported."""
    for number in range(3):
        assert chain.a.http("PUT", f"/v1/records/orders/{number}", "espresso", chain.till).status == 201
    eventually(lambda: chain.b.http("GET", "/v1/records/orders/2").status == 200, "the neighbour's copy")
    await_page(chain.a, b"one")
    file = chain.export(chain.b, "orders")
    assert "stored 3 new records" in load(chain.centre, file)
    return file


def test_a_mistyped_site_gets_no_bundle(chain):
    result = chain.centre.ctl("bundle", "export", "typo", "--site=shpo", check=False)
    assert "no server of site 'shpo' is known" in result.stderr
    assert not (chain.folder / "typo").exists()


def test_a_damaged_bundle_is_refused_and_fills_nothing(chain, first):
    whole = first.read_bytes()
    altered = whole[:3000] + bytes(40) + whole[3040:]
    for content, cause in [(whole[:3000], "truncated"), (altered, "altered"), (FILM, "not a bundle")]:
        (file := chain.folder / "damaged").write_bytes(content)
        assert cause in refusal(chain.b, file)
    assert chain.b.http("GET", "/readyz").status == 503
    chain.b.wait_for_log("Rejected data from admin: the bundle is altered")


def test_one_bundle_makes_both_servers_ready(chain, opened):
    assert "1 release from hq/centre" in opened
    for server in (chain.a, chain.b):
        eventually(lambda server=server: server.http("GET", "/readyz").status == 200, "readiness")
        assert server.http("GET", "/v1/records/menu/soup").body == b"4"
        await_page(server, b"one")


def test_a_repeated_bundle_stores_nothing(chain, orders):
    assert "stored 0 new records, 0 system records and 0 releases" in load(chain.centre, orders)


def test_another_shop_cannot_read_a_bundle(chain, first, orders):
    other = chain.mesh.join("c", "other")
    other.start()
    assert b"espresso" not in orders.read_bytes()
    assert "encrypted for other servers" in refusal(other, orders)
    assert "for site 'shop'" in refusal(other, first)
    other.stop()


def test_the_next_bundle_holds_only_the_difference(chain, orders):
    chain.publish("two")
    file = chain.export(chain.centre, "second", "--site=shop")
    assert max(file.stat().st_size, orders.stat().st_size) < len(FILM) / 20
    assert "1 release" in load(chain.a, file)
    await_page(chain.b, b"two")


@pytest.fixture(scope="module")
def sale(chain, orders):
    """The centre hands over the rights to its delivery shortly after it has learnt of the shop's servers."""

    def sells():
        load(chain.a, chain.export(chain.centre, "rights", "--site=shop"))
        return chain.a.ctl("increment", "stock", "soup", "--floor", "--", "-1", check=False).returncode == 0

    eventually(sells, "a sale with a floor")
    load(chain.centre, chain.export(chain.a, "sale"))


def test_a_bundle_brings_rotated_keys(chain, sale):
    chain.centre.ctl("keys", "rotate", "enrol", chain.keys, "--confirm=test")
    result = chain.a.ctl("bundle", "import", chain.export(chain.centre, "rotated", "--site=shop"))
    assert "now has version 2" in result.stderr
    assert "from shop/a" in load(chain.centre, chain.export(chain.a, "reply"))


def test_sales_count_once_when_the_line_arrives(chain, sale):
    chain.a.stop()
    chain.a.start(f"--mesh-seeds={chain.centre.address}")
    assert chain.a.http("PUT", "/v1/records/orders/3", "tea").status == 201
    eventually(lambda: chain.centre.http("GET", "/v1/records/orders/3?site=shop").status == 200, "the line")
    assert len(chain.centre.http("GET", "/v1/records/orders?site=shop").json()["records"]) == 4
    assert chain.centre.http("GET", f"{SOUP}?site=shop").json() == {"value": 9}


def test_a_revoked_writer_is_refused(chain, orders):
    chain.centre.ctl("revoke", "shop/b", chain.keys, "--confirm=b")
    assert "shop/b, is revoked; no record was stored" in refusal(chain.centre, orders)
