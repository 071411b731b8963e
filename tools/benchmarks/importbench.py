#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measure the rate and peak memory of 'meshctl import' for each format; 'tools/bench import' calls it.

Each format is imported into an empty namespace of a new server. The rate includes the server's work, and the memory is
that of meshctl. BENCH_ROWS and BENCH_ROUNDS set the size. The last line is one JSON object with the medians.
"""

import csv
import gzip
import json
import os
import statistics
import subprocess
import sys
import time
import zipfile
from collections.abc import Iterator
from pathlib import Path

from harness import TOP, Mesh, Sandbox

BIN = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
ROWS = int(os.environ.get("BENCH_ROWS", "200000"))
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "3"))
HEADER = ["sku", "name", "price", "stock", "text"]
CASES = {
    "csv": ["rows.csv"],
    "csv_types": ["rows.csv", "--types"],
    "gzip": ["rows.csv.gz"],
    "ndjson": ["rows.ndjson"],
    "xlsx": ["rows.xlsx"],
}


def rows() -> Iterator[list[str]]:
    for n in range(ROWS):
        yield [f"{n:08d}", f"Jeans, size {n % 60}", str(n % 9000), str(n % 50), f"{'long words about it ' * 9}{n}"]


def write_workbook(path: Path) -> None:
    """Replace the first sheet of a test fixture. All text is in shared strings, as Excel writes it."""
    sheet, strings = "xl/worksheets/sheet1.xml", "xl/sharedStrings.xml"
    with (
        zipfile.ZipFile(TOP / "Tests/System/Process/imports/tables/libreoffice.xlsx") as template,
        zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as book,
    ):
        for name in set(template.namelist()) - {sheet, strings}:
            book.writestr(name, template.read(name))
        with book.open(strings, "w") as part:
            part.write(f"<sst>{''.join(f'<si><t>{name}</t></si>' for name in HEADER)}".encode())
            for row in rows():
                part.write("".join(f"<si><t>{cell}</t></si>" for cell in row).encode())
            part.write(b"</sst>")
        with book.open(sheet, "w") as part:
            part.write(b"<worksheet><sheetData>")
            for n in range(ROWS + 1):
                cells = (f'<c r="{c}{n + 1}" t="s"><v>{5 * n + i}</v></c>' for i, c in enumerate("ABCDE"))
                part.write(f'<row r="{n + 1}">{"".join(cells)}</row>'.encode())
            part.write(b"</sheetData></worksheet>")


def write_inputs(folder: Path) -> None:
    with (folder / "rows.csv").open("w", newline="") as plain, gzip.open(folder / "rows.csv.gz", "wt") as packed:
        for writer in (csv.writer(plain), csv.writer(packed)):
            writer.writerow(HEADER)
            writer.writerows(rows())
    with (folder / "rows.ndjson").open("w") as file:
        file.writelines(json.dumps(dict(zip(HEADER, row, strict=True))) + "\n" for row in rows())
    write_workbook(folder / "rows.xlsx")


def measure(folder: Path, arguments: list[str]) -> dict[str, float]:
    with Sandbox(BIN) as sandbox:
        mesh = Mesh(sandbox)
        server = mesh.join("centre")
        server.start()
        mesh.namespace(server, "rows", "register")
        command = [str(BIN / "meshctl"), "import", "rows", *arguments, "--key=sku", f"--data={server.data}"]
        began = time.monotonic()
        with subprocess.Popen(command, cwd=folder, env=sandbox.env, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout
            output = process.stdout.read()
            _, status, usage = os.wait4(process.pid, 0)
        seconds = time.monotonic() - began
    if status != 0 or output != f"{ROWS} records\n":
        sys.exit(f"{' '.join(command)}: {output}")
    return {
        "rows_per_s": ROWS / seconds,
        "rss_mib": usage.ru_maxrss / 1024,
        "client_cpu_us_per_row": 1e6 * (usage.ru_utime + usage.ru_stime) / ROWS,
    }


def main() -> None:
    figures: dict[str, float] = {}
    with Sandbox(BIN) as inputs:
        write_inputs(inputs.path)
        for case in sys.argv[1:] or CASES:
            runs = [measure(inputs.path, CASES[case]) for _ in range(ROUNDS)]
            figures |= {f"{case}_{name}": round(statistics.median(run[name] for run in runs), 1) for name in runs[0]}
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
