# SPDX-License-Identifier: Apache-2.0
"""Backups of a running centre, without and with a passphrase, and a shop that has what the centre wrote afterwards."""

from ..fixture import converge, populate, responses, write
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre, shop, sealed = populate(mesh)
    stop(sealed)
    expected = responses(centre)
    centre.ctl("backup", "centre.backup", "--content")
    passphrase = mesh.sandbox.path / "passphrase"
    passphrase.touch(0o600)
    passphrase.write_text("a throwaway passphrase\n")
    centre.ctl("backup", "encrypted.backup", "--content", f"--passphrase-file={passphrase}")
    write(centre, "PUT", "orders/later", {"soup": 4})
    write(centre, "DELETE", "menu/steak")
    converge(centre, shop)
    stop(centre, shop)
    mesh.save({"centre": expected}, "centre.backup", "encrypted.backup", "passphrase", "shop", "till.token")
