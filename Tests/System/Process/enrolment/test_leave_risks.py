# SPDX-License-Identifier: Apache-2.0
"""`meshctl leave` asks before it takes the only copy of something away."""

from harness import eventually

from ..tooling.node import refusal


def test_a_shop_asks_only_about_content_that_was_published_at_it(centre):
    shop = centre.add("shop", "s1")
    for channel, audience in (("common", "all"), ("local", "site:s1")):
        centre.publish({"page": b"central"}, f"--to={audience}", channel=channel)
        shop.wait_for_body(f"/content/{channel}/page", b"central")
    shop.publish({"page": b"own"}, channel="own")
    risks = refusal(shop.attempt("leave"))
    assert "the files of own 1." in risks
    assert "only running server" in risks
    assert risks.count("risk: ") == 2
    assert "left the mesh" in shop.ctl("leave", "--yes").stderr


def test_a_central_server_asks_until_another_has_its_content(centre):
    centre.publish({"page": b"one"})
    assert "the files of web 1." in refusal(centre.attempt("leave"))
    second = centre.add("second", "hq", ticket=centre.mesh.ticket("second", "hq", central=True))
    second.wait_for_body("/content/web/page", b"one")
    eventually(lambda: "left the mesh" in centre.attempt("leave").stderr, "the departure without consent")


def test_a_check_that_is_refused_is_a_risk(centre):
    url = f"http://127.0.0.1:{centre.http_port}"
    result = centre.sandbox.run("meshctl", "leave", f"--url={url}", check=False)
    assert "risk: cannot check for discarded records" in refusal(result)
    assert "not confirmed" in result.stderr
