# SPDX-License-Identifier: Apache-2.0
"""The result of a key rotation when the lease holder does not return from its restart."""

from harness import eventually

from .suite import StoreTest


class RotationTakeover(StoreTest):
    def rotate(self, role, standbys):
        centre = self.centre(standbys=standbys)
        holder, config = centre.hosts[0], self.sandbox.path / "holder.json"
        config.write_text("{}")
        centre.launch(holder, f"--config={config}")
        holder.wait_for_log("meshd: ready")
        for standby in centre.hosts[1:]:
            centre.launch(standby)
            eventually(lambda: b"store_standbys 1" in holder.admin("GET", "/metrics").body, "the heartbeat")
        # The restart fails without this file, so the standby is certain to win the lease.
        config.unlink()
        return centre, holder.ctl("keys", "rotate", role, "--confirm=test", "--timeout=4", check=False)

    def assert_rotates(self, role, field):
        centre, result = self.rotate(role, standbys=1)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("This host no longer responds", result.stderr)
        centre.hosts[1].wait_for_log("meshd: ready")
        self.assertEqual(centre.hosts[1].admin("GET", "/v1/root").json()[field], 2)

    def test_a_standby_completes_the_rotation_of_a_key(self):
        self.assert_rotates("revoke", "version")

    def test_a_standby_completes_the_rotation_of_the_secret(self):
        self.assert_rotates("secret", "secret_epoch")

    def test_without_a_standby_the_rotation_is_unconfirmed(self):
        _, result = self.rotate("revoke", standbys=0)
        self.assertEqual(result.returncode, 1)
        self.assertIn("has not confirmed", result.stderr)
