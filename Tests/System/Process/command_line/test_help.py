# SPDX-License-Identifier: Apache-2.0
"""The examples in meshctl's help, and the aliases of its flags."""

import json
import re
import shlex
import unittest

from harness import ExitCode, Mesh, Sandbox, Server, eventually

FILES = {
    "dishes.csv": "sku,name,cents\nsalad,salad,700\n",
    "menu.schema.json": '{"type":"object","required":["cents"]}',
}


class Help(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())

    def examples(self, command):
        """Return the example command lines as --help prints them."""
        text = self.sandbox.run("meshctl", *command.split(), "--help").stdout
        found = re.findall(r"^  (meshctl .*)", text.replace("\\\n", ""), re.MULTILINE)
        self.assertTrue(found, f"{command} has no example")
        return found

    def run_examples(self, server, *commands):
        env = {"MESH_DATA": str(server.data), "PATH": f"{self.sandbox.programs}:{self.sandbox.env['PATH']}"}
        lines = [line for command in commands for line in self.examples(command)]
        return "".join(self.sandbox.run("/bin/sh", "-c", line, env=env).stdout for line in lines)

    def test_every_command_is_listed_under_a_task(self):
        text = self.sandbox.run("meshctl", "--help").stdout
        self.assertIn("\nSETUP SUBCOMMANDS:\n  init ", text)
        self.assertNotIn("\nSUBCOMMANDS:", text)

    def test_the_data_examples_work(self):
        centre = Server(self.sandbox, "centre")
        for name, text in FILES.items():
            (self.sandbox.path / name).write_text(text)
        self.run_examples(centre, "init")
        centre.start()
        for name, merge in (("menu", "register"), ("orders", "log"), ("stock", "counter"), ("customers", "fields")):
            centre.ctl("namespace", "create", name, "--audience=all", "--writers=any", f"--merge={merge}")

        self.run_examples(centre, "put", "patch", "import", "namespace schema", "conflicts", "export")
        self.assertIn("retain 90d", self.run_examples(centre, "namespace set"))
        self.assertEqual(len((self.sandbox.path / "menu.ndjson").read_text().splitlines()), 2)
        self.assertEqual(self.run_examples(centre, "increment"), "20\n19\n")
        self.assertIn("index create menu cents:number name", self.run_examples(centre, "index suggest"))
        self.run_examples(centre, "index create", "statement create")
        eventually(
            lambda: centre.ctl("query", "menu", "name=eq.salad", check=False).returncode == ExitCode.SUCCESS,
            "the index",
        )
        for command in ("get", "list", "query", "sql", "statement run"):
            self.assertIn("soup", self.run_examples(centre, command), command)

        log = self.sandbox.path / "watch.log"
        self.sandbox.spawn(*shlex.split(self.examples("watch")[0]), f"--data={centre.data}", log=log)
        eventually(lambda: centre.ctl("put", "menu", "tea", '{"cents":1}') and '"tea"' in log.read_text(), "a change")
        self.run_examples(centre, "delete")
        self.assertEqual(centre.ctl("get", "menu", "soup", check=False).returncode, ExitCode.NOT_FOUND)

    def test_the_administration_examples_work(self):
        centre, shop = Server(self.sandbox, "centre"), Server(self.sandbox, "shop")
        (self.sandbox.path / "servers.csv").write_text("site,node\ns12,server1\n")
        self.run_examples(centre, "init", "mesh create", "completion", "ticket create", "ticket batch")
        centre.start()
        self.assertIn("s12/server1", self.run_examples(centre, "ticket list"))
        self.assertIn("server1 joined", self.run_examples(shop, "join"))

        # The example's seed does not exist, so a second ticket enrols the server that runs.
        shop = Server(self.sandbox, "server1")
        place = "--site=shop1", "--node=server1", f"--seed={centre.address}"
        centre.ctl("ticket", "create", *place, "--out=ticket", "--yes")
        shop.start("--join-ticket=ticket")
        eventually(lambda: "server1" in centre.ctl("peers", "-o", "name", check=False).stdout, "the link")
        self.assertIn("will be kept", self.run_examples(centre, "revoke"))
        self.run_examples(centre, "token create", "token extend", "token revoke")
        self.run_examples(centre, "trust export", "trust import", "ticket cancel")
        self.run_examples(centre, "keys status", "keys refresh", "keys rotate", "site certificate")
        self.assertIn("ssh root@hq1", self.run_examples(centre, "context"))

    def test_both_names_of_the_idempotency_key_identify_one_write(self):
        mesh = Mesh(self.sandbox)
        centre = mesh.join("centre")
        centre.start()
        mesh.namespace(centre, "stock", "counter")
        flags = ("--idempotency-key=a", "--name=a", "--idempotency-key=b")
        values = [centre.ctl("increment", "stock", "soup", "-1", flag).stdout for flag in flags]
        self.assertEqual(values, ["-1\n", "-1\n", "-2\n"])

    def test_obscure_flags_have_standard_aliases(self):
        for command, names in (
            ("meshctl get", {"authority", "ca-file"}),
            ("meshctl context add", {"authority", "ca-file"}),
            ("meshctl join", {"sealed", "encrypted"}),
            ("meshctl namespace schema", {"try", "dry-run"}),
            ("meshctl sql", {"seconds", "time-limit"}),
            ("meshctl keys rotate", {"also", "include"}),
            ("meshctl keys rotate", {"except", "exclude"}),
            ("meshd", {"content-patience", "content-activation-timeout"}),
        ):
            described = json.loads(self.sandbox.run(*command.split(), "--experimental-dump-help").stdout)["command"]
            flags = [{name["name"] for name in argument.get("names", [])} for argument in described["arguments"]]
            self.assertIn(names, flags, command)
