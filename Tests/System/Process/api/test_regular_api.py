# SPDX-License-Identifier: Apache-2.0
"""All routes treat headers, parameters, namespaces and sites alike. The routes come from the OpenAPI description."""

import http.client
import re
import unittest
from contextlib import closing
from urllib.parse import urlencode

from harness import Mesh, Sandbox, eventually
from harness.browser import open_page
from harness.sandbox import free_port
from harness.server import request

HEADERS = {
    "If-Match": '"0000"',
    "If-None-Match": "*",
    "If-Modified-Since": "Sun, 06 Nov 1994 08:49:37 GMT",
    "If-Unmodified-Since": "Sun, 06 Nov 1994 08:49:37 GMT",
    "If-Range": '"0000"',
    "Range": "bytes=0-1",
    "Idempotency-Key": "once",
    "Last-Event-ID": "00-1",
    "Prefer": "return=minimal",
    "Mesh-Origin": "till",
    "Mesh-Retry": "true",
    "Mesh-Partition": "p9",
    "Mesh-Misspelt": "1",
    "Mesh-Fencing-Token": "stock/fence=1",
}
CONDITIONS = ("If-Match", "If-None-Match", "If-Unmodified-Since", "Mesh-Fencing-Token")
# These only read, although they are posted.
POSTED_READS = {
    f"/v1/{path}" for path in ("query/{namespace}", "sql", "changes", "changes/backlog", "streams", "tokens/delegated")
}
# Values for the members that a body needs before the server looks at its namespace and site.
MEMBERS = {
    "by": 1,
    "follow": False,
    "writes": [{"op": "put", "key": "k", "value": 1}],
    "keys": ["k"],
    "instance": "a",
    "name": "app",
    "allow": ["stock:r"],
}


class Operation:
    def __init__(self, method, path, description, schemas):
        self.method, self.path, self.name = method.upper(), path, f"{method.upper()} {path}"
        self.query = {one["name"] for one in description["parameters"] if one["in"] == "query"}
        self.headers = {one["name"] for one in description["parameters"] if one["in"] == "header"}
        content = description.get("requestBody", {}).get("content", {})
        self.type = next(iter(content), None)
        schema = content.get(self.type, {}).get("schema", {})
        self.members = set(schemas.get(schema.get("$ref", "").split("/")[-1], schema).get("properties", {}))

    def takes(self, name):
        return f"{{{name}}}" in self.path or bool({name, name + "s"} & (self.query | self.members))

    def send(self, server, headers=None, extra=None, **subjects):
        """Send a well-formed request that names the subjects, such as site="a", wherever the route takes them."""
        path = re.sub("{(.*?)}", lambda match: subjects.get(match[1], "k"), self.path)
        query = {name: value for name, value in (subjects | {"follow": "false"}).items() if name in self.query}
        members = MEMBERS | subjects | {name + "s": [value] for name, value in subjects.items()}
        body = {name: value for name, value in members.items() if name in self.members} if self.type else None
        fields = {"Content-Type": self.type} if self.type else {}
        if "Idempotency-Key" in self.headers:
            fields["Idempotency-Key"] = self.name
        target = f"{path}?{urlencode(query | (extra or {}))}"
        return request(server.data / "admin.sock", self.method, target, body, fields | (headers or {}))


def outcome(response):
    return response.status, response.json()["code"] if response.status >= 400 else None


