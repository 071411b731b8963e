# SPDX-License-Identifier: Apache-2.0
"""Queries, search and SQL over the kinds of data that shops have."""

import csv
import io
import itertools
import json
import re
import shlex
import sqlite3
import unittest
from contextlib import closing, suppress
from urllib.parse import quote

from harness import ExitCode, Mesh, Sandbox, eventually, request

# As an import without types stores them.
PRODUCTS = {
    "00417": {"ean": "0012345678905", "name": "Crème fraîche", "price": "2.49", "active": "true"},
    "00418": {"ean": "4006381333931", "name": "Müsli, fein", "price": "12.90", "active": "false"},
    "00419": {"ean": "0000096385074", "name": "Espresso machine", "price": "1299.00", "active": "true"},
    "00420": {"ean": "5901234123457", "name": "Jalapeño dip", "price": "0.10", "active": "true"},
}


def column(field, *values):
    return {str(number): {field: value} for number, value in enumerate(values)}


class QueryCase(unittest.TestCase):
    numbers = itertools.count()

    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = cls.mesh.join("centre")
        cls.server.start()

    def load(self, records, *index, merge="register"):
        """Store records in a new namespace, which the other helpers then use."""
        self.name = f"n{next(self.numbers)}x"
        self.mesh.namespace(self.server, self.name, merge)
        writes = [{"op": "put", "key": key, "value": value} for key, value in records.items()]
        for start in range(0, len(writes), 1000):
            batch = {"namespace": self.name, "writes": writes[start : start + 1000]}
            self.assertLess(self.server.http("POST", "/v1/batch", batch).status, 300)
        if index:
            self.index(*index)

    def index(self, *words):
        return self.server.ctl("index", "create", self.name, *words, "--yes").stderr

    def ask(self, query, server=None):
        """Send URL parameters or a JSON query, and wait for the index."""
        if isinstance(query, str):
            call = ("GET", f"/v1/records/{self.name}?{quote(query, safe='=&')}")
        else:
            call = ("POST", f"/v1/query/{self.name}", query)
        return eventually(lambda: (found := (server or self.server).http(*call)).status != 503 and found, "the index")

    def keys(self, query, server=None):
        response = self.ask(query, server)
        self.assertEqual(response.status, 200, response.body)
        return [record["key"] for record in response.json()["records"]]

    def warnings(self, query):
        return [(one["code"], one["field"], one.get("count")) for one in self.ask(query).json().get("warnings", [])]

    def sql(self, statement, *arguments, check=True):
        return self.server.ctl("sql", statement.replace("$N", self.name), *arguments, check=check)

    def rows(self, statement, *arguments):
        return json.loads(self.sql(statement, *arguments, "-o", "json").stdout)["rows"]


