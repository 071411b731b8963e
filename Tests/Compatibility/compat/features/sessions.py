# SPDX-License-Identifier: Apache-2.0
"""The sessions of paired phones: one of the admin socket, one of a token, and one that is revoked."""

import time

from harness import free_port

from ..fixture import responses
from ..released import bearer
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre = mesh.join("centre")
    url = f"http://shop.test:{centre.http_port}"
    centre.start(f"--content-listen=127.0.0.1:{free_port()}", "--http-hosts=shop.test", f"--http-urls={url}")
    mesh.namespace(centre, "menu", "register")
    centre.ctl("put", "menu", "soup", "tomato")
    parent = centre.admin("POST", "/v1/tokens", {"name": "parent", "allow": ["_operator:r", "menu:w"]}).json()
    offers = {name: centre.admin("POST", "/v1/pairings", {"name": name, "days": 30}) for name in ("manager", "revoked")}
    offers["child"] = centre.http("POST", "/v1/pairings", {"name": "child"}, bearer(parent["secret"]))
    codes = {name: offer.json()["links"][0]["url"].split("#pair=")[1] for name, offer in offers.items()}
    sessions = {name: centre.http("POST", "/v1/pair", {"code": code}).json() for name, code in codes.items()}
    centre.ctl("session", "revoke", sessions["revoked"]["name"])
    served = responses(centre, ["/v1/pairings", "/v1/tokens"])
    stop(centre)
    secrets = {name: session["secret"] for name, session in sessions.items()}
    mesh.save({"centre": served, "secrets": secrets, "time": time.time()}, "centre")
