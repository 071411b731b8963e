# SPDX-License-Identifier: Apache-2.0
"""A dump and a backup of a centre's PostgreSQL store, its data directory, and a shop that has a later write."""

from harness.pgcluster import Database, url_of
from harness.pgcluster.servers import NAME

from ..fixture import converge, populate, responses, write
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    database = Database(mesh.sandbox)
    database.start()
    try:
        mesh.central_flags = [f"--store-url={url_of(database)}"]
        centre, shop, sealed = populate(mesh)
        # The centre keeps this server's key in the database.
        vault = mesh.join("vault", "s3", sealed=True)
        vault.start("--mesh-seeds", centre.address)
        converge(centre, vault)
        stop(sealed, vault)
        expected = responses(centre)
        mesh.dump(database, NAME)
        centre.ctl("backup", "centre.backup", "--content")
        write(centre, "PUT", "orders/later", {"soup": 4})
        converge(centre, shop)
        stop(centre, shop)
    finally:
        database.stop()
    mesh.save({"centre": expected}, "dump.sql", "centre.backup", "centre", "shop", "vault")
