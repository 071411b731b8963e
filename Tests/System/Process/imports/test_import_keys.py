# SPDX-License-Identifier: Apache-2.0
"""An import checks the whole file before it writes, and reads a Shopify export as the manual says."""

import gzip
import itertools
import json
import os
import pty
import re
import shlex
import subprocess
import unittest
from pathlib import Path

from harness import ExitCode, Mesh, Sandbox

from .table_writers import Table, write

MANUAL = Path(__file__).parents[4] / "Sources/Documentation/Operations/Importing.md"
SHOPIFY = """\
Handle,Title,Option1 Value,Option2 Value,Option3 Value,Variant SKU,Variant Price,Variant Barcode,Image Src
ring,Ring,Gold,,,'001,9.00,'4006381333931,a.jpg
ring,,,,,,,,b.jpg
cap,Cap,Red,S,,,5.00,,c.jpg
cap,,Red,M,,,5.50,,
"""


def setUpModule():
    global sandbox, mesh, server, numbers
    sandbox = unittest.enterModuleContext(Sandbox())
    mesh = Mesh(sandbox)
    server = mesh.join("centre")
    server.start()
    numbers = itertools.count()
    (sandbox.path / "export.csv").write_text(SHOPIFY)


def namespace(merge="register"):
    name = f"n{next(numbers)}"
    mesh.namespace(server, name, merge)
    return name


def records(name):
    return {one["key"]: json.loads(one["text"]) for one in server.admin("GET", f"/v1/records/{name}").json()["records"]}


def run_import(*words, **stdin):
    command = [sandbox.programs / "meshctl", "import", *words, f"--data={server.data}"]
    result = subprocess.run(command, capture_output=True, cwd=sandbox.path, env=sandbox.env, timeout=60, **stdin)
    return result.returncode, result.stderr.decode()


class BadRows(unittest.TestCase):
    def assert_refused(self, name, file, message, **stdin):
        code, errors = run_import(name, file, "--key=sku", "--batch=1", **stdin)
        self.assertEqual((code, records(name)), (ExitCode.ERROR, {}), errors)
        self.assertRegex(errors, f"{message}.*\\n *0 rows were written")

    def test_a_late_row_without_a_key_writes_nothing_from_any_input(self):
        rows = [["sku", "name"], ["a", "Tea"], ["b", "Jam"], [None, "Salt"]]
        write([Table(sandbox.path / "t.xlsx", "xlsxwriter", rows)])
        text = b"sku,name\na,Tea\nb,Jam\n,Salt\n"
        for file, piped in (("t.xlsx", b""), ("-", text), ("-", gzip.compress(text))):
            with self.subTest(file=file, piped=piped):
                name = namespace()
                self.assert_refused(name, file, ":4: the key column 'sku' is empty; --skip-empty", input=piped)
                result = run_import(name, file, "--key=sku", "--skip-empty=sku", input=piped)
                self.assertEqual(result, (ExitCode.SUCCESS, "meshctl: rows skipped for an empty 'sku': 1\n"))
                self.assertEqual(list(records(name)), ["a", "b"])

    def test_a_rounded_key_writes_nothing_unless_it_is_allowed(self):
        write([Table(sandbox.path / "long.xlsx", "xlsxwriter", [["sku"], [1], [1234567890123450]])])
        (sandbox.path / "long.csv").write_text("sku\n1\n2.1E+11\n")
        for file, key in (("long.xlsx", "1234567890123450"), ("long.csv", "2.1E+11")):
            with self.subTest(file):
                name, copy = namespace(), namespace()
                self.assert_refused(name, file, f":3: the key '{re.escape(key)}' in 'sku' .*--allow-rounded-keys")
                self.assertEqual(run_import(name, file, "--key=sku", "--allow-rounded-keys")[0], ExitCode.SUCCESS)
                exported = server.ctl("export", name).stdout.encode()
                self.assertEqual(run_import(copy, "-", "--key=key", input=exported), (ExitCode.SUCCESS, ""))
                self.assertEqual(records(copy), {"1": {"sku": "1"}, key: {"sku": key}})

    def test_a_rounded_key_is_refused_as_a_json_number_too(self):
        file = sandbox.path / "rounded.ndjson"
        file.write_text('{"sku":1}\n{"sku":2.1E+11}\n')
        self.assert_refused(namespace(), file, r":2: the key '2\.1E\+11' in 'sku' .*--allow-rounded-keys")

    def test_what_the_server_would_refuse_is_found_first(self):
        (sandbox.path / "schema.json").write_text(json.dumps({"required": ["x"]}))
        for merge, row, message in (
            ("register", '{"sku":"b%2Fc","x":1}', "percent escape"),
            ("register", '{"sku":"b"}', "x is missing"),
            ("fields", '{"sku":"b","x":1,"":1}', "a field has no name"),
            ("log", '{"sku":"a","x":2}', "line 1 has the same key with another value"),
        ):
            with self.subTest(message):
                name = namespace(merge)
                server.ctl("namespace", "schema", name, "schema.json")
                self.assert_refused(name, "-", f":2: .*{message}", input=f'{{"sku":"a","x":1}}\n{row}'.encode())


class Identifiers(unittest.TestCase):
    def test_they_stay_text_unless_the_schema_or_the_index_says_number(self):
        name = namespace()
        (sandbox.path / "ids.json").write_text(json.dumps({"properties": {"trip_id": {"type": "integer"}}}))
        server.ctl("namespace", "schema", name, "ids.json")
        server.ctl("index", "create", name, "route_id:number")
        code, errors = run_import(name, "-", "--key=k", "--types", input=b"k,stop_id,trip_id,route_id\na,1,2,3\n")
        self.assertEqual(code, ExitCode.SUCCESS, errors)
        self.assertEqual(records(name), {"a": {"k": "a", "stop_id": "1", "trip_id": 2, "route_id": 3}})
        self.assertIn("--column 'stop_id:number'", errors)


class Shopify(unittest.TestCase):
    def test_the_commands_of_the_manual_give_products_and_variants(self):
        commands = re.findall(r"meshctl import (\w+) (export\.csv .*)", MANUAL.read_text().replace("\\\n", ""))
        for name, words in commands:
            mesh.namespace(server, name, "register")
            code, errors = run_import(name, *shlex.split(words), input=b"")
            self.assertEqual(code, ExitCode.SUCCESS, errors)
            self.assertNotIn("warning", errors)
        titles = {key: one["Title"] for key, one in records("products").items()}
        self.assertEqual(titles, {"cap": "Cap", "ring": "Ring"})
        fields = ("Variant SKU", "Variant Price", "Variant Barcode")
        self.assertEqual(
            {key: [one[field] for field in fields] for key, one in records("variants").items()},
            {"ring/Gold": ["001", 9, "4006381333931"], "cap/Red/S": ["", 5, ""], "cap/Red/M": ["", 5.5, ""]},
        )

    def test_a_row_that_replaces_a_fuller_one_needs_consent(self):
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        for answer, keys in (("no", []), ("yes", ["cap", "ring"]), (None, [])):
            with self.subTest(answer):
                name = namespace()
                if answer:
                    os.write(keyboard, f"{answer}\n".encode())
                stdin = terminal if answer else subprocess.DEVNULL
                code, errors = run_import(name, "export.csv", "--key=Handle", stdin=stdin)
                self.assertEqual((code, list(records(name))), (ExitCode.SUCCESS if keys else ExitCode.ERROR, keys))
                self.assertRegex(errors, r"csv:3: this row replaces line 2.*\(and 1 more like it\).*--skip-empty")
