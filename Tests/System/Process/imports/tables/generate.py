#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""generate.py MESHCTL: write the fixtures of test_import.py again.

One workbook is saved by four programs (python3-openpyxl, python3-xlsxwriter, libreoffice-calc-nogui and gnumeric).
MESHCTL is that of release 2662e05; the records that it imports from clean.* are stored in released.json.
"""

import csv
import datetime
import importlib
import json
import random
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[4] / "tools"))

HEADER = ["sku", "ean", "name", "price", "since", "active", "total"]
ROWS = [
    [417, "0012345678905", "Crème & <fraîche>", 2.49, datetime.datetime(2026, 3, 4), True],
    [418, 4006381333931, "two\nlines 抹茶", 1299, datetime.datetime(1999, 12, 31, 18, 30), False],
]
FORMATS = {0: "00000", 3: '#,##0.00 "EUR"', 4: "dd/mm/yyyy hh:mm"}


def write_workbooks(scratch: Path) -> None:
    book = importlib.import_module("openpyxl").Workbook()
    book.active.title = "Notes"
    book.active.append(["Prices include tax"])
    sheet = book.create_sheet("Products")
    for row in [["Price list"], [], HEADER]:
        sheet.append(row)
    for number, cells in enumerate(ROWS, 4):
        sheet.append([*cells, f"=D{number}*2"])
        for column, code in FORMATS.items():
            sheet.cell(number, column + 1).number_format = code
    other = book.create_sheet("Archive")
    other.append(["sku", "name"])
    other.append(["old", "Discontinued"])
    uncalculated = HERE / "uncalculated.xlsx"
    book.save(uncalculated)
    for number, total in ((4, 4.98), (5, 2598)):
        sheet.cell(number, 7).value = total
    book.save(HERE / "openpyxl.xlsx")

    subprocess.run(["ssconvert", "--recalc", uncalculated, HERE / "gnumeric.xlsx"], check=True)
    profile = f"-env:UserInstallation={scratch.as_uri()}/profile"
    for kind in ("xlsx", "ods", "xls"):
        subprocess.run(["soffice", profile, "--convert-to", kind, "--outdir", scratch, uncalculated], check=True)
        (HERE / f"libreoffice.{kind}").write_bytes((scratch / f"uncalculated.{kind}").read_bytes())

    # Inline strings and the 1904 date system.
    options = {"constant_memory": True, "date_1904": True}
    with importlib.import_module("xlsxwriter").Workbook(HERE / "xlsxwriter.xlsx", options) as book:
        sheet = book.add_worksheet("Products")
        sheet.write_row(1, 1, HEADER)
        for number, (cells, total) in enumerate(zip(ROWS, (4.98, 2598), strict=True), 2):
            for column, cell in enumerate(cells):
                sheet.write(number, column + 1, cell, book.add_format({"num_format": FORMATS.get(column, "General")}))
            sheet.write_formula(number, 7, f"=E{number + 1}*2", None, total)


def write_clean_files() -> None:
    generator = random.Random(1)
    pieces = ["Tea", "007", "4.50", "é", "抹茶", "😀", '"', ",", ";", "\t", "\r\n", "\\", "/", "\x01", "\x7f", "a b"]
    rows = [[f"{n:03}", *("".join(generator.choices(pieces, k=n % 5)).strip() for _ in range(2))] for n in range(40)]
    for name, separator in (("clean.csv", ","), ("clean.tsv", "\t")):
        with (HERE / name).open("w", newline="") as file:
            csv.writer(file, delimiter=separator).writerows([["sku", "Unit Name", "größe"], *rows])
    keys = ['"a\\u00e9"', "7", "-3", "1.50", "2.0", "1e3", "true", "340123450000000011"]
    (HERE / "clean.ndjson").write_text("".join(f'{{"sku": {key},  "x":[1.10, {{"y":"}}"}}]}}\n' for key in keys))


def main() -> None:
    harness = importlib.import_module("harness")
    write_clean_files()
    released = {}
    with harness.Sandbox(Path(sys.argv[1]).resolve().parent) as sandbox:
        write_workbooks(sandbox.path)
        mesh = harness.Mesh(sandbox)
        server = mesh.join("centre")
        server.start()
        for kind in ("csv", "tsv", "ndjson"):
            mesh.namespace(server, kind, "register")
            server.ctl("import", kind, HERE / f"clean.{kind}", "--key=sku")
            records = server.admin("GET", f"/v1/records/{kind}").json()["records"]
            released[f"clean.{kind}"] = {one["key"]: one["text"] for one in records}
    (HERE / "released.json").write_text(json.dumps(released, indent=1) + "\n")


if __name__ == "__main__":
    main()
