# SPDX-License-Identifier: Apache-2.0
"""A server enforces JSON Schemas on writes. Tests/Compatibility/Schemas compares it with other validators."""

import json
import unittest

from harness import TOP, Mesh, Sandbox, eventually

JSON = {"Content-Type": "application/json"}
PATCH = {"Content-Type": "application/merge-patch+json"}


def encoded(value):
    return value if isinstance(value, bytes) else json.dumps(value).encode()


class Schemas(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = mesh.join("centre")
        cls.server.start()
        mesh.namespace(cls.server, "values", "register")
        mesh.namespace(cls.server, "people", "fields")

    def define(self, schema, namespace="values"):
        response = self.server.admin("PUT", f"/v1/schemas/{namespace}", encoded(schema))
        self.assertEqual(response.status, 204, response.body)

    def put(self, value):
        return self.server.http("PUT", "/v1/records/values/k", encoded(value), JSON)

    def assert_refused(self, response, code, reason):
        self.assertEqual(response.json().get("code"), code, response.body)
        self.assertIn(reason, response.json()["detail"])

    def test_schema_generated_by_pydantic(self):
        schema = TOP / "Tests/Compatibility/Schemas/order.schema.json"
        self.server.ctl("namespace", "schema", "values", schema, "--yes")
        line = {"sku": "AB-17", "quantity": 2, "price": "12.50", "size": None}
        order = {"id": "1", "placed": "today", "lines": [line], "payment": {"kind": "card", "last4": "1234"}}
        self.assertIn(self.put(order).status, (200, 201))
        for change, reason in [
            ({"note": 7}, "note is number, not null or string"),
            ({"tags": ["a", "b", "a"]}, "tags[2] is a duplicate of element 0"),
            ({"payment": {"kind": "card"}}, "payment.last4 is missing"),
            ({"lines": [line | {"size": "M"}]}, 'lines[0].size is "M", not one of "S", "L"'),
            ({"lines": [line | {"price": "+."}]}, "lines[0].price does not match"),
            ({"lines": [line | {"colour": "red"}]}, "lines[0].colour is not allowed"),
        ]:
            with self.subTest(reason):
                self.assert_refused(self.put(order | change), "schema_violated", reason)

    def test_verdicts(self):
        for schema, valid, invalid in [
            ({"enum": []}, [], [1, {}]),
            ({"const": "S", "enum": ["S", "M"]}, ["S"], ["M"]),
            ({"const": "\u00e9"}, ["\u00e9"], ["e\u0301"]),
            ({"required": ["\u00e9"]}, [{"\u00e9": 1}], [{"e\u0301": 1}]),
            ({"type": "string"}, [b' \n"a"'], [b" 1"]),
            ({"pattern": "^.+$"}, ["a"], ["a\nb", "a\n", "a\rb"]),
            ({"pattern": r"^\S+$"}, ["a", "a" * 60_000], ["a\u00a0b"]),
            ({"pattern": r"^[\.-9]+$"}, ["4.5"], ["4-5"]),
            ({"pattern": r"^(?=.*\d)(?!.*\s).{4,}$"}, ["abc1"], ["abcd", "ab 1", "a1"]),
            ({"maximum": 2**63 - 1, "minimum": 2**63 - 2}, [2**63 - 1], [2**63, 2**63 - 3]),
            ({"const": 340123450000000017}, [b"3.40123450000000017e17"], [340123450000000024]),
            ({"multipleOf": 0.01}, [19.99, 0.07, 1e300, 0], [19.999, 1e-300]),
            ({"type": "integer"}, [1.0, b"10e-1"], [b"1.0000000000000000001"]),
            ({"$schema": "http://json-schema.org/draft-07/schema#", "maxLength": 1}, ["😀"], ["ab"]),
        ]:
            with self.subTest(schema):
                self.define(schema)
                self.assertEqual([value for value in valid if self.put(value).status not in (200, 201)], [])
                self.assertEqual([value for value in invalid if self.put(value).status != 422], [])

    def test_schemas_that_cannot_be_enforced(self):
        for schema, reason in [
            ({"$schema": "https://shop.example/dialect"}, "$schema 'https://shop.example/dialect' is not supported"),
            ({"properties": {"a": {"maxlength": 3}}}, "at /properties/a: the keyword 'maxlength'"),
            ({"$ref": "other.json"}, "refers to another document"),
            ({"$ref": "#/$defs/missing"}, "refers to no subschema"),
            ({"anyOf": [{"$ref": "#"}]}, "cycle"),
            ({"pattern": r"(a)\1"}, "backreferences"),
        ]:
            with self.subTest(reason):
                self.assert_refused(self.server.admin("PUT", "/v1/schemas/values", schema), "bad_schema", reason)

    def test_step_budget_gives_no_verdict(self):
        # 2^40 paths. Treating the exhausted budget as a mismatch would make `not` accept the value.
        levels = {f"d{n}": {"allOf": [{"$ref": f"#/$defs/d{n + 1}"}] * 2} for n in range(40)}
        self.define({"not": {"$ref": "#/$defs/d0"}, "$defs": levels | {"d40": True}})
        self.assert_refused(self.put(1), "limit", "steps")

    def test_recursive_union_stays_within_the_budget(self):
        options = [{"properties": {"inner": {"$ref": "#"}, "op": {"const": op}}} for op in "abc"]
        self.define({"oneOf": options})
        value = {"op": "c"}
        for _ in range(30):
            value = {"inner": value, "op": "c"}
        self.assertIn(self.put(value).status, (200, 201))

    def test_patch_must_leave_a_valid_value(self):
        address = {"required": ["street", "city"]}
        self.define({"required": ["name"], "properties": {"address": address}}, "people")

        def patch(key, value, headers=PATCH):
            return self.server.http("PATCH", f"/v1/records/people/{key}", encoded(value), headers)

        self.assert_refused(patch("a", {"age": 3}), "schema_violated", "after the patch, name is missing")
        self.assertEqual(patch("a", {"age": 3}, PATCH | {"If-Match": "*"}).status, 412)
        self.assertIn(patch("a", {"name": "A"}).status, (200, 201))
        self.assert_refused(patch("a", {"address": {"city": "X"}}), "schema_violated", "address.street is missing")
        self.assertEqual(patch("a", {"address": {"city": "X", "street": "Y"}}).status, 200)
        self.assertEqual(patch("a", {"address": {"city": "Z"}}).status, 200)
        self.assert_refused(patch("a", {"name": None}), "schema_violated", "name is missing")
        stored = self.server.http("GET", "/v1/records/people/a").json()
        self.assertEqual(stored, {"name": "A", "address": {"city": "Z", "street": "Y"}})

        def batch(*writes):
            return self.server.http("POST", "/v1/batch", {"namespace": "people", "writes": writes})

        age = {"op": "patch", "key": "b", "value": {"age": 3}}
        self.assertEqual(batch({"op": "put", "key": "b", "value": {"name": "B"}}, age).status, 200)
        self.assert_refused(batch({"op": "delete", "key": "b"}, age), "schema_violated", "name is missing")

        once = PATCH | {"Idempotency-Key": "birthday"}
        self.assertEqual(patch("a", {"age": 4}, once).status, 200)
        self.define(False, "people")
        self.assertEqual(patch("a", {"age": 4}, once).status, 200)

    def test_queries_use_the_same_expressions(self):
        self.define(True)
        self.server.ctl("index", "create", "values", "name")
        eventually(lambda: self.server.http("GET", "/v1/indexes/values").status == 200, "the index")
        for name in ("tea", "Coffee", "milk"):
            self.server.http("PUT", f"/v1/records/values/{name}", {"name": name})
        found = self.server.http("GET", "/v1/records/values?name=match.(?i)%5E(tea%7Ccoffee)$").json()
        self.assertEqual(sorted(record["key"] for record in found["records"]), ["Coffee", "tea"])
