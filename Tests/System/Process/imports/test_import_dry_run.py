# SPDX-License-Identifier: Apache-2.0
"""Dry runs of a batch and of an import predict the real run, and leave no trace."""

import itertools
import json
import random
import unittest

from harness import ExitCode, Mesh, Sandbox

DRY_RUN = "/v1/batch/dry-run"
EXPORTED = {"scope": "menu@all", "content_type": "application/json"}
SCHEMA = {"type": "object", "properties": {"price": {"type": "number"}}}


def setUpModule():
    global sandbox, mesh, server, numbers
    sandbox = unittest.enterModuleContext(Sandbox())
    mesh = Mesh(sandbox)
    server = mesh.join("centre")
    server.start()
    numbers = itertools.count()
    (sandbox.path / "schema.json").write_text(json.dumps(SCHEMA))


def namespace(merge="register", schema=False):
    name = f"n{next(numbers)}"
    mesh.namespace(server, name, merge)
    if schema:
        server.ctl("namespace", "schema", name, "schema.json")
    return name


def token(*grants):
    name = f"token{next(numbers)}"
    server.ctl("token", "create", f"--name={name}", f"--out={name}", *(f"--allow={one}" for one in grants))
    return name


def as_token(*grants):
    return f"--url=http://127.0.0.1:{server.http_port}", f"--token-file={token(*grants)}"


def stored(name):
    return server.admin("GET", f"/v1/records/{name}?limit=1000").json().get("records", [])


def ndjson(rows):
    return "".join((row if isinstance(row, str) else json.dumps(row)) + "\n" for row in rows)


def run_import(name, text, *flags):
    (sandbox.path / "rows").write_text(text)
    return server.ctl("import", name, "rows", "--key=sku", *flags, check=False)


def columns(count):
    return {f"c{n}": 1 for n in range(count)}


def nested(depth):
    return json.loads("[" * depth + "]" * depth)


class BatchDryRun(unittest.TestCase):
    def test_it_fails_as_the_batch_does(self):
        name, log, stock = namespace(schema=True), namespace("log"), namespace("counter")
        put = {"op": "put", "key": "a", "value": {}}
        for write in (
            put | {"value": {"price": "free"}},
            put | {"if_absent": True},
            put | {"if_match": "stale"},
            put | {"value": "x" * 66_000},
            put | {"ttl": "9999d"},
            put | {"namespace": log},
            put | {"namespace": stock},
            put | {"namespace": "missing"},
            {"namespace": stock, "op": "increment", "key": "a", "by": -1, "floor": 0},
        ):
            with self.subTest(str(write)[:100]):
                batch = {"namespace": name, "writes": [put, put | {"namespace": log}, write]}
                dry, real = (server.http("POST", to, batch, {"Idempotency-Key": "k"}) for to in (DRY_RUN, "/v1/batch"))
                self.assertGreaterEqual(real.status, 400)
                self.assertEqual(dry.json() | {"instance": ""}, real.json() | {"instance": ""})

    def test_it_uses_up_no_key_number_or_stock_and_is_not_audited(self):
        log, stock = namespace("log"), namespace("counter")
        server.ctl("increment", stock, "tea", "1")
        secret = (sandbox.path / token("*:w", "_operator:w")).read_text().strip()
        headers = {"Authorization": f"Bearer {secret}", "Idempotency-Key": "sale"}

        def sell(path, key):
            order = {"namespace": log, "op": "put", "key": key, "value": 1, "series": "till"}
            item = {"namespace": stock, "op": "increment", "key": "tea", "by": -1, "floor": 0}
            return server.http("POST", path, {"writes": [order, item]}, headers)

        self.assertEqual([sell(DRY_RUN, key).status for key in "ab"], [204, 204])
        self.assertEqual(stored(log), [])
        sale = sell("/v1/batch", "c").json()
        self.assertEqual((sale["sequences"], sale["numbers"][0]["number"], sale["values"]), ([1, 2], 1, [None, 0]))
        self.assertEqual([sell(DRY_RUN, key).status for key in "cd"], [204, 422])
        self.assertEqual(server.admin("GET", "/v1/events").body.count(b"POST /v1/batch"), 1)


