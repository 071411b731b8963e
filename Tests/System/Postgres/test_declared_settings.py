# SPDX-License-Identifier: Apache-2.0
"""The restart for declared settings may hand the lease to a standby, which then needs them too."""

import pytest
from harness import eventually

from .suite import StoreTest


class DeclaredSettings(StoreTest):
    @pytest.mark.release
    def test_each_host_applies_them_when_it_has_the_lease(self):
        centre, first = self.serve(standbys=1)
        path = self.sandbox.path / "fleet.yaml"
        path.write_text("settings: {content.keep: 9}\nsites: {hq: {central: true, servers: [hq]}}\n")
        first.ctl("fleet", "apply", path, f"--keys={self.mesh.keys}")

        def has_applied(host):
            view = host.admin("POST", "/v1/ask/hq?question=settings").json()
            entry = {"name": "content.keep", "value": "9", "source": "the fleet"}
            return view.get("status") == "applied" and entry in view["settings"] and host

        holder = eventually(lambda: has_applied(centre.holder()), "the settings at the holder")
        holder.stop()
        eventually(lambda: has_applied(centre.holder(besides=holder)), "the settings after a takeover")
        for host in centre.hosts:
            self.assertEqual(host.log.read_text().count("Restarting to try"), 1)
