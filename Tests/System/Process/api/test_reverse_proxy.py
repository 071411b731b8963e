# SPDX-License-Identifier: Apache-2.0
"""A server behind Debian's nginx, with its defaults and with the manual's example."""

import http.client
import re
import socket
from contextlib import closing, contextmanager

import pytest
from harness import TOP, eventually, free_port, request

MENU = "/v1/records/menu"
NAVIGATION = {"Upgrade-Insecure-Requests": "1"}


@contextmanager
def nginx(sandbox, port, servers):
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = "".join(f"{kind}_temp_path {kind};" for kind in kinds)
    (sandbox.path / "nginx.conf").write_text(
        f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {folders} {servers} }}"
    )
    command = ["/usr/sbin/nginx", "-p", sandbox.path, "-c", "nginx.conf", "-e", "stderr"]
    process = sandbox.spawn(*command, log=sandbox.path / "nginx.log")
    try:
        eventually(lambda: socket.create_connection(("127.0.0.1", port)), "nginx").close()
        yield
    finally:
        process.terminate()
        process.wait(60)


@pytest.fixture
def bearer(centre):
    token = centre.admin("POST", "/v1/tokens", {"name": "till", "allow": ["menu:w", "_content:r"]}).json()
    return {"Authorization": f"Bearer {token['secret']}"}


@pytest.fixture
def proxy(sandbox, centre):
    """The port of a bare `proxy_pass`, which also caches whatever it may under /cached/."""
    port, upstream = free_port(), f"http://127.0.0.1:{centre.http_port}"
    servers = f"""proxy_cache_path cache keys_zone=all:1m;
        server {{
            listen 127.0.0.1:{port};
            location / {{ proxy_pass {upstream}; }}
            location /cached/ {{ proxy_pass {upstream}/; proxy_cache all; proxy_cache_valid any 1m; }}
        }}"""
    with nginx(sandbox, port, servers):
        yield port


def test_feeds_and_live_queries_are_not_held_back(centre, proxy, bearer):
    centre.ctl("index", "create", "menu", "cents:number")
    for key, path, media in [
        ("soup", "/v1/changes?namespace=menu", "text/event-stream"),
        ("stew", "/v1/changes?namespace=menu", "application/x-ndjson"),
        ("tart", f"{MENU}?cents=gt.0", "text/event-stream"),
    ]:
        with closing(http.client.HTTPConnection("127.0.0.1", proxy, timeout=30)) as connection:
            connection.request("GET", path, headers=bearer | {"Accept": media})
            with connection.getresponse() as feed:
                assert (feed.status, feed.headers["Content-Type"]) == (200, media)
                centre.http("PUT", f"{MENU}/{key}", {"cents": 1})
                assert any(key.encode() in line for line in feed)


def test_a_cache_gives_nobody_the_response_to_another(centre, proxy, bearer):
    centre.ctl("index", "create", "menu", "cents:number")
    centre.http("PUT", f"{MENU}/soup", {"cents": 1})
    for path, status in (MENU, 200), (f"{MENU}/soup", 200), (f"{MENU}?cents=gt.0", 200), (f"{MENU}/none", 404):
        callers = [bearer, {"Authorization": "Bearer wrong"}, bearer]
        assert [request(proxy, "GET", f"/cached{path}", headers=one).status for one in callers] == [status, 401, status]
    for path in [MENU, "/v1/status", "/readyz", "/healthz", "/nowhere", "/" + "x" * 8000] * 3:
        assert centre.get(path).headers.get_all("Cache-Control") == ["no-store"], path


def test_no_proxy_passes_on_any_access_by_default(sandbox, centre, proxy):
    assert centre.get(MENU, {"X-Forwarded-Proto": "https"}).status == 401
    assert centre.get(MENU, {"Host": "localhost:9000"}).status == 200
    centre.stop()
    sandbox.use_default_loopback()
    centre.start("--http-hosts=shop.test")
    marks = [{"Host": "10.1.2.3"}, {"Host": "shop.test"}, {"Host": "localhost:9000"}, {"X-Forwarded-Proto": "https"}]
    for refused in request(proxy, "PUT", f"{MENU}/soup", 1), *(centre.get(MENU, mark) for mark in marks):
        assert refused.status == 401
    assert "must preserve Host" in request(proxy, "GET", "/content/web/", headers=NAVIGATION).json()["detail"]


@pytest.mark.root
def test_the_example_in_the_manual(sandbox, centre, bearer):
    manual = (TOP / "Sources/Documentation/Operations/Securing.md").read_text()
    servers, settings = re.search(r"```nginx\n(.*?)```\s*```yaml\n(.*?)```", manual, re.DOTALL).groups()
    (sandbox.path / "mesh.yaml").write_text(settings)
    sandbox.run("meshctl", "site", "certificate", "shop1", "--keys=keys", "--host=shop1.example", "--out=.")
    centre.publish({"index.html": b"Soup"})
    centre.stop()
    centre.http_port = 7373
    sandbox.use_default_loopback()
    centre.start("--config=mesh.yaml")
    eventually(lambda: centre.get("/content/web/", bearer).status == 200, "the page")
    api, pages = "https://shop1.example", "https://shop1.example:10443"
    client = ["/usr/bin/curl", "-sS", "--noproxy", "*", "--cacert", "keys/tls.crt", "--connect-to", "::127.0.0.1:"]
    token = f"-HAuthorization: {bearer['Authorization']}"

    def curl(*arguments):
        return sandbox.run(*client, *arguments).stdout

    with nginx(sandbox, 10443, servers.replace("/etc/mesh", str(sandbox.path))):
        assert "unauthorised" in curl(api + MENU)
        assert "<title>" in curl(f"{api}/ui")
        moved = curl("-HSec-Fetch-Mode: navigate", "-w%{redirect_url}", f"{api}/content/web/")
        assert (moved, curl(token, moved)) == (f"{pages}/content/web/", "Soup")
        for origin in api, pages:
            curl("-f", token, f"-HOrigin: {pages}", "-XPUT", "--json", "1", f"{origin}{MENU}/soup")
        (sandbox.path / "film").write_bytes(bytes(2 << 20))
        curl("-f", token, "-Tfilm", f"{api}/v1/files/menu/film")
        log = sandbox.path / "feed.log"
        sandbox.spawn(*client, "-N", token, f"{api}/v1/changes?namespace=menu", log=log)
        eventually(lambda: "soup" in log.read_text(), "the feed")