class Values(QueryCase):
    def test_meshctl_prints_every_form_of_zero(self):
        self.load({}, "n:number")
        body = b'{"n":1,"zeros":[0E-8,0e5,1e-400,-0.0]}'
        self.server.http("PUT", f"/v1/records/{self.name}/a", body, {"Content-Type": "application/json"})
        eventually(lambda: self.keys("n=eq.1"), "the record")
        self.assertIn("[0,0,0,-0]", self.server.ctl("query", self.name, "n=eq.1", "-o", "ndjson").stdout)
        self.assertEqual(self.sql("SELECT 1e999 FROM $N", "--no-headers").stdout.strip(), "-")

    def test_advised_index_answers_the_query(self):
        records = {key: value | {"tags": [key, "x"], "Net Price, €": value["price"]} for key, value in PRODUCTS.items()}
        self.load(records)
        for query, expected in [
            ("price=lt.5", ["00417", "00420"]),
            ('order="Net Price, €".desc', ["00419", "00418", "00417", "00420"]),
            ({"selector": {"ean": 4006381333931}}, ["00418"]),
            ({"selector": {"active": False}}, ["00418"]),
            ({"selector": {"tags": {"$in": ["00419"]}}}, ["00419"]),
            ("text=jalapeno", ["00420"]),
        ]:
            advice = re.search(r"meshctl (.*)\)$", self.ask(query).json()["detail"])[1]
            self.server.ctl(*shlex.split(advice))
            self.assertEqual(self.keys(query), expected, advice)
        self.assertEqual(self.rows("SELECT max(price) FROM $N WHERE active"), [[1299]])
        self.assertEqual(self.server.ctl("index", "suggest", self.name, "price=lt.5").stdout, "")

    def test_codes_keep_their_digits(self):
        self.load(PRODUCTS, "ean:text")
        self.assertEqual(self.rows("SELECT key FROM $N WHERE ean = ?", "4006381333931"), [["00418"]])
        self.assertEqual(self.rows("SELECT ean FROM $N WHERE key = ?", "00417"), [["0012345678905"]])
        self.assertEqual(self.keys("_key=gt.00417"), ["00418", "00419", "00420"])
        self.load(column("sscc", 340123450000000011, 340123450000000012))
        for field in ("sscc", "sscc:text", "sscc:number"):
            self.index(field)
            self.assertEqual(self.keys("sscc=eq.340123450000000012"), ["1"])
            self.assertIn("340123450000000012", self.sql("SELECT sscc FROM $N WHERE key = '1'").stdout)
        self.assertEqual(self.rows("SELECT key FROM $N WHERE sscc = ?", "340123450000000012"), [["1"]])

    def test_booleans(self):
        self.load({"a": {"paid": True, "cents": 300}, "b": {"paid": False, "cents": 40}}, "paid", "cents")
        self.assertEqual((self.keys("paid=eq.true"), self.keys("paid=neq.true")), (["a"], ["b"]))
        self.assertEqual(self.rows("SELECT sum(cents) FROM $N WHERE paid = true"), [[300]])
        self.assertEqual(self.rows("SELECT sum(cents) FROM $N WHERE NOT paid"), [[40]])
        self.server.ctl("statement", "create", "paid", f"SELECT paid FROM {self.name} WHERE paid = ?", "--parameter=p")
        self.assertIn(b'"rows":[[true]]', self.server.http("GET", "/v1/statements/paid?p=true").body)

    def test_invalid_values_are_null_and_reported(self):
        self.load(column("price", "1,299.00", "$4.50", " 2.50", "3.00 ", ""), "price:number")
        self.assertEqual(self.warnings("price=gt.0"), [("invalid_value", "price", 2)])
        # The command warns only if the index is complete within a second, which it now is.
        self.assertRegex(self.index("price:number"), "2 records .*'price' is not a number")
        self.assertEqual(self.keys("price=is.invalid"), ["0", "1"])
        self.assertEqual(self.keys("price=is.null"), ["0", "1", "4"])
        self.assertEqual(self.rows("SELECT avg(price), max(price) FROM $N"), [[2.75, 3]])
        self.assertIn("'price'", self.server.ctl("query", self.name, "price=gt.0").stderr)
        for flags in ([], ["--csv"]):
            self.assertIn("'price'", self.sql("SELECT sum(price) FROM $N", *flags).stderr)
        self.assertEqual(self.sql("SELECT key FROM $N").stderr, "")
        for key in "01":
            self.server.http("PUT", f"/v1/records/{self.name}/{key}", {"price": 1})
        self.assertEqual(self.warnings("price=gt.0"), [])
        self.assertEqual(self.warnings("price=eq.4,50"), [("invalid_operand", "price", None)])

    def test_text_that_sorts_unexpectedly_is_reported(self):
        self.load(column("since", "25.11.2019", "04/12/2026", "2026-07-01"), "since")
        self.assertEqual(self.warnings("since=gte.2026-06-01"), [("local_date", "since", 2)])
        self.load(PRODUCTS, "price")
        self.assertEqual(self.keys("price=lt.5"), ["00417", "00420"])
        for query in ("order=price", "price=eq.12.9"):
            self.assertEqual(self.warnings(query), [("untyped_text", "price", 4)])

    def test_numbers_and_dates_in_a_local_notation_are_reported(self):
        self.load(column("stock", "1.200", "0.750", "12.90", 1.234), "stock:number")
        self.assertEqual(self.warnings("stock=gt.1000"), [("ambiguous_number", "stock", 1)])
        self.assertIn('"4,50" is compared as text', self.sql("SELECT key FROM $N WHERE stock < ?", "4,50").stderr)
        self.load(column("since", "2026-07-01"), "since")
        self.assertEqual(self.warnings("since=gte.01.06.2026"), [("local_date", "since", None)])
        literal = "SELECT count(*) AS \"it's\" FROM $N /* don't */ WHERE since = '01.07.2026'"
        self.assertIn('"01.07.2026" is compared as text', self.sql(literal).stderr)
        harmless = "SELECT key FROM $N WHERE since LIKE '2026%' AND since > '2026-01-01' -- not '01.01.2026'"
        self.assertNotIn("compared as text", self.sql(harmless).stderr)

    def test_field_names(self):
        fields = {"Unit Price": "4.50", "No. of items": 3, "site": "x", "order": "2", "text": "hi", "value": "9"}
        records = {"1": fields, "2": dict.fromkeys(fields, "7")}
        self.load(records, "Unit Price:number", '"No. of items"', "site", "order", "text", "value:number")
        for query in ("Unit Price=lt.5", '"No. of items"=eq.3', "site=eq.x", "order=eq.2&site=hq", "text=eq.hi"):
            self.assertEqual(self.keys(query), ["1"], query)
        self.assertEqual(self.keys("order=order.desc"), ["2", "1"])
        selected = self.ask('select="No. of items",Unit Price').json()["records"][0]["value"]
        self.assertEqual(selected, {"No. of items": 3, "Unit Price": "4.50"})
        self.assertEqual(self.server.ctl("query", self.name, "site=eq.x", "--site=hq", "-o", "name").stdout, "1\n")
        self.assertEqual(self.rows('SELECT max("Unit Price"), max(value), max("site:1") FROM $N'), [[7, 9, "x"]])
        self.assertIn('"site:1"', self.sql("SELECT site FROM $N").stderr)

    def test_selector_and_filter_syntax(self):
        self.load(column("a", 'say "hi", you', 10, "10", "50%", {"x": 1}, [{"b": 1}, {"b": 2}]), "a", "a.b")
        self.assertEqual(self.keys(r'a=in.("10","say \"hi\", you")'), ["0", "2"])
        self.assertEqual(self.keys(r"a=like.*\%"), ["3"])
        self.assertEqual(self.keys("a.b=eq.2"), ["5"])
        self.assertEqual(self.ask("a.b=eq.2&select=a[].b").json()["records"][0]["value"], {"a[].b": [1, 2]})
        self.assertEqual(len(self.keys({"selector": {"$or": []}})), 6)
        self.assertEqual(self.ask({"selector": {"a": {}}}).status, 400)

    def test_complex_queries_are_answered_or_refused(self):
        self.load(column("a", 1, 2), "a")
        for word in ("$nor", "$or"):
            selector = {"a": 1}
            for _ in range(14):
                selector = {word: [{"a": 7}, selector]}
            self.assertEqual(self.keys({"selector": selector}), ["0"])
        self.assertEqual(self.keys(f"a={'not.' * 45}eq.1"), ["1"])
        self.assertEqual(self.ask("&".join(["a=eq.1"] * 1010)).json()["code"], "bad_selector")

    def test_sql_names(self):
        self.load(column("cents", 1, 1, 2), "cents")
        self.assertEqual(self.rows("WITH k AS (SELECT cents FROM $N GROUP BY 1) SELECT count(*) FROM k"), [[2]])
        self.assertIn("no such column: cnets", self.sql('SELECT sum("cnets") FROM $N', check=False).stderr)
        self.server.ctl("statement", "create", "old", f'SELECT cents FROM {self.name} WHERE key = "2"')
        stored = self.server.http("GET", "/v1/statements/old").json()
        self.assertEqual((stored["rows"], stored["warnings"][0]["code"]), ([[2]], "ambiguous_name"))

    def test_pages_survive_writes(self):
        self.load({key: {"price": price} for price, key in enumerate("abcdef")}, "price:number")
        token = self.ask("order=price&limit=3").json()["page"]
        self.assertEqual(self.keys("order=price&page=p3"), ["d", "e", "f"])
        self.server.http("DELETE", f"/v1/records/{self.name}/a")
        self.assertEqual(self.keys(f"order=price&page={token}"), ["d", "e", "f"])
        self.assertEqual(self.ask(f"order=price.desc&page={token}").status, 400)

    def test_pages_of_values_too_long_for_a_token(self):
        self.load(column("note", "a", "b" * 9000, "c" * 9000, "d", "e"), "note")
        keys, page = [], "p0"
        while page:
            response = self.ask(f"order=note&limit=1&page={page}").json()
            keys, page = [*keys, response["records"][0]["key"]], response.get("page")
        self.assertEqual(keys, list("01234"))

    def test_search_folds_all_scripts(self):
        names = {
            "boeuf": "Bœuf bourguignon", "WEISSBIER": "Weißbier", "maslo": "Masło ekstra", "smorrebrod": "Smørrebrød",
            "dau phu": "Đậu phụ", "καφες": "Ελληνικός καφές", "мед": "Мёд липовый", "fistik": "Fıstık ezmesi",
            "icecek": "İçecek", "牛奶": "有机全脂牛奶", "抹茶": "宇治抹茶ラテ", "우유": "바나나우유", "ผัด": "ข้าวผัดกุ้ง",
            "usb": "ＵＳＢケーブル", "soup pea": "Pea soup", "baker's": "Baker’s rye", "café": "Cafe\u0301 noir",
        }  # fmt: skip
        self.load({word: {"name": name} for word, name in names.items()})
        for flags in ([], ["--trigrams"]):
            self.index("--text", "name", *flags)
            for word in names:
                self.assertEqual(self.keys(f"text={word}"), [word], flags)
            self.assertEqual(self.keys("text=奶牛"), [])

    def test_order_follows_the_locale(self):
        names = ["Äpfel", "apple pie", "Bagel", "Éclair", "Fig", "Zucchini"]
        self.load({name: {"name": name} for name in names}, "name")
        self.assertEqual(self.keys("order=name"), names)
        self.index("name", "--locale=sv")
        self.assertEqual(self.keys("order=name"), [*names[1:], "Äpfel"])
        self.assertEqual(self.rows("SELECT max(name) FROM $N"), [["Äpfel"]])
        refused = self.server.ctl("index", "create", self.name, "name", "--locale=swedish", check=False)
        self.assertIn("unknown locale", refused.stderr)

    def test_csv_is_complete(self):
        self.load(column("note", *["x" * 20] * 200), "note")
        pairs = f"SELECT a.key, b.key, a.note FROM {self.name} a, {self.name} b"
        self.assertEqual(len(set(self.sql(pairs, "--csv").stdout.splitlines())), 1 + 200 * 200)
        self.assertIn("truncated", self.sql(pairs, "-o", "json").stderr)
        # abs() overflows in the last rows, long after the first buffer is full.
        failing = f"{pairs} WHERE abs(-9223372036854775807 - (a.key || b.key = '9999'))"
        response = request(self.server.data / "admin.sock", "POST", "/v1/sql", {"sql": failing}, {"Accept": "text/csv"})
        self.assertEqual((response.status, response.json()["detail"]), (400, "integer overflow"))
        failed = self.sql(failing, "--csv", check=False)
        self.assertEqual((failed.returncode, failed.stdout), (ExitCode.ERROR, ""))
        self.assertEqual(list(self.server.data.glob("spool-*")), [])

    def test_csv_guards_formulas(self):
        formulas = ["=2+3", "+4930555010", "-10% off", "@counter", "-3-4", " =1"]
        others = ["Crème", 'a "b",\nc', "-4", -4, ""]
        self.load({f"{number:02}": {"note": note} for number, note in enumerate(formulas + others)}, "note")
        for flags, mark in (([], "'"), (["--raw"], "")):
            text = self.sql("SELECT note FROM $N ORDER BY key", "--csv", *flags).stdout
            cells = [cell for (cell,) in csv.reader(io.StringIO(text))]
            self.assertEqual(cells, ["note", *(mark + one for one in formulas), *map(str, others)])