class ImportDryRun(unittest.TestCase):
    def both(self, name, text, *flags):
        """Returns the real run, which must say what the dry run said, and which rows were written."""
        before = stored(name)
        dry = run_import(name, text, "--dry-run", *flags)
        self.assertEqual(stored(name), before)
        real = run_import(name, text, *flags)
        said = real.stderr.splitlines()[: -1 if real.returncode else None]
        self.assertEqual((dry.returncode, dry.stderr.splitlines()), (real.returncode, said))
        return real

    def test_both_runs_name_the_same_row_of_a_faulty_file(self):
        objects = {"register", "log", "fields"}
        faults = {
            "schema": (objects, lambda row, _: row | {"price": "free"}),
            "size": (objects, lambda row, _: row | {"note": "x" * 66_000}),
            "width": ({"fields"}, lambda row, _: row | columns(600)),
            "nameless field": ({"fields"}, lambda row, _: row | {"": 1}),
            "escape": (objects | {"counter"}, lambda row, _: row | {"sku": "a%2Fb"}),
            "syntax": (objects | {"counter"}, lambda *_: '{"sku":}'),
            "fraction": ({"counter"}, lambda row, _: row | {"value": 1.5}),
            "repeat": (set(), lambda _, first: first),
            "changed repeat": ({"log"}, lambda _, first: first | {"value": -1}),
            "stored": (set(), lambda *_: {"sku": "old", "value": 1}),
            "changed stored": ({"log"}, lambda *_: {"sku": "old", "value": 2}),
        }
        generator = random.Random(60)
        for merge in ("register", "log", "fields", "counter"):
            name = namespace(merge, schema=merge in objects)
            self.both(name, ndjson([{"sku": "old", "value": 1}]))
            for fault, (refusing, spoil) in faults.items():
                rows = [{"sku": f"{fault}/{n}", "value": n} for n in range(12)]
                at, batch = generator.randrange(1, 12), generator.choice((1, 4, 500))
                rows[at] = spoil(rows[at], rows[0])
                with self.subTest(fault, merge=merge, at=at, batch=batch):
                    result = self.both(name, ndjson(rows), f"--batch={batch}", "--yes")
                    code = ExitCode.ERROR if merge in refusing else ExitCode.SUCCESS
                    self.assertEqual(result.returncode, code, result.stderr)
                    self.assertEqual(f"meshctl: rows:{at + 1}: " in result.stderr, merge in refusing, result.stderr)

    def test_a_limit_is_named_before_any_row_is_written(self):
        name = namespace("fields")
        first = '{"sku":"a"}\n'
        for text, message in (
            (f"sku,x\na,\nb,{'x' * 65_519}\n", "rows:3: key 'b': the value has 65537 bytes; the limit is 65536"),
            (f"sku,x\na,\nb,{'x' * (1 << 20)}\n", "rows:3: the row is longer than 1 MiB"),
            (f"sku,x\na,\n{'b' * 513},\n", "512"),
            (first + ndjson([{"sku": "b"} | columns(512)]), "513 fields; the limit in a fields namespace is 512"),
            (first + ndjson([{"sku": "b", "x" * 256: 1}]), "256 bytes; the limit is 255"),
            (first + ndjson([{"sku": "b", "x": nested(29)}]), "the limit is 29 levels"),
            (first + ndjson([{"sku": "b", "x": nested(100)}]), "the limit is 29 levels"),
            (first + ndjson([EXPORTED | {"sku": "b", "value": {"x": "x" * 66_000}}]), "the value has 66009 bytes"),
        ):
            with self.subTest(message):
                self.assertIn(message, self.both(name, text, "--batch=1").stderr)
                self.assertEqual(stored(name), [])
        widest = {"sku": "b" * 512, "x" * 255: nested(28)} | columns(510)
        for text in (f"sku,x\nb,{'x' * 65_518}\n", ndjson([widest])):
            self.assertEqual(self.both(name, text).stdout, "1 records\n")

    def test_a_log_skips_the_exported_entries_that_it_has(self):
        name, rows = namespace("log"), []
        for member, body in (("text", '"é"'), ("base64", "MQ=="), ("value", {"x": 1}), ("text", "2")):
            rows.append(EXPORTED | {"sku": len(rows), member: body})
            result = self.both(name, ndjson(rows))
            self.assertEqual(result.stdout, f"{len(rows)} records\n", result.stderr)

    def test_rows_that_only_share_names_with_an_export_are_stored_whole(self):
        name = namespace()
        row = {"sku": "a", "key": "k", "value": 1, "scope": "shop", "content_type": "menu", "deleted": True}
        self.assertEqual(self.both(name, ndjson([row])).stderr, "")
        self.assertEqual(server.admin("GET", f"/v1/records/{name}/a").json(), row)

    def test_grants_and_the_destination_are_checked(self):
        name = namespace()
        for target, flags, message in (
            (name, as_token(f"{name}:a"), "rows:4: key 'a/1'"),
            (name, as_token(f"{name}:w:a/"), "rows:3: key 'b/1'"),
            (name, as_token("other:w"), f"{name}:w"),
            (name, ["--site=shop"], "shared between sites"),
            ("missing", [], "missing"),
        ):
            with self.subTest(message):
                result = self.both(target, "sku,x\na/1,1\nb/1,1\na/1,1\n", *flags)
                self.assertIn(message, result.stderr.partition("meshctl: ")[2])

    def test_a_repeated_import_restores_values_under_a_prefix_grant(self):
        name = namespace()
        flags = as_token(f"{name}:w:a/")
        for price in "121":
            run_import(name, f"sku,price\na/1,{price}\n", *flags)
            self.assertEqual(stored(name)[0]["value"]["price"], price)

    def test_the_site_and_the_first_repeated_key_are_named(self):
        mesh.namespace(server, "stock", "counter", "site")
        text = "sku,value\na,12\nb,1\na,30\n"
        self.assertRegex(run_import("stock", text, "--dry-run").stdout, "Site +the server's own")
        self.assertIn("rows:4: key 'a'", self.both("stock", text, "--yes").stderr)

    def test_without_a_server_or_a_write_grant_it_says_what_is_unchecked(self):
        name = namespace(schema=True)
        for flags, reason in ((as_token(f"{name}:r"), "read-only"), (["--data=stopped"], "cannot reach the server")):
            result = run_import(name, "sku,price\na,free\n", "--dry-run", *flags)
            self.assertEqual(result.returncode, ExitCode.SUCCESS, result.stderr)
            self.assertRegex(result.stderr, f"{reason}, so only the file is checked, not .*schema")
            self.assertIn("the limit is", run_import(name, f"sku,x\na,{'x' * 66_000}", "--dry-run", *flags).stderr)

    def test_keys_that_cannot_be_compared_need_consent(self):
        name = namespace()
        (sandbox.path / "many").write_text("sku,x\n" + "".join(f"{n},1\n" for n in range(140_000)))
        command = ["meshctl", "import", name, "many", "--key=sku", f"--data={server.data}"]
        result = sandbox.run(*command, env={"TMPDIR": "many/no"}, check=False)
        self.assertEqual(result.returncode, ExitCode.ERROR)
        self.assertIn("risk: many: could not check for duplicate keys", result.stderr)
        self.assertEqual(stored(name), [])

    def test_a_large_file_needs_no_temporary_directory(self):
        name = namespace()
        (sandbox.path / "rows").write_text("sku,x\n" + "".join(f"{n:02},{'x' * 9000}\n" for n in range(40)))
        sandbox.run("meshctl", "import", name, "rows", "--key=sku", f"--data={server.data}", env={"TMPDIR": "rows/no"})
        self.assertEqual([one["key"] for one in stored(name)], [f"{n:02}" for n in range(40)])
