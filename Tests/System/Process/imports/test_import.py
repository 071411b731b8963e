# SPDX-License-Identifier: Apache-2.0
"""meshctl import, export and ticket batch, with files as people and spreadsheets write them."""

import bz2
import gzip
import io
import itertools
import json
import re
import subprocess
import unittest
import zipfile
from pathlib import Path

from harness import ExitCode, Mesh, Sandbox

from .table_writers import Table, write

TABLES = Path(__file__).parent / "tables"
MENU = "sku,name\n001,Thé\n002,Jam\n"
MENU_RECORDS = {"001": {"sku": "001", "name": "Thé"}, "002": {"sku": "002", "name": "Jam"}}


def setUpModule():
    global sandbox, mesh, server, numbers
    sandbox = unittest.enterModuleContext(Sandbox())
    mesh = Mesh(sandbox)
    server = mesh.join("centre")
    server.start()
    numbers = itertools.count()


def namespace(merge="register", audience="all"):
    name = f"n{next(numbers)}"
    mesh.namespace(server, name, merge, audience)
    return name


def save(content, name="t.csv"):
    (sandbox.path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    return name


def texts(name, site=""):
    response = server.admin("GET", f"/v1/records/{name}?limit=1000{site and '&site=' + site}")
    page = response.json()
    found = page["records"]
    while page.get("next"):
        page = server.admin("GET", f"/v1/records/{name}?limit=1000&after={page['next']}").json()
        found += page["records"]
    return {one["key"]: one["text"] for one in found}


def records(name, site=""):
    return {key: json.loads(text) for key, text in texts(name, site).items()}


def counters(name):
    return {key: record["value"] for key, record in records(name).items()}


def run_import(name, file, *flags, key="sku", check=True):
    return server.ctl("import", name, file, f"--key={key}", *flags, check=check)


def workbook(parts):
    """The LibreOffice fixture with some parts replaced."""
    result = io.BytesIO()
    with zipfile.ZipFile(TABLES / "libreoffice.xlsx") as old, zipfile.ZipFile(result, "w", zipfile.ZIP_DEFLATED) as new:
        for name in old.namelist():
            new.writestr(name, parts.get(name) or old.read(name))
    return result.getvalue()


class ImportCase(unittest.TestCase):
    def load(self, content, *flags, file="t.csv"):
        name = namespace()
        self.stderr = run_import(name, save(content, file), *flags).stderr
        return records(name)

    def column(self, content, field, *flags):
        return [record[field] for record in self.load(content, *flags).values()]

    def assert_fails(self, result, *messages):
        self.assertEqual(result.returncode, ExitCode.ERROR, result.stderr)
        for message in messages:
            self.assertIn(message, result.stderr)


class ImportFormats(ImportCase):
    def test_clean_files_give_the_bytes_that_the_last_release_stored(self):
        for file, expected in json.loads((TABLES / "released.json").read_text()).items():
            with self.subTest(file):
                name = namespace()
                run_import(name, TABLES / file)
                self.assertEqual(texts(name), expected)

    def test_every_form_of_a_table_gives_the_same_records(self):
        objects = list(MENU_RECORDS.values())
        for file, content, warning in (
            ("plain.csv", MENU, ""),
            ("cr.csv", MENU.replace("\n", "\r"), ""),
            ("MENU.TSV", MENU.replace(",", "\t"), ""),
            ("semicolons.csv", MENU.replace(",", ";"), ""),
            ("utf16.txt", MENU.replace(",", "\t").encode("utf-16"), ""),
            ("members.csv.gz", gzip.compress(MENU[:12].encode()) + gzip.compress(MENU[12:].encode()), ""),
            ("blanks.csv", MENU.replace("\n", ",,\n") + ",,,\n,\n", ""),
            ("array.json", json.dumps(objects, indent=1), ""),
            ("bom.ndjson", "\ufeff" + "\n".join(map(json.dumps, objects)), ""),
            ("utf32.txt", MENU.encode("utf-32"), ""),
            ("stray.csv", "\n\t" + MENU, "--keep-padding"),
            ("stray-mark.csv", "\n\t\ufeff" + MENU, ""),
            ("stray-mark.tsv", b"\n\t" + MENU.replace(",", "\t").encode("utf-16"), ""),
            ("padded.csv", MENU.replace(",", " , "), "--keep-padding"),
            ("title.csv", "Menu\nMay\n\n" + MENU, "skipped above it: 2"),
        ):
            with self.subTest(file):
                self.assertEqual(self.load(content, file=file), MENU_RECORDS)
                self.assertIn(warning, self.stderr)
                self.assertEqual(bool(warning), bool(self.stderr), self.stderr)

    def test_a_pipe_is_read_whole(self):
        rows = "sku,price,note\n" + "".join(f"{n:06},1299.00,{'x' * 200}\n" for n in range(3000))
        for path, merge in (("/dev/stdin", "register"), ("-", "log")):
            name = namespace(merge)
            command = [sandbox.programs / "meshctl", "import", name, path, "--key=sku", f"--data={server.data}"]
            result = subprocess.run(command, input=rows, capture_output=True, text=True, env=sandbox.env, check=True)
            self.assertEqual(result.stdout, "3000 records\n")
            self.assertEqual([one["price"] for one in records(name).values()], ["1299.00"] * 3000)

    def test_an_encoding_is_read_if_it_is_named_and_refused_otherwise(self):
        western = "10 € Baker’s œuf – large"  # noqa: RUF001
        for codec, text, encodings in (
            ("cp1252", western, ["latin1", "windows-1252", "ISO-8859-1"]),
            ("cp1250", "Łódź żurek", ["windows-1250"]),
            ("cp1251", "Молоко", ["cp1251"]),
            # The second byte of 表 and ソ is that of a backslash, and the second of ポ that of '|'.
            ("cp932", "寿司 C:\\~ 表ソポ①", ["shift_jis", "Shift-JIS", "cp932"]),
        ):
            content = f"sku,name\r\n1,Tea\r\n2,{text}\r\n".encode(codec)
            with self.subTest(codec):
                name = namespace()
                result = run_import(name, save(content), "--batch=1", check=False)
                self.assert_fails(result, "t.csv:3: not valid UTF-8", "--encoding", "0 rows were written")
                self.assertEqual(records(name), {})
                for encoding in encodings:
                    self.assertEqual(self.column(content, "name", "--encoding", encoding), ["Tea", text])

    def test_a_code_page_needs_consent_for_a_file_that_is_also_utf8(self):
        name = namespace()
        result = run_import(name, save(MENU.encode()), "--encoding=windows-1250", "--batch=1", check=False)
        self.assert_fails(result, "also valid UTF-8", "--yes")
        self.assertEqual(records(name), {})
        for codec, text in (("gbk", "茅台"), ("cp1250", "PÓŁ")):
            content = f"sku,name\n1,{text}\n".encode(codec)
            self.assertEqual(self.column(content, "name", "--encoding", codec, "--yes"), [text])

    def test_unicode_without_a_mark_is_named_and_a_mark_overrides_the_name(self):
        for codec, encoding in (("utf-16-le", "utf16le"), ("utf-16-be", "utf16be"), ("utf-8-sig", "latin1")):
            self.assertEqual(self.load(MENU.encode(codec), "--encoding", encoding), MENU_RECORDS)
        result = run_import(namespace(), save(MENU), "--encoding=klingon", check=False)
        self.assertEqual(result.returncode, ExitCode.USAGE)
        self.assertIn("not 'klingon'", result.stderr)

    def test_an_irregular_export_is_read_with_the_option_that_its_refusal_names(self):
        for content, option, expected in (
            ("sku,a,b\n1,x\n2,y,z\n", "--pad-rows", [{"a": "x", "b": ""}, {"a": "y", "b": "z"}]),
            ("sku,Tags,Tags\n1,x,y\n", "--number-columns", [{"Tags": "x", "Tags_2": "y"}]),
        ):
            with self.subTest(option):
                self.assert_fails(run_import(namespace(), save(content), check=False), option, "0 rows were written")
                rows = [{"sku": str(number), **row} for number, row in enumerate(expected, 1)]
                self.assertEqual(list(self.load(content, option).values()), rows)

    def test_a_zero_byte_in_a_value_is_text(self):
        self.assertEqual(self.column("sku,name\n1,Tea\0\n", "name"), ["Tea\0"])

    def test_stray_quotes_in_tsv_are_text(self):
        names = ['"Nonna" sauce', '"Big pizza', "Cola", 'Pizza 12"']
        content = "sku\tname\n" + "".join(f"{n}\t{name}\n" for n, name in enumerate(names))
        self.assertEqual(self.column(content, "name"), names)

    def test_workbooks_of_four_programs_give_the_same_records(self):
        fields = ["sku", "ean", "name", "price", "since", "active", "total"]
        rows = [
            ["00417", "0012345678905", "Crème & <fraîche>", 2.49, "2026-03-04", True, 4.98],
            ["00418", "4006381333931", "two\nlines 抹茶", 1299, "1999-12-31T18:30:00", False, 2598],
        ]
        for program in ("openpyxl", "libreoffice", "gnumeric", "xlsxwriter"):
            with self.subTest(program):
                found = self.load((TABLES / f"{program}.xlsx").read_bytes(), "--decimal=,", file="t.xlsx")
                self.assertEqual(found, {row[0]: dict(zip(fields, row, strict=True)) for row in rows})
        content = (TABLES / "libreoffice.xlsx").read_bytes()
        self.assertEqual(self.column(content, "price"), ["2.49", "1299"])
        self.assertIn("only the sheet 'Products' is read; choose with --sheet", self.stderr)
        self.assertEqual(self.column(content, "name", "--sheet=Archive"), ["Discontinued"])

    def test_shared_strings_beyond_the_memory_limit_are_read(self):
        strings = ["sku", "name", *(f"{n}{'x' * 5000}" for n in range(1000))]
        rows = ['<c t="s"><v>0</v></c><c t="s"><v>1</v></c>']
        rows += [f'<c><v>{n}</v></c><c t="s"><v>{n}</v></c>' for n in (2, 500, 999)]
        content = workbook(
            {
                "xl/sharedStrings.xml": f"<sst>{''.join(f'<si><t>{one}</t></si>' for one in strings)}</sst>",
                "xl/worksheets/sheet1.xml": f"<worksheet>{''.join(f'<row>{one}</row>' for one in rows)}</worksheet>",
            }
        )
        self.assertEqual(self.column(content, "name"), [strings[2], strings[500], strings[999]])

    def test_unreadable_files_are_refused_with_the_cause(self):
        name = namespace()
        long = "x" * (3 << 20)
        for content, message in (
            ((TABLES / "libreoffice.xls").read_bytes(), "(xls)"),
            ((TABLES / "libreoffice.ods").read_bytes(), "(ods"),
            ((TABLES / "uncalculated.xlsx").read_bytes(), "the formula in cell G4 has no saved result"),
            ((TABLES / "openpyxl.xlsx").read_bytes()[:3000], "truncated or corrupt"),
            (workbook({"xl/sharedStrings.xml": '<!DOCTYPE a [<!ENTITY b "c">]><a/>'}), "document type"),
            (workbook({"xl/sharedStrings.xml": f"<sst><si><t>{long}</t></si></sst>"}), "longer than 1 MiB"),
            (workbook({"xl/sharedStrings.xml": f"<sst a='{long}'/>"}), "longer than 1 MiB"),
            (workbook({"xl/sharedStrings.xml": "<a>" * 1000}), "nested too deeply"),
            (gzip.compress(MENU.encode())[:-9], "gzip data is truncated"),
            (gzip.compress(f"sku\n{long}".encode()), "longer than 1 MiB"),
            (bz2.compress(MENU.encode()), "this is not text"),
            (MENU.encode("utf-16-le"), "give --encoding utf16le"),
            (MENU.encode("utf-16")[:-1], "t.csv:3: not valid UTF-16LE"),
            (b"%PDF-1.7\n%\xe2\xe3", "PDF"),
            ("<html><table>", "HTML"),
            ("", "the file is empty"),
        ):
            with self.subTest(message):
                self.assert_fails(run_import(name, save(content), check=False), message, "0 rows were written")
        self.assertEqual(records(name), {})


class ImportTypes(ImportCase):
    def test_columns_warn_as_text_and_convert_with_types(self):
        for content, values in (
            ("sku;x\n1;4,50\n2;2,99\n3;1.299,00\n4;3\n", [4.5, 2.99, 1299, 3]),
            ('sku,x\n1,"1,299.00"\n2,$4.50\n3, 2.50\n4,3.00 \n5,\n', [1299, 4.5, 2.5, 3, None]),
            ("sku,x\n1,25.11.2019\n2,04.12.2026\n", ["2019-11-25", "2026-12-04"]),
        ):
            with self.subTest(content):
                self.assertTrue(all(isinstance(value, str) for value in self.column(content, "x")))
                self.assertRegex(self.stderr, "column 'x'.*--types")
                self.assertEqual(self.column(content, "x", "--types"), values)

    def test_ambiguous_columns_stay_text_until_a_flag_decides(self):
        content = "sku;zip;kg;day;paid\n1;01067;1.250;03/04/2026;TRUE\n"
        row = {"sku": "1", "zip": "01067", "kg": "1.250", "day": "03/04/2026", "paid": True}
        self.assertEqual(self.load(content, "--types"), {"1": row})
        self.assertRegex(self.stderr, "column 'kg'.*--decimal")
        self.assertRegex(self.stderr, "column 'day'.*--date-format")
        found = self.load(content, "--decimal", ",", "--date-format", "MM/DD/YYYY")
        self.assertEqual((found, self.stderr), ({"1": row | {"kg": 1250, "day": "2026-03-04"}}, ""))

    def test_a_decimal_mark_from_another_column_gets_a_warning(self):
        self.assertEqual(self.column("sku;kg;price\n1;1,250;4.50\n", "kg", "--column=kg:number"), [1250])
        self.assertRegex(self.stderr, "column 'kg'.*of other columns.*--decimal")

    def test_booleans_of_a_german_spreadsheet(self):
        self.assertEqual(self.column("sku;active\n1;WAHR\n2;FALSCH\n", "active", "--types"), [True, False])

    def test_day_numbers_and_local_dates_in_json_get_a_warning(self):
        self.assertEqual(self.column("sku,since\n1,46085\n", "since", "--types"), ["46085"])
        self.assertIn("--column 'since:date'", self.stderr)
        self.assertEqual(self.column("sku,since\n1,46085\n", "since", "--column=since:date"), ["2026-03-04"])
        self.assertEqual(self.column('{"sku":"1","since":"25.11.2019"}', "since"), ["25.11.2019"])
        self.assertIn("field 'since' has dates that will not sort", self.stderr)

    def test_day_numbers_keep_their_time_and_the_calendar_of_their_workbook(self):
        rows = [["sku", "since"], ["1", 44623], ["2", 35063.75]]
        write([Table(sandbox.path / "1904.xlsx", "xlsxwriter", rows, {"date_1904": True})])
        for content in ((sandbox.path / "1904.xlsx").read_bytes(), "sku;since\n1;46085\n2;36525,75\n"):
            with self.subTest(content[:2]):
                dates = self.column(content, "since", "--column=since:date")
                self.assertEqual(dates, ["2026-03-04", "1999-12-31T18:00:00"])
                self.assertEqual([type(one) for one in self.column(content, "since", "--types")], [str, str])
                self.assertIn("--column 'since:date'", self.stderr)

    def test_a_late_row_decides_the_type(self):
        content = "sku,x\n" + "".join(f"{n},{n}\n" for n in range(300)) + "last,n/a\n"
        self.assertEqual(self.load(content, "--types")["7"]["x"], "7")
        self.assertIn("'n/a' on line 302 is not a number", self.stderr)
        result = run_import(namespace(), "t.csv", "--column=x:number", check=False)
        self.assert_fails(result, "t.csv:302: column 'x': 'n/a' is not a number", " 0 rows were written")

    def test_dry_run_reports_and_writes_nothing(self):
        name = namespace()
        file = save("Menu\nSKU;Price\n001;4,50\n")
        output = run_import(name, file, "--dry-run", "--types", "--lowercase-names").stdout
        for line in ("Separator +';'", "Header +line 2", "price: number", "Rows +1", '{"sku":"001","price":4.50}'):
            self.assertRegex(output, line)
        self.assertEqual(records(name), {})


class ImportWrites(ImportCase):
    def test_a_corrected_file_completes_a_log(self):
        name = namespace("log")
        run_import(name, save(MENU))
        result = run_import(name, save(MENU + "003,Salt, coarse\n"), check=False)
        self.assert_fails(result, "t.csv:4: expected 2 fields, found 3", " 0 rows were written")
        self.assertEqual(records(name), MENU_RECORDS)
        for _ in range(2):
            self.assertEqual(run_import(name, save(MENU + "003,Salt\n")).stdout, "3 records\n")
        self.assertEqual(list(records(name)), ["001", "002", "003"])
        self.assert_fails(run_import(name, save(MENU + "003,Sugar\n"), check=False), "t.csv:4: key '003'", "exists")

    def test_a_rejected_row_is_named_and_the_count_is_exact(self):
        name = namespace("log")
        server.admin("PUT", f"/v1/records/{name}/025", 1)
        rows = [f"{n:03},\n" for n in range(100)]
        result = run_import(name, save("sku,name\n" + "".join(rows)), "--batch=10", check=False)
        written = [key for key in records(name) if key != "025"]
        self.assert_fails(result, "t.csv:27: key '025'", f" {len(written)} rows were written (lines 2 to 26")
        self.assertEqual(written[:25], [f"{n:03}" for n in range(25)])
        result = run_import(name, save("sku,name\n025,x\n"), check=False)
        self.assert_fails(result, "t.csv:2: key '025'", "0 rows were written")

    def test_batches_shrink_to_fit_a_fields_namespace(self):
        rows = {f"{n:03}": {"sku": f"{n:03}", "a": "1", "b": "2"} for n in range(300)}
        for content in ("sku,a,b\n" + "".join(f"{key},1,2\n" for key in rows), json.dumps(list(rows.values()))):
            name = namespace("fields")
            run_import(name, save(content))
            self.assertEqual(records(name), rows)

    def test_batches_are_halved_for_overwrites(self):
        name = namespace()

        def responses():
            metrics = server.admin("GET", "/metrics").body.decode()
            return int(re.search(r'mesh_http_requests_total\{class="2xx"\} (\d+)', metrics)[1])

        def requests(price, *flags):
            before = responses()
            run_import(name, save("sku,price\n" + "".join(f"{n},{price}\n" for n in range(400))), "--batch=20", *flags)
            return responses() - before

        # Later imports also find one stored record, whose fields they compare.
        inserts = requests(1) + 1
        self.assertEqual(requests(1), inserts)
        # Four batches are under way before the first response is read.
        self.assertEqual(requests(2), inserts + 16)
        self.assertEqual(requests(2, "--rewrite"), inserts + 20)

    def test_counters_are_set_to_the_values_of_the_file(self):
        name, copy = namespace("counter"), namespace("counter")
        file = save("sku,value\n001,5\n002,7\n003,0\n001,40\n")
        for flags in ([], ["--batch=1"]):
            run_import(name, file, *flags, "--yes")
            self.assertEqual(counters(name), {"001": 40, "002": 7, "003": 0})
            server.ctl("increment", name, "002", "1")
        run_import(copy, save(server.ctl("export", name).stdout), key="key")
        self.assertEqual(counters(copy), {"001": 40, "002": 8, "003": 0})
        file = save("sku,name,stock\n001,Tea,-2\n002,Jam,2.5\n")
        self.assert_fails(run_import(name, file, check=False), "--value")
        self.assert_fails(run_import(name, file, "--value=stock", check=False), "whole number", "0 rows were written")
        self.assertEqual(counters(name)["001"], 40)
        run_import(name, save("sku,name,stock\n001,Tea,-2\n"), "--value=stock")
        self.assertEqual(counters(name)["001"], -2)

    def test_an_export_of_all_sites_is_restored_to_each_site(self):
        name, copy = namespace(audience="site"), namespace(audience="site")
        for site in ("s1", "s2"):
            run_import(name, save(f"sku,at\na,{site}\nb,{site}\n"), f"--site={site}")
        exported = server.ctl("export", name, "--site=*").stdout
        self.assertEqual(len(exported.splitlines()), 4)
        resumed = server.ctl("export", name, "--site=*", "--after=s1/a").stdout
        self.assertEqual(resumed.splitlines(), exported.splitlines()[1:])
        self.assert_fails(run_import(copy, save(exported), key="key", check=False), "--site '*'", "0 rows")
        run_import(copy, "t.csv", "--site=*", key="key")
        for site in ("s1", "s2"):
            self.assertEqual(records(copy, site), {key: {"sku": key, "at": site} for key in "ab"})

    def test_log_entries_that_share_a_key_are_all_restored(self):
        name, copy = namespace("log"), namespace("log")
        server.admin("PUT", f"/v1/records/{name}/7", 1)
        entry = json.loads(server.ctl("export", name).stdout) | {"twin": True}
        file = save("".join(json.dumps(entry | {"text": text}) + "\n" for text in "12"))
        self.assertIn("shares its key", run_import(copy, file, key="key").stderr)
        self.assertEqual(records(copy), {"7": 1, "7~2": 2})

    def test_an_edited_export_is_restored_or_gets_a_warning(self):
        name = namespace()
        server.admin("PUT", f"/v1/records/{name}/7", 1)
        entry = json.loads(server.ctl("export", name).stdout)

        def restore(without="", **members):
            row = {member: value for member, value in (entry | members).items() if member != without}
            return run_import(name, save(json.dumps(row)), key="key", check=False)

        for value, member in enumerate(("author", "etag")):
            self.assertEqual((restore(member, text=str(value)).stderr, records(name)), ("", {"7": value}))
        self.assertIn("the whole object is stored", restore("content_type").stderr)
        for time in ("2031-02-30T00:00:00Z", "2031-02-29T00:00:00Z", "2031-04-31T00:00:00Z", "2031-01-01T25:00:00Z"):
            self.assert_fails(restore(expires=time), "t.csv:1: 'expires' must be a time", time)
        for time in ("2400-02-29T00:00:00Z", "2400-02-29T23:30:00.5-02:00"):
            self.assertIn("t.csv:1: 'expires' is beyond the limit", restore(expires=time).stderr)


class ImportFleet(unittest.TestCase):
    def test_names_that_differ_only_in_case_or_punctuation_get_a_warning(self):
        def similar(*arguments):
            result = sandbox.run("meshctl", "ticket", *arguments, f"--keys={mesh.keys}")
            return re.findall(r"'(\S+)' differs from '(\S+)'", result.stderr)

        rows = ["Soho,a,north", "soho,a,", "soho,b,", "Soho,A,North", "soho.,a,", "HQ,a,", "s1-11,a,", "s11-1,a,"]
        file = save("\n".join(["site,node,groups", *rows]))
        pairs = [("soho", "Soho"), ("Soho/A", "Soho/a"), ("North", "north"), ("soho.", "Soho"), ("HQ", "hq")]
        for flags in (["--dry-run"], []):
            self.assertEqual(similar("batch", file, "--out-dir=similar", *flags), pairs)
        single = ("create", "--node=c", "--out=single.ticket")
        self.assertEqual(similar(*single, "--site=SOHO", "--group=NORTH"), [("SOHO", "Soho"), ("NORTH", "north")])
        self.assertEqual(similar(*single, "--site=soho", "--yes"), [])

    def test_a_fleet_table_is_decoded_and_padded_like_an_import(self):
        file = save("site;node;Właściciel;central\r\nlodz;a;Żaneta\r\n".encode("cp1250"))
        command = ["meshctl", "ticket", "batch", file, "--out-dir=unused", "--dry-run", "--pad-rows"]
        self.assertRegex(sandbox.run(*command, check=False).stderr, "t.csv:1: not valid UTF-8.*--encoding")
        result = sandbox.run(*command, "--encoding=windows-1250")
        self.assertEqual(result.stdout.split()[6:], ["lodz", "a", "no", "no", "-", "-"])
        self.assertIn("the column 'Właściciel' is ignored", result.stderr)

    def test_a_fleet_table_from_a_spreadsheet_gives_tickets(self):
        file = save("Site;Node;Central;Remarks\r\nhq;second;Yes;rack 2\r\n")
        command = ["meshctl", "ticket", "batch", file, f"--keys={mesh.keys}", "--out-dir=tickets"]
        self.assertEqual(sandbox.run(*command, "--dry-run").stdout.split()[6:], ["hq", "second", "yes", "no", "-", "-"])
        self.assertFalse((sandbox.path / "tickets").exists())
        self.assertIn("the column 'Remarks' is ignored", sandbox.run(*command).stderr)
        self.assertIn("at hq", sandbox.run("meshctl", "join", "tickets/hq/second.ticket", "--data=second").stdout)
