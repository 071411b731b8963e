# SPDX-License-Identifier: Apache-2.0
"""The records that several archives share, and the responses that a release gives for them."""

import hashlib
from collections.abc import Iterable

from harness import Mesh, Server, eventually

NAMESPACES: dict[str, str] = {
    "menu": "register",
    "orders": "log",
    "stock": "counter",
    "products": "fields",
    "photos": "register",
}
READS: tuple[str, ...] = (
    *(f"/v1/records/{name}" for name in NAMESPACES),
    *(f"/v1/digest/{name}@all" for name in NAMESPACES),
    "/v1/records/menu/disputed?siblings=all",
    "/v1/records/menu?cents=lt.500&order=cents",
    "/v1/records/stock/shirt",
    "/v1/records/products/shirt",
    "/v1/files/photos/coat",
    "/v1/namespaces",
    "/v1/revocations",
    "/v1/tokens",
)


def write(server: Server, method: str, path: str, body: object = None, key: str | None = None) -> None:
    headers = {"Content-Type": "application/merge-patch+json"} if method == "PATCH" else {}
    response = server.http(method, f"/v1/records/{path}", body, headers | ({"Idempotency-Key": key} if key else {}))
    assert response.status < 300, response


def photo(label: str) -> bytes:
    """The content of a file of two chunks, which differ from each other and compress well."""
    return b"".join(f"{label} {block}".encode().ljust(1000, b"\xff") for block in range(70))


def upload(server: Server, path: str, content: bytes) -> str:
    """Store a file, and return the ID of the upload."""
    response = server.http("PUT", f"/v1/files/{path}", content, {"Content-Type": "image/jpeg"})
    assert response.status < 300, response
    return str(server.http("GET", f"/v1/records/{path}").json()["upload"])


def converge(*servers: Server) -> None:
    def roots(server: Server) -> frozenset[str]:
        digests = server.admin("GET", "/v1/digest").json()["digests"]
        return frozenset(digest["root"] for digest in digests if digest["scope"].endswith("@all"))

    eventually(lambda: len({roots(server) for server in servers}) == 1, "equal digests")


def populate(mesh: Mesh) -> list[Server]:
    centre, shop, stolen = mesh.join("centre"), mesh.join("shop", "s1"), mesh.join("stolen", "s2")
    sealed = mesh.join("sealed", "s1", sealed=True)
    centre.start()
    for server in (shop, stolen):
        server.start("--mesh-seeds", centre.address)
    for name, merge in NAMESPACES.items():
        mesh.namespace(centre, name, merge)
    centre.ctl("index", "create", "menu", "cents:number")
    shop.ctl("token", "create", "--name=till", "--allow=menu:r", "--out=till.token")
    (mesh.sandbox.path / "web").mkdir()
    (mesh.sandbox.path / "web/index.html").write_text("<h1>Menu</h1>")
    centre.ctl("content", "publish", "web", "web", f"--keys={mesh.keys}")
    for key, cents in {"soup": 450, "caf%C3%A9": 250, "steak": 1900, "deleted": 1}.items():
        write(centre, "PUT", f"menu/{key}", {"cents": cents})
    write(centre, "PUT", "menu/binary", bytes(range(256)))
    write(centre, "PUT", "products/shirt", {"name": "Shirt", "size": "M"})
    write(centre, "PUT", "orders/numbered?series=till", {"soup": 5}, "numbered")
    upload(centre, "photos/coat", photo("coat"))
    converge(centre, shop, stolen)
    write(stolen, "PUT", "orders/before-theft", {"soup": 1})
    converge(centre, shop, stolen)
    stolen.stop()
    centre.ctl("revoke", "stolen", f"--keys={mesh.keys}", "--confirm=stolen")

    # Each side writes while the other is down, so the writes are concurrent.
    shop.stop()
    write(centre, "PUT", "menu/disputed", {"cents": 600})
    write(centre, "PATCH", "products/shirt", {"size": None, "colour": "blue"})
    write(centre, "POST", "stock/shirt/increment", {"by": 100}, "delivery")
    centre.stop()
    shop.start("--mesh-seeds", centre.address)
    write(shop, "PUT", "menu/disputed", {"cents": 700})
    write(shop, "PATCH", "products/shirt", {"cents": 2500})
    write(shop, "POST", "stock/shirt/increment", {"by": -3}, "sale")
    write(shop, "DELETE", "menu/deleted")
    centre.start()
    sealed.start("--mesh-seeds", shop.address)
    converge(centre, shop, sealed)
    write(sealed, "PUT", "orders/sealed", {"soup": 2})
    servers = [centre, shop, sealed]
    eventually(lambda: all(server.http("GET", "/content/web/").status == 200 for server in servers), "the content")
    converge(*servers)
    return servers


def responses(server: Server, paths: Iterable[str] = READS) -> dict[str, object]:
    """The JSON at each path, or the hash of a file."""
    found: dict[str, object] = {}
    for path in paths:
        response = server.admin("GET", path)
        assert response.status == 200, (server.name, path, response)
        found[path] = hashlib.sha256(response.body).hexdigest() if path.startswith("/v1/files/") else response.json()
    return found
