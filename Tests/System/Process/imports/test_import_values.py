# SPDX-License-Identifier: Apache-2.0
"""An import changes a value or skips a row only when that is certain."""

import itertools
import json
import unittest

from harness import Mesh, Sandbox

from .table_writers import Cell, Table, write

STOCK = "sku,name,qty\nA1,Soup,4\nA2,Tea,5\n"


def setUpModule():
    global sandbox, mesh, server, numbers
    sandbox = unittest.enterModuleContext(Sandbox())
    mesh = Mesh(sandbox)
    server = mesh.join("centre")
    server.start()
    numbers = itertools.count()


def load(content, *flags, check=True):
    """Returns the stored records and the warnings."""
    name = f"n{next(numbers)}"
    mesh.namespace(server, name, "register", "all")
    (sandbox.path / "t.csv").write_text(content)
    result = server.ctl("import", name, "t.csv", "--key=sku", *flags, check=check)
    page = server.admin("GET", f"/v1/records/{name}?limit=1000").json()
    return {one["key"]: json.loads(one["text"]) for one in page["records"]}, result.stderr


def load_columns(columns, *flags):
    rows = zip(*columns.values(), strict=True)
    lines = [["sku", *columns], *([f"A{n:04}", *row] for n, row in enumerate(rows))]
    records, warnings = load("".join(";".join(line) + "\n" for line in lines), *flags)
    return {name: [record[name] for record in records.values()] for name in columns}, warnings


class Values(unittest.TestCase):
    def test_a_column_with_a_second_reading_stays_text_and_names_its_flag(self):
        cases = [
            "192.168.178.101|192.168.178.102|192.168.178.103",
            "10.100.100.101|1|2",
            "+34 612 345 678|+34 612 345 679|",
            "612 345 678|912 345 678|",
            "4 006 381 333 931||",
            "12.345.678|23.456.789|",
            "101,102,103|104,105,106|",
            "+34|+49|+1",
            "(1)|(2)|3",
            "1E5|2E4|135",
            "12E-3|14E-1|",
            "1.9|1.10|1.11",
            "01.10|02.20|",
            "5|12|007",
            "2024.1.2|2024.10.1|",
            "4711-1-2|4712-1-3|",
            "NO|NO|NO",
            "Faux|Faux|",
            "-|4.5|-",
            "NULL|k.A.|4,5",
            "-|-|25.11.2019",
            "-|-|yes",
        ]
        columns = {f"c{n}": case.split("|") for n, case in enumerate(cases)}
        columns |= {"postcode": ["10115", "80331", "20095"], "firmwareVersion": ["1.10", "1.20", "1.21"]}
        found, warnings = load_columns(columns, "--types")
        for name, cells in columns.items():
            with self.subTest(cells):
                self.assertEqual(found[name], cells)
                self.assertRegex(warnings, f"column '{name}': kept as text.*--column '{name}:text'")
        flags = [f"--column={name}:text" for name in columns]
        self.assertEqual(load_columns(columns, "--types", *flags), (columns, ""))

    def test_ordinary_columns_need_no_warning(self):
        cases = {
            "english": ("4.50|1,299.00|3", [4.5, 1299, 3]),
            "german": ("4,50|1.299,00|3", [4.5, 1299, 3]),
            "french": ("4,50|1\u202f299,00|3", [4.5, 1299, 3]),
            "swiss": ("4.50|1'299.00|3", [4.5, 1299, 3]),
            "indian": ("12,34,567|1,299|3", [1234567, 1299, 3]),
            "hungarian": ("1 299 000|12 990|450", [1299000, 12990, 450]),
            "precio": ("1.299.000|2.499.000|", [1299000, 2499000, None]),
            "price": ("4.5|4.50|12.90", [4.5, 4.5, 12.9]),
            "change": ("+5|-3|0", [5, -3, 0]),
            "ledger": ("(4)|2.25|7-", [-4, 2.25, -7]),
            "rate": ("1e-05|0.25|1", [0.00001, 0.25, 1]),
            "vegan": ("yes|NO|no", [True, False, False]),
            "ends": ("25.11.2019|31.12.9999|", ["2019-11-25", "9999-12-31", None]),
            "area": ("01067|10115|80331", ["01067", "10115", "80331"]),
            "ean": ("4006381333931|96385074|", ["4006381333931", "96385074", ""]),
            "origin": ("NO|SE|DK", ["NO", "SE", "DK"]),
        }
        found = load_columns({name: cells.split("|") for name, (cells, _) in cases.items()}, "--types")
        self.assertEqual(found, ({name: values for name, (_, values) in cases.items()}, ""))

    def test_a_declared_type_settles_a_doubt(self):
        found = load_columns({"a": ["612 345 678"], "b": ["NO"]}, "--column=a:number", "--column=b:boolean")
        self.assertEqual(found, ({"a": [612345678], "b": [False]}, ""))

    def test_an_address_is_no_reason_to_recommend_types(self):
        self.assertEqual(load_columns({"host": ["192.168.178.101"], "kg": ["1.250"]})[1], "")

    def test_the_decimal_mark_of_another_column_is_not_assumed(self):
        found, warnings = load_columns({"kg": ["1.250"], "price": ["4,50"]}, "--types")
        self.assertEqual(found, {"kg": ["1.250"], "price": [4.5]})
        self.assertRegex(warnings, "column 'kg'.*--decimal")

    def test_a_number_after_a_thousand_placeholders_is_noticed(self):
        self.assertIn("'-' on line 2 is not a number", load_columns({"x": ["-"] * 1010 + ["4.5"]}, "--types")[1])

    def test_text_that_is_protected_from_a_spreadsheet(self):
        content = 'sku,a,b,c\n="00417","=""12""",="x"&"y",\'007\n'
        found, warnings = load(content, "--types")
        self.assertEqual(found, {"00417": {"sku": "00417", "a": "12", "b": '="x"&"y"', "c": "'007"}})
        self.assertRegex(warnings, "(?s)column 'c'.*apostrophe")
        self.assertIn("--quotes strict", warnings)
        self.assertEqual(list(load(content, "--quotes=strict")[0]), ['="00417"'])