class Replicas(QueryCase):
    def test_log_entries_that_share_a_key_all_count(self):
        self.load({}, "cents", merge="log")
        till = self.mesh.join("till", "shop")
        till.start("--mesh-seeds", self.server.address)
        eventually(lambda: till.http("GET", f"/v1/indexes/{self.name}").status == 200, "the definition")
        till.stop()
        till.start()
        self.server.stop()
        self.assertEqual(till.http("PUT", f"/v1/records/{self.name}/order", {"cents": 40}).status, 201)
        till.stop()
        self.server.start()
        self.assertEqual(self.server.http("PUT", f"/v1/records/{self.name}/order", {"cents": 300}).status, 201)
        till.start("--mesh-seeds", self.server.address)
        self.addCleanup(till.stop)
        eventually(lambda: self.rows("SELECT sum(cents) FROM $N") == [[340]], "both entries")
        first = self.ask("order=_key&limit=1").json()
        second = self.ask(f"order=_key&page={first['page']}").json()
        found = [(one["value"]["cents"], one["twin"]) for one in first["records"] + second["records"]]
        self.assertEqual(found, [(300, True), (40, True)])
        self.assertEqual(self.ask("cents=lt.100").json()["records"][0]["value"], {"cents": 40})

    def test_index_of_another_icu_version_is_rebuilt(self):
        self.load(PRODUCTS, "price:number")
        self.assertEqual(len(self.keys("price=lt.5")), 2)
        self.server.stop()
        with closing(sqlite3.connect(self.server.data / "index.sqlite")) as database:
            (version,) = database.execute("PRAGMA user_version").fetchone()
            (number,) = database.execute("SELECT number FROM namespace WHERE name = ?", [self.name]).fetchone()
            # Only a rebuild removes this wrong count.
            database.execute(f"INSERT INTO n{number} VALUES(1, 3, 9)")
            database.commit()
        for stamp, expected in ((version, [("invalid_value", "price", 9)]), (version - 2**16, [])):
            with closing(sqlite3.connect(self.server.data / "index.sqlite")) as database:
                database.execute(f"PRAGMA user_version = {stamp}")
            self.server.start()
            self.assertEqual((len(self.keys("price=lt.5")), self.warnings("price=lt.5")), (2, expected))
            self.server.stop()
        self.server.start()

    def test_outdated_index_is_rebuilt_before_its_first_query(self):
        self.load(PRODUCTS, "price:number")
        self.assertEqual(len(self.keys("price=lt.5")), 2)
        self.server.stop()
        path = self.server.data / "index.sqlite"
        with closing(sqlite3.connect(path)) as database:
            database.execute("PRAGMA user_version = 1")
        self.server.start()

        def is_rebuilt():
            sql = "SELECT 1 FROM namespace, pragma_user_version WHERE name = ? AND whole AND user_version > 1"
            with suppress(sqlite3.Error), closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as database:
                return database.execute(sql, [self.name]).fetchone()

        eventually(is_rebuilt, "the new index")

    def test_stored_definition_keeps_a_part_for_older_servers(self):
        self.load(PRODUCTS, "price:number", "active:boolean", "Unit Price", "--locale=sv")
        stored = self.server.admin("GET", f"/v1/records/_indexes/{self.name}").json()
        self.assertEqual(stored, {"fields": ["price:number", "active"], "text": [], "parts": "words"})
        listed = [
            one for one in self.server.http("GET", "/v1/indexes").json()["indexes"] if self.name in one["namespace"]
        ]
        self.assertEqual(
            [(one["fields"][1:], one["locale"]) for one in listed], [(["active:boolean", "Unit Price"], "sv")]
        )
        self.index("price:number", "active")
        self.assertNotIn("locale", self.server.http("GET", f"/v1/indexes/{self.name}").json())
