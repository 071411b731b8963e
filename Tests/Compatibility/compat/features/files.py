# SPDX-License-Identifier: Apache-2.0
"""A shop with files that the centre lacks, one of them concurrent, and the uncollected chunks of a deleted file."""

from ..fixture import converge, photo, responses, upload, write
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre = mesh.join("centre")
    shop = mesh.join("shop", "s1")
    centre.start()
    mesh.namespace(centre, "photos", "register")
    shop.start("--mesh-seeds", centre.address)
    converge(centre, shop)
    stop(shop)
    uploads = {"centre": upload(centre, "photos/disputed", photo("centre"))}
    stop(centre)
    shop.start()
    uploads["shop"] = upload(shop, "photos/disputed", photo("shop"))
    upload(shop, "photos/unsent", photo("unsent"))
    upload(shop, "photos/empty", b"")
    upload(shop, "photos/deleted", photo("deleted"))
    write(shop, "DELETE", "photos/deleted")
    served = responses(shop, ["/v1/records/photos", *(f"/v1/files/photos/{key}" for key in ("unsent", "empty"))])
    stop(shop)
    mesh.save({"shop": served, "uploads": uploads}, "centre", "shop")
