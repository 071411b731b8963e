# SPDX-License-Identifier: Apache-2.0
"""meshctl import with workbooks whose cells do not mean what they store."""

import itertools
import json
import unittest
import zipfile

from harness import ExitCode, Mesh, Sandbox

from .table_writers import Cell, Table, write

SHEET = "xl/worksheets/sheet1.xml"
HEADER = ["sku", "count"]
FLAG = 'fullCalcOnLoad="1"'
UNCALCULATED = Cell(None, formula="=2+2")


def setUpModule():
    global sandbox, mesh, server, numbers
    sandbox = unittest.enterModuleContext(Sandbox())
    mesh = Mesh(sandbox)
    server = mesh.join("centre")
    server.start()
    numbers = itertools.count()


def workbook(*rows, writer="xlsxwriter", calls=()):
    path = sandbox.path / f"{next(numbers)}.xlsx"
    write([Table(path, writer, rows, calls=calls)])
    return path


def repack(source, *replacements, separator="/", sheet_size=None):
    path = sandbox.path / f"{next(numbers)}.xlsx"
    with zipfile.ZipFile(source) as old, zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as new:
        for name in old.namelist():
            content = old.read(name).decode()
            for pair in replacements:
                content = content.replace(*pair)
            new.writestr(name.replace("/", separator), content)
        if sheet_size:
            new.getinfo(SHEET).file_size = sheet_size
    return path


class WorkbookCase(unittest.TestCase):
    merge, field = "register", "count"

    def setUp(self):
        self.namespace = f"n{next(numbers)}"
        mesh.namespace(server, self.namespace, self.merge)

    def expect(self, path, values, *messages, status=ExitCode.SUCCESS, flags=()):
        """Without messages, the import must be silent."""
        result = server.ctl("import", self.namespace, path, "--key=sku", *flags, check=False)
        records = server.admin("GET", f"/v1/records/{self.namespace}").json()["records"]
        found = {one["key"]: json.loads(one["text"])[self.field] for one in records}
        self.assertEqual((result.returncode, found), (status, values), result.stderr)
        self.assertEqual(bool(result.stderr), bool(messages), result.stderr)
        for message in messages:
            self.assertIn(message, result.stderr)
        return result.stderr


class Counters(WorkbookCase):
    merge, field = "counter", "value"

    def test_only_a_calculated_formula_sets_a_counter(self):
        self.expect(workbook(HEADER, ["a", 4]), {"a": 4})
        zero = workbook(HEADER, ["a", UNCALCULATED])
        late_flag = ("</sheetData>", f"</sheetData><sheetCalcPr {FLAG}/>")
        array = ("write_array_formula", "B2:C2", "{={1,2}}")
        for label, path in {
            "placeholder": zero,
            "no result": workbook(HEADER, ["a", UNCALCULATED], writer="openpyxl"),
            "outdated": workbook(HEADER, ["a", Cell(7, formula="=2+2")]),
            "manual": workbook(HEADER, ["a", UNCALCULATED], calls=[("set_calc_mode", "manual")]),
            "interrupted": repack(zero, (FLAG, 'calcCompleted="false"')),
            "flag of the sheet": repack(zero, (FLAG, ""), late_flag),
            "filled by an array": workbook(["sku", "other", "count"], ["a"], calls=[array]),
        }.items():
            with self.subTest(label):
                self.expect(
                    path, {"a": 4}, "column 'count'", "recalculate", status=ExitCode.ERROR, flags=["--value=count"]
                )
        self.expect(repack(zero, (FLAG, ""), ("2+2", "2-2")), {"a": 0})

    def test_a_formula_in_an_unused_column_does_no_harm(self):
        path = workbook([*HEADER, "worth"], ["a", 4, UNCALCULATED], writer="openpyxl")
        self.expect(path, {"a": 4}, flags=["--value=count"])


class Cells(WorkbookCase):
    def test_a_placeholder_is_refused_in_a_value_a_key_and_a_header(self):
        for cell, rows in {
            "B2": [HEADER, ["a", UNCALCULATED]],
            "A2": [HEADER, [UNCALCULATED, 1]],
            "C1": [[*HEADER, UNCALCULATED], ["a", 1, 2]],
        }.items():
            self.expect(workbook(*rows), {}, f"the formula in cell {cell} has no saved result", status=ExitCode.ERROR)

    def test_a_zero_among_supplied_results_is_read_with_a_warning(self):
        path = workbook(HEADER, ["a", Cell(0, formula="=2-2")], ["b", Cell(4, formula="=2+2")])
        self.expect(path, {"a": "0", "b": "4"}, "column 'count': the workbook was saved without calculating")

    def test_formulas_in_a_title_and_a_total_do_no_harm(self):
        rows = [[UNCALCULATED], [*HEADER, "name"], ["a", 1, "Tea"], ["b", 3, "Jam"], ["Total", UNCALCULATED]]
        for writer in ("xlsxwriter", "openpyxl"):
            self.expect(workbook(*rows, writer=writer), {"a": "1", "b": "3"}, "total")

    def test_a_key_keeps_the_zeros_of_its_format(self):
        self.expect(workbook(HEADER, [Cell(417, "000-000"), Cell(1, "hh:mm")]), {"000417": "24:00:00"})

    def test_a_misleading_display_is_reported(self):
        for cell, stored, message in (
            (Cell(5, "0 [$€-407]"), "5", "its cells show different currencies"),
            (Cell(417, "0\\.00"), "417", "the format"),
            (Cell(5000, "#,##0,"), "5000", "the format"),
            (Cell(5, ";;;"), "5", "the format"),
            (Cell(60, "d/m/yy"), "60", "a cell is formatted as a date"),
            (Cell(46085.75, "hh:mm"), "2026-03-04T18:00:00", "a time includes days"),
        ):
            with self.subTest(cell):
                path = workbook(HEADER, ["a", Cell(1, "$0")], ["b", cell])
                self.expect(path, {"a": "1", "b": stored}, f"column 'count': {message}")

    def test_merged_and_hidden_data_is_reported_but_a_merged_title_is_not(self):
        calls = [
            ("merge_range", "A1:C1", "Stock"),
            ("merge_range", "B3:B4", 5),
            ("set_row", 3, None, None, {"hidden": True}),
            ("set_column", "C:C", None, None, {"hidden": True}),
        ]
        path = workbook([], [*HEADER, "cost"], ["a", None, 1], ["b", None, 2], calls=calls)
        messages = ["column 'count': it has merged cells", "column 'cost': it is hidden", "a hidden row"]
        self.assertEqual(self.expect(path, {"a": "5", "b": ""}, *messages).count("merged"), 1)


class Archives(WorkbookCase):
    def test_names_with_backslashes_are_read(self):
        path = workbook(HEADER, ["a", 1])
        self.expect(repack(path, separator="\\"), {"a": "1"})
        self.expect(repack(path, ("worksheets/", "worksheets\\")), {"a": "1"})

    def test_the_size_in_the_directory_is_checked_before_any_row(self):
        path = workbook(HEADER, ["a", 1])
        self.expect(repack(path, sheet_size=(4 << 30) + 1), {}, "more than 4 GiB", status=ExitCode.ERROR)
        self.expect(repack(path, sheet_size=100), {}, "corrupt", status=ExitCode.ERROR)
