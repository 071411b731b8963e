# SPDX-License-Identifier: Apache-2.0
"""Writes tables with csv, XlsxWriter and openpyxl."""

import csv
from dataclasses import dataclass, field
from pathlib import Path

import openpyxl
import xlsxwriter


@dataclass
class Cell:
    value: object
    format: str = "General"
    # The value is then the result to save. Only XlsxWriter can save one, and it saves None as 0.
    formula: str | None = None


@dataclass
class Table:
    path: Path
    writer: str
    rows: list
    options: dict = field(default_factory=dict)
    # XlsxWriter methods of the sheet or the workbook, each with its arguments.
    calls: tuple = ()

    def cells(self):
        for line, row in enumerate(self.rows):
            for column, cell in enumerate(row):
                yield line, column, cell if hasattr(cell, "formula") else Cell(cell)


def write(tables):
    for table in tables:
        {"csv": write_csv, "xlsxwriter": write_xlsxwriter, "openpyxl": write_openpyxl}[table.writer](table)


def write_csv(table):
    dialect = dict(table.options)
    with table.path.open("w", newline="", encoding=dialect.pop("encoding")) as file:
        csv.writer(file, **dialect).writerows(table.rows)


def write_xlsxwriter(table):
    options = {"strings_to_formulas": False, "strings_to_urls": False, **table.options}
    with xlsxwriter.Workbook(table.path, options) as book:
        sheet = book.add_worksheet()
        styles = {}
        for line, column, cell in table.cells():
            if cell.format not in styles:
                styles[cell.format] = book.add_format({"num_format": cell.format})
            if cell.formula:
                result = [] if cell.value is None else [cell.value]
                sheet.write_formula(line, column, cell.formula, styles[cell.format], *result)
            else:
                sheet.write(line, column, cell.value, styles[cell.format])
        for method, *arguments in table.calls:
            getattr(sheet if hasattr(sheet, method) else book, method)(*arguments)


def write_openpyxl(table):
    book = openpyxl.Workbook(**table.options)
    for line, column, cell in table.cells():
        book.active.cell(line + 1, column + 1, cell.formula or cell.value).number_format = cell.format
    book.save(table.path)
