# SPDX-License-Identifier: Apache-2.0
"""Behaviour that clients and scripts written for release bf53ad9 rely on."""

import json
import unittest

from harness import ExitCode, Mesh, Sandbox, eventually


class LegacyClients(unittest.TestCase):
    def setUp(self) -> None:
        self.mesh = Mesh(self.enterContext(Sandbox()))
        self.centre = self.mesh.join("centre")

    def test_the_legacy_setting_restores_response_formats(self) -> None:
        centre = self.centre
        centre.start("--http-legacy")
        self.mesh.namespace(centre, "menu", "register")
        batch = {"namespace": "menu", "writes": [{"op": "put", "key": "a", "text": "1"}]}
        self.assertEqual(centre.http("POST", "/v1/batch", batch).json()["durable_on"], ["centre"])
        feed = centre.http("GET", "/v1/changes?follow=false", headers={"Accept": "application/x-ndjson"})
        (change,) = [json.loads(line) for line in feed.body.splitlines() if line]
        self.assertEqual(change["content_type"], "application/json")
        events = centre.http("GET", "/v1/changes?follow=false").body.decode()
        self.assertIn(f"id: {change['cursor']}\nevent: change", events)

    def test_digests_have_the_incarnation_field(self) -> None:
        self.centre.start()
        self.mesh.namespace(self.centre, "menu", "register")
        log = self.centre.http("GET", "/v1/digest").json()["digests"][0]["logs"][0]
        self.assertEqual(log["incarnation"], log["life"])

    def test_a_script_replaces_only_a_fully_named_edge_server_unconfirmed(self) -> None:
        self.centre.start()
        self.mesh.join("till", "s1").start("--mesh-seeds", self.centre.address)
        eventually(lambda: "till" in self.centre.ctl("peers", check=False).stdout, "the link")
        for name, code in (("till", ExitCode.ERROR), ("hq/centre", ExitCode.ERROR), ("s1/till", ExitCode.SUCCESS)):
            self.assertEqual(self.centre.ctl("replace", name, "--out=ticket", check=False).returncode, code, name)
        self.assertIn("the last server of s1", self.centre.ctl("revoke", "till", "--dry-run").stderr)
