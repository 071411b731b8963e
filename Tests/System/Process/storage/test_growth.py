# SPDX-License-Identifier: Apache-2.0
"""The sizes of namespaces, and the warning of a full disk. GrowthTests.swift checks the rules."""

import json
import os
import re
import shutil
import subprocess
from contextlib import ExitStack

import pytest
from harness import Server, eventually
from harness.clock import FAKETIME, start_shifted

DAYS, ORDERS, ORDER_BYTES = 19, 10, 60_000


def warning(centre):
    peers = centre.admin("GET", "/v1/peers").json()["peers"]
    issues = [issue for peer in peers for issue in peer.get("health", {}).get("issues", [])]
    return next((issue for issue in issues if issue["code"] == "disk_filling"), None)


def days_left(server):
    issues = server.admin("GET", "/v1/status").json()["issues"]
    return next((one["parameters"]["seconds"] // 86_400 for one in issues if one["code"] == "disk_filling"), None)


def orders(server):
    return json.loads(server.ctl("namespace", "show", "orders", "-o", "json").stdout)


def listed_for(server, name, grant):
    path = server.sandbox.path / f"{name}.token"
    server.ctl("token", "create", f"--name={name}", f"--allow={grant}", f"--out={path}")
    headers = {"Authorization": f"Bearer {path.read_text().strip()}"}
    (namespace,) = server.http("GET", "/v1/namespaces", headers=headers).json()["namespaces"]
    return namespace


def sell_for_weeks(shop):
    """The shop is offline, and is switched off every night."""
    for day in range(-DAYS, 0):
        start_shifted(shop, 24 * day, "--store-volatile=true")
        for number in range(ORDERS):
            assert shop.http("PUT", f"/v1/records/orders/{day}.{number}", os.urandom(ORDER_BYTES)).status == 201
        shop.stop()


@pytest.mark.root
@pytest.mark.skipif(FAKETIME is None, reason="libfaketime is not installed")
def test_the_centre_warns_of_a_filling_disk_until_retention_is_set(mesh):
    centre, shop = mesh.join("centre"), Server(mesh.sandbox, "shop")
    centre.start()
    mesh.namespace(centre, "orders", "log", "site", "site")
    shop.data.mkdir()
    with ExitStack() as cleanup:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m,mode=700", "tmpfs", shop.data], check=True)
        cleanup.callback(subprocess.run, ["umount", "--lazy", shop.data], check=True)
        shop.ctl("join", mesh.ticket("shop", "s1"), f"--data={shop.data}")
        flags = f"--mesh-seeds={centre.address}", "--store-volatile"
        shop.start(*flags)
        eventually(lambda: shop.http("GET", "/v1/records/orders").status == 200, "the namespace")
        shop.stop()
        centre.stop()
        sell_for_weeks(shop)
        centre.start()
        shop.start(*flags)

        issue = eventually(lambda: warning(centre), "the warning")
        assert issue["subject"] == "s1/shop"
        assert 21 <= issue["parameters"]["seconds"] / 86_400 <= 42
        assert "meshctl namespace set orders --retain" in issue["advice"]
        assert orders(shop)["scopes"][0]["bytes_per_day"] == pytest.approx(ORDERS * ORDER_BYTES, rel=0.05)
        assert "orders: grows without a limit" in shop.ctl("namespace", "list").stderr
        assert "unlimited_bytes_per_day" in listed_for(shop, "office", "orders:r")
        assert "unlimited_bytes_per_day" not in listed_for(shop, "guest", "orders:r:guest/")

        eventually(lambda: sum(one["records"] for one in orders(centre)["scopes"]) == DAYS * ORDERS, "the orders")
        assert orders(centre)["scopes"][0]["bytes"] == pytest.approx(DAYS * ORDERS * ORDER_BYTES, rel=0.05)
        by_site, totals = centre.ctl("namespace", "show", "orders"), centre.ctl("namespace", "list")
        assert re.search(r"(?m)^orders@site/s1 +190 +1\d\.\d MiB +unknown", by_site.stdout)
        assert re.search(r"(?m)^orders .* forever +1\d\.\d MiB +unknown", totals.stdout)

        # Seven weeks of space would raise no warning, but a reboot does not end one.
        shop.stop()
        size = shutil.disk_usage(shop.data).used + 49 * issue["parameters"]["rate"]
        subprocess.run(["mount", "-o", f"remount,size={size}", shop.data], check=True)
        shop.start(*flags)
        assert eventually(lambda: days_left(shop), "the new forecast") > 42

        centre.ctl("namespace", "set", "orders", "--retain=25d", "--yes", f"--keys={mesh.keys}")
        eventually(lambda: "without a limit" not in shop.ctl("namespace", "list").stderr, "the period")
        # A running server would revise its forecast within a minute.
        shop.stop()
        shop.start(*flags)
        eventually(lambda: orders(shop)["scopes"][0].get("bytes_per_day"), "the stored history")
        assert days_left(shop) is None