class Layout(unittest.TestCase):
    def test_rows_that_are_certainly_not_data_are_skipped(self):
        for rest, keys, warning in (
            ('\ufeff"SKU","Name","Qty"\nA3,Jam,1\n', ["A3"], "header was skipped"),
            ("Total,,9\n,,\nPrices include VAT,,\n", [], "a note was skipped"),
            ("Subtotal,,9\nA3,Jam,1\nJam Total,,1\n,,10\n", ["A3"], "(and 2 more like it)"),
            ("Total,,10\n\n", [], "t.csv:4: a total was skipped"),
            ("Food Total,,9\nA3,Jam,1\n", ["A3"], "a total was skipped"),
            (",Total,12\n\nPrinted on Monday\n", [], "a total was skipped"),
        ):
            with self.subTest(rest):
                found, warnings = load(STOCK + rest)
                self.assertEqual(list(found), ["A1", "A2", *keys])
                self.assertIn(warning, warnings)

    def test_units_and_a_markdown_fence_are_skipped(self):
        found, warnings = load("```csv\nsku,weight,price\n,(kg),$\nA1,2,3\n```\n", "--types")
        self.assertEqual(found, {"A1": {"sku": "A1", "weight": 2, "price": 3}})
        self.assertIn("t.csv:3: a row of units or a dividing line was skipped (and 1 more", warnings)

    def test_doubtful_rows_are_kept_with_a_warning(self):
        found, warnings = load(STOCK + "Drinks,,\nsku,title,count\nTotal,,3\nA3,Jam,1\n")
        self.assertEqual(list(found), ["A1", "A2", "A3", "Drinks", "Total", "sku"])
        self.assertRegex(warnings, "(?s):4: this row may be a heading.*:5: .* a header.*:6: .* a total.*--summary-rows")

    def test_a_product_named_total_is_data(self):
        found, warnings = load("name,sku,qty,note\nSoup,1,4,\nTea,2,5,\nTotal,3,9,\n")
        self.assertEqual((list(found), warnings), (["1", "2", "3"], ""))

    def test_a_sum_by_coincidence_is_data(self):
        self.assertIn("Colgate Total", load("sku,qty,note\nSoap,4,\nFloss,5,\nColgate Total,9,\n")[0])

    def test_a_formula_in_an_unused_column_does_not_make_a_total(self):
        rows = [[None, n, 10, None, Cell(None, formula="=2+2")] for n in (1, 2, 3)]
        write([Table(sandbox.path / "t.xlsx", "xlsxwriter", [[None, "sku", "value", "note", "worth"], *rows])])
        mesh.namespace(server, "stock", "counter")
        server.ctl("import", "stock", "t.xlsx", "--key=sku")
        self.assertEqual(len(server.admin("GET", "/v1/records/stock").json()["records"]), 3)

    def test_a_subtotal_before_the_key_column_is_skipped(self):
        self.assertEqual(list(load("group,sku,qty\nFood,A1,4\nFood,A2,5\nFood Total,,9\n")[0]), ["A1", "A2"])

    def test_a_flag_decides_about_totals(self):
        self.assertIn("Total", load(STOCK + "Total,,9\n", "--summary-rows=keep")[0])
        self.assertEqual(list(load(STOCK + "Total,,3\nA3,Jam,1\n", "--summary-rows=skip")[0]), ["A1", "A2", "A3"])

    def test_refusals_name_their_cause(self):
        for content, message in (
            (STOCK + "sku,qty,name\nA3,1,Jam\n", "t.csv:4: a second header has the columns in another order"),
            (STOCK + "A3\n", "t.csv:4: expected 3 fields, found 1"),
            (STOCK + "\nA3;Plum jam;1\n", "t.csv:5: expected 3 fields, found 1"),
            ("sku" + ";c" * 16_384 + "\n", "t.csv:1: the row has more than 16384 fields"),
        ):
            with self.subTest(message):
                found, error = load(content, check=False)
                self.assertIn(message, error)
                self.assertNotIn("A3", found)