class RegularAPI(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        mesh = Mesh(cls.sandbox)
        cls.centre, cls.shop = centre, shop = mesh.join("centre"), mesh.join("a", "shop1")
        cls.content_port = free_port()
        centre.start(f"--content-listen=127.0.0.1:{cls.content_port}", "--content-open=true", "--http-hosts=hq.example")
        for name, merge in (("stock", "register"), ("orders", "log"), ("seats", "counter"), ("items", "fields")):
            mesh.namespace(centre, name, merge, audience="site")
        mesh.namespace(centre, "north", "register", audience="group:north")
        mesh.namespace(centre, "prices", "register", writers="central")
        centre.admin("PUT", "/v1/schemas/items", {"properties": {"cents": {"type": "integer"}}})
        for name in ("north", "stock"):
            centre.admin("PUT", f"/v1/indexes/{name}", {"fields": ["values:number"]})
        cls.token = centre.admin("POST", "/v1/tokens", {"name": "till", "allow": ["stock:w"]}).json()["secret"]
        shop.start(f"--mesh-seeds={centre.address}")
        for path in ("/v1/indexes/stock", "/v1/schemas/items", "/v1/records/prices"):
            eventually(lambda path=path: shop.http("GET", path).status == 200, path)
        shop.wait_until_caught_up()
        document = shop.http("GET", "/v1/openapi.json").json()
        cls.operations = [
            Operation(method, path, description, document["components"]["schemas"])
            for path, methods in document["paths"].items()
            for method, description in methods.items()
        ]

    def taking(self, subject, but):
        found = [one for one in self.operations if one.takes(subject) and one.name not in but]
        self.assertGreater(len(found), 10)
        return found

    def test_no_route_ignores_a_header_silently(self):
        self.assertGreater(len(self.operations), 50)
        for operation in self.operations:
            changes = operation.method != "GET" and operation.path not in POSTED_READS
            undeclared = sorted(HEADERS.keys() - operation.headers)
            refused = [name for name in undeclared if changes and name in (*CONDITIONS, "Mesh-Misspelt")]
            ignored = [name for name in undeclared if name not in refused]
            # A response has at most eight warnings.
            for names in [ignored[::2], ignored[1::2], *([name] for name in refused)]:
                with self.subTest(operation.name, headers=names):
                    # Every route refuses Content-Range after the check, so the walk carries nothing out.
                    headers = {name: HEADERS[name] for name in names} | {"Content-Range": "bytes 0-0/2"}
                    response = operation.send(self.shop, headers)
                    if names == ["Mesh-Misspelt"] and changes:
                        self.assertIn("mesh-misspelt is unknown", response.json()["detail"].lower())
                    elif names[0] in refused:
                        self.assertEqual(outcome(response), (400, "bad_condition"))
                    else:
                        self.assertEqual(outcome(response), (400, "bad_request"))
                        warnings = response.headers.get("Mesh-Warning", "")
                        self.assertCountEqual(re.findall("ignored (.*?) because", warnings), names)

    def test_every_route_refuses_an_unknown_parameter_and_a_compressed_body(self):
        self.centre.admin("PUT", "/v1/statements/k", {"sql": "SELECT key FROM stock"})
        for operation in self.operations:
            with self.subTest(operation.name):
                response = operation.send(self.centre, extra={"misspelt": "1"}, namespace="stock")
                self.assertEqual(response.status, 400)
                self.assertIn("misspelt", response.json()["detail"])
                if operation.type:
                    response = operation.send(self.centre, {"Content-Encoding": "gzip"})
                    self.assertEqual(outcome(response), (415, "encoding_refused"))

    def test_every_route_refuses_an_unknown_namespace(self):
        for operation in self.taking("namespace", but={"PUT /v1/namespaces/{namespace}"}):
            with self.subTest(operation.name):
                # The centre has no consumers.
                server = self.shop if operation.path == "/v1/leases/{name}/events" else self.centre
                self.assertEqual(outcome(operation.send(server, namespace="stok")), (404, "unknown_namespace"))

    def test_every_route_refuses_the_records_of_another_group(self):
        # Every server holds the definitions of all namespaces, and only the centre changes them.
        definitions = re.compile(r".* /v1/(namespaces|schemas|erasure-previews)|(PUT|DELETE) /v1/indexes")
        for operation in self.taking("namespace", but={o.name for o in self.operations if definitions.match(o.name)}):
            with self.subTest(operation.name):
                self.assertEqual(outcome(operation.send(self.shop, namespace="north")), (403, "forbidden"))
        self.assertEqual(self.shop.admin("POST", "/v1/sql", {"sql": "SELECT count(*) FROM north"}).status, 400)

    def test_every_route_refuses_another_site_and_a_malformed_one(self):
        for operation in self.taking("site", but={"GET /v1/peers"}):  # It filters servers, not records.
            with self.subTest(operation.name):
                self.assertEqual(operation.send(self.shop, namespace="stock", site="shop2").status, 403)
                response = operation.send(self.centre, namespace="stock", site="no site")
                self.assertEqual(response.status, 400)
                self.assertIn("not a valid site name", response.json()["detail"])
        for path in ("/v1/changes?follow=false&", "/v1/conflicts?", "/v1/records/stock?total=true&"):
            self.assertEqual(outcome(self.shop.http("GET", path + "site=shop2")), (403, "forbidden"), path)

    def test_a_feed_that_can_still_deliver_is_served_with_a_warning(self):
        response = self.shop.http("POST", "/v1/changes", {"namespaces": ["stock", "north"], "follow": False})
        self.assertEqual(response.status, 200)
        self.assertIn("north@group/north", response.headers.get("Mesh-Warning", ""))
        sites = [f"shop{number}" for number in range(4096)]
        for named, status in ((sites, 200), (sites[2:], 403)):
            response = self.shop.http("POST", "/v1/changes", {"namespaces": ["stock"], "sites": named, "follow": False})
            self.assertEqual((response.status, "Mesh-Warning" in response.headers), (status, status == 200))
        with closing(http.client.HTTPConnection("127.0.0.1", self.shop.http_port, timeout=60)) as connection:
            connection.request("GET", "/v1/changes?namespace=later")
            stream = connection.getresponse()
            self.assertEqual(stream.status, 200)
            self.assertIn("unknown namespace 'later'", stream.headers.get("Mesh-Warning", ""))

    def test_warnings_appear_only_for_what_was_ignored(self):
        def warning(*arguments):
            response = self.centre.http(*arguments)
            self.assertLess(response.status, 300)
            return response.headers.get("Mesh-Warning", "")

        honoured = {"Idempotency-Key": "w", "If-None-Match": "*", "Mesh-Origin": "till", "Accept": "*/*"}
        self.assertEqual(warning("PUT", "/v1/records/stock/w?site=hq", 1, honoured | {"Mesh-Audit": "1"}), "")
        self.assertEqual(warning("GET", "/v1/root", None, {"Prefer": "return=minimal"}), "")
        self.assertEqual(warning("GET", "/v1/records/stock?site=hq&total=true", None, {"If-None-Match": '"0"'}), "")
        for name, value in (("If-None-Match", '"0"'), ("If-Match", '"0"'), ("Accept", "text/event-stream")):
            self.assertEqual(warning("GET", "/v1/records/stock", None, {name: value}).count(name), 1)
        self.assertIn("the body", warning("DELETE", "/v1/records/stock/w", {}))
        self.assertRegex(warning("PUT", "/v1/records/stock/w?site=shop9", 1, {"Range": "bytes=0-"}), "shop9.*Range")

    def test_a_conditional_batch_changes_nothing(self):
        batch = {"namespace": "stock", "writes": [{"op": "put", "key": "guarded", "value": 1}]}
        response = self.shop.http("POST", "/v1/batch", batch, {"If-Match": '"0000"'})
        self.assertEqual(self.shop.http("GET", "/v1/records/stock/guarded").status, 404)
        self.assertRegex(response.json()["detail"], "if_match.*if_absent")

    def test_an_error_names_its_write(self):
        put, add = {"op": "put", "value": {}}, {"op": "increment", "namespace": "seats"}
        # The namespaces alternate, so an index within one of them would be wrong.
        before = [put | {"namespace": name, "key": "k"} for name in ("orders", "stock", "items")]
        before += [add | {"key": "k", "by": 1}]
        for code, write in (
            ("bad_json", put | {"colour": 1}),
            ("bad_json", put | {"if_absent": "yes"}),
            ("bad_json", {"op": "put", "text": "{", "content_type": "application/json"}),
            ("bad_op", {"op": "move"}),
            ("bad_body", {"op": "put"}),
            ("bad_key", put | {"key": "a//b"}),
            ("bad_condition", put | {"if_match": "0", "if_absent": True}),
            ("unknown_namespace", put | {"namespace": "stok"}),
            ("forbidden", put | {"namespace": "north"}),
            ("not_granted", put | {"namespace": "prices"}),
            ("limit", put | {"value": "x" * 70_000}),
            ("precondition_failed", put | {"if_absent": True}),
            ("exists", put | {"namespace": "orders"}),
            ("wrong_merge", put | {"namespace": "seats"}),
            ("bad_amount", add | {"by": 0}),
            ("floor", add | {"by": -2, "floor": 0}),
            ("bad_fields", {"op": "patch", "namespace": "items", "value": []}),
            ("schema_violated", put | {"namespace": "items", "value": {"cents": "x"}}),
            ("schema_violated", {"op": "patch", "namespace": "items", "value": {"cents": "x"}}),
        ):
            with self.subTest(code, write=str(write)[:80]):
                key = write.get("key", "k")
                batch = {"namespace": "stock", "writes": [*before, write | {"key": key}, put | {"key": "last"}]}
                problem = self.shop.http("POST", "/v1/batch", batch, {"Idempotency-Key": code}).json()
                self.assertEqual((problem["code"], problem.get("write"), problem.get("key")), (code, 4, key))
                self.assertRegex(problem["detail"], "^write 4: (?!write)")
        self.assertNotIn("write", self.shop.http("POST", "/v1/batch", {"writes": before, "colour": 1}).json())

    def test_errors_name_the_cause_or_the_remedy(self):
        for arguments, detail in (
            (("POST", "/v1/sql", {"sql": "SELEC 1"}), "syntax error"),
            (("POST", "/v1/sql", {"sql": "SELECT * FROM orders"}), "meshctl index create"),
            (("PUT", "/v1/records/stock/large", bytes(70_000)), "/v1/files/"),
            (("GET", "/v1/namespaces?a=1"), "takes no parameters"),
            (("GET", "/v1/records/stock?nme=eq.a"), "the field 'nme'"),
            (("POST", "/v1/query/stock", {"order": []}), "sort"),
        ):
            with self.subTest(detail):
                self.assertIn(detail, self.shop.admin(*arguments).json()["detail"])

    def test_lists_and_queries_can_omit_values(self):
        self.shop.http("PUT", "/v1/records/stock/v/1", {"values": 3, "note": "hidden"})
        path = "/v1/records/stock?prefix=v/&values="
        for response in (
            self.shop.http("GET", path + "false"),
            self.shop.http("GET", path + "false", headers={"Accept": "application/x-ndjson"}),
            self.shop.http("GET", path + "false&total=true"),
            self.shop.http("POST", "/v1/query/stock", {"values": False}),
        ):
            self.assertIn(b'"key":"v/1"', response.body)
            self.assertNotIn(b"hidden", response.body)
        for rest in ("true", "gt.1&values=lt.5"):  # A field can have the parameter's name.
            self.assertIn(b"hidden", self.shop.http("GET", path + rest).body)
        for rest in ("no", "no&total=true", "false&select=note"):
            self.assertEqual(outcome(self.shop.http("GET", path + rest)), (400, "bad_values"))

    def test_pages_of_the_site_need_only_a_token(self):
        api, content = self.centre.http_port, self.content_port
        for origin, allowed in (
            (f"http://hq.example:{api}", True),
            (f"http://hq.example:{content}", True),
            (f"http://127.0.0.1:{content}", True),
            (f"https://hq.example:{api}", False),
            (f"http://other.example:{content}", False),
            ("http://hq.example", False),
        ):
            with self.subTest(origin):
                headers = {"Origin": origin, "Cookie": f"mesh_token={self.token}"}
                self.assertEqual(self.centre.http("GET", "/v1/records/stock", headers=headers).status, 403)
                headers["Authorization"] = f"Bearer {self.token}"
                response = self.centre.http("GET", "/v1/records/stock", headers=headers)
                self.assertEqual(response.status, 200 if allowed else 403)
                self.assertEqual(response.headers["Access-Control-Allow-Origin"], origin if allowed else None)

    def test_a_page_on_the_content_port_finds_the_api(self):
        page = self.sandbox.path / "page"
        page.mkdir()
        (page / "index.html").write_text(
            """<script type="module">
            try {
              const { Site } = await import('/client.js');
              const site = new Site({ token: location.hash.slice(1) });
              await site.put('stock', 'page', 7, { site: 'hq' });
              console.log(`RESULT ${(await site.get('stock', 'page')).value} END`);
            } catch (error) { console.log(`RESULT ${error} END`); }
            </script>"""
        )
        self.centre.ctl("content", "publish", "page", page, "--keys=keys")
        eventually(lambda: request(self.content_port, "GET", "/content/page/").status == 200, "the page")
        url = f"http://127.0.0.1:{self.content_port}/content/page/#{self.token}"
        log = self.enterContext(open_page(self.sandbox, url))
        self.assertEqual(eventually(lambda: re.search("RESULT (.*) END", log.read_text()), "the result", 120)[1], "7")


class NewServer(unittest.TestCase):
    def test_sql_errors_name_their_cause_before_any_index_exists(self):
        server = Mesh(self.enterContext(Sandbox())).join("centre")
        server.start()
        for sql, detail in (("SELEC 1", "syntax error"), ("SELECT * FROM orders", "meshctl index create")):
            self.assertIn(detail, server.ctl("sql", sql, check=False).stderr)
