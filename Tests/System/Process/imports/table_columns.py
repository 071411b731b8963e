# SPDX-License-Identifier: Apache-2.0
"""Random columns for the round-trip test.

A generator chooses a meaning and then writes it down, so the expected values need no parser.
"""

import datetime
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal

from .table_writers import Cell


@dataclass
class Value:
    """A cell, and what an import should store for it without and with --types."""

    cell: object
    text: str
    typed: object


@dataclass
class Kind:
    label: str
    generate: Callable
    # An ordinary column must arrive exactly and without a warning.
    is_ordinary: bool = False
    # The file lacks the value or shows another, so a warning excuses any result. Elsewhere it excuses only kept text.
    is_lossy: bool = False
    name: str = "field"


def text(value):
    return Value(value, value, value)


def fill(random, pattern):
    """Replaces # with any digit, and N with one that is not 0."""
    return "".join(str(random.randint(int(one == "N"), 9)) if one in "#N" else one for one in pattern)


def day(random):
    return datetime.datetime(1950, 1, 1) + datetime.timedelta(days=random.randrange(40_000))


def prose(random):
    pieces = ["é", "抹茶", "😀", '"', ",", ";", "|", "\t", "\n", "\\", "<&>", "'", " ", "4.50", "="]
    return text(f"Tea{''.join(random.choices(pieces, k=random.randrange(5)))}cup")


def code(*patterns, **traits):
    return Kind(f"text {patterns}", lambda random: text(fill(random, random.choice(patterns))), **traits)


def number(*patterns, marks=("", "."), form="{}", **traits):
    def generate(random):
        value = Decimal(fill(random, random.choice(patterns)))
        written = form.format(f"{value:,}".translate({ord(","): marks[0], ord("."): marks[1]}))
        return Value(written, written, value)

    return Kind(f"number {patterns} {marks} {form}", generate, **traits)


def date(form, **traits):
    def generate(random):
        value = day(random)
        return Value(f"{value:{form}}", f"{value:{form}}", f"{value:%Y-%m-%d}")

    return Kind(f"date {form}", generate, **traits)


def choice(label, *values, **traits):
    return Kind(label, lambda random: random.choice(values), **traits)


def sparse(placeholder):
    price = number("N.#N").generate
    return Kind(f"prices among {placeholder}", lambda r: price(r) if r.random() < 0.3 else text(placeholder))


def protected(random):
    digits = fill(random, "#####")
    return Value(f'="{digits}"', digits, digits)


def sheet_number(pattern, form):
    def generate(random):
        digits = fill(random, pattern)
        return Value(Cell(float(digits), form), digits, Decimal(digits))

    return Kind(f"{pattern} as {form}", generate, is_ordinary=True)


def sheet_code(pattern, form, shown="{}", **traits):
    def generate(random):
        digits = fill(random, pattern)
        return Value(Cell(int(digits), form), shown.format(digits), shown.format(digits))

    return Kind(f"{pattern} as {form}", generate, **traits)


def sheet_date(form, has_time=False):
    def generate(random):
        value = day(random) + datetime.timedelta(seconds=random.randrange(1, 86_400) if has_time else 0)
        iso = (value if has_time else value.date()).isoformat()
        return Value(Cell(value, form), iso, iso)

    return Kind(f"date as {form}", generate, is_ordinary=True)


def sheet_time(form, first_hour, last_hour, **traits):
    def generate(random):
        ends = [3600 * first_hour, 3600 * last_hour]
        seconds = random.choice([*ends, random.randint(*ends), random.randint(*ends)])
        minutes, second = divmod(abs(seconds), 60)
        clock = f"{'-' * (seconds < 0)}{minutes // 60:02}:{minutes % 60:02}:{second:02}"
        return Value(Cell(seconds / 86_400, form), clock, clock)

    return Kind(f"{first_hour} to {last_hour} hours as {form}", generate, **traits)


def formula(label, saved):
    def generate(random):
        half = random.randint(1, 999)
        return Value(Cell(saved(2 * half), formula=f"={half}*2"), str(2 * half), Decimal(2 * half))

    return Kind(label, generate, is_lossy=True)


TEXT = [
    Kind("prose", prose, is_ordinary=True),
    *(code(one, is_ordinary=True) for one in ("0####", "N############", "+34N########", "AB-###", "a#@example.com")),
    number("N", "N##", "-N#", "N######", "0", is_ordinary=True),
    number("N.##", "N###.##", "-N#.##", is_ordinary=True, name="price"),
    date("%Y-%m-%d", is_ordinary=True),
    choice("boolean", Value("true", "true", True), Value("FALSE", "FALSE", False), is_ordinary=True),
    *map(code, ("192.168.1##.1##", "+34 6## ### ###", "N ### ### ### ###", "6## ### ###", "0# ## ## ## ##")),
    *map(code, ("+N#", "NEN", "0N.##", "N.N.N", "(0##) ###-####", "N/N", "N-N", "N#:##", "N# kg", "N#%")),
    code("N.N", "N.N0", name="version"),
    code("#####", name="postcode"),
    choice("country", text("NO"), text("NA"), text("DE")),
    *(
        number(*patterns, marks=marks)
        for marks in ((",", "."), (".", ","), (" ", ","), ("'", "."))
        for patterns in (["N###"], ["N.###"], ["N###.##", "N#.##", "N######", "-N###"])
    ),
    number("N#.##", form="${}"),
    number("N###.##", marks=(".", ","), form="{} €"),
    number("N.###################N"),
    *map(date, ("%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y", "%d.%m.%y", "%d %b %Y")),
    *map(sparse, ("-", "NULL", "n/a")),
]
SHEET = [
    *(sheet_number("N###.#N", one) for one in ("General", "0", "#,##0.00", "0.00E+00", "# ?/16", '0.00 "€"')),
    sheet_number("-N#.#N", '_("$"* #,##0.00_);_("$"* \\(#,##0.00\\);_("$"* "-"??_);_(@_)'),
    sheet_number("-N##", "#,##0\\ [$€-407];[Red]\\-#,##0\\ [$€-407]"),
    sheet_number("N.##N", "0.000"),
    sheet_number("0.#N", "0%"),
    sheet_code("#####", "00000", is_ordinary=True),
    sheet_code("0#####", "000-000", is_ordinary=True),
    sheet_code("0N########", '0#" "##" "##" "##" "##', is_ordinary=True),
    sheet_code("0N#######", "[<=99999]00000;00000-0000", is_ordinary=True),
    sheet_code("N#########", "[<=9999999]###-####;(###) ###-####", is_ordinary=True),
    sheet_code("0##########", "000.000.000-00", is_ordinary=True),
    sheet_code("N############", "0", is_ordinary=True),
    sheet_code("N################N", "0", is_lossy=True),
    sheet_code("####", '"SKU-"0000', "SKU-{}", is_lossy=True),
    sheet_code("N########", "\\0#", "0{}", is_lossy=True),
    sheet_code("N#", 'General" kg"', "{} kg", is_lossy=True),
    sheet_code("N#", '0"%"', "{}%", is_lossy=True),
    sheet_code("N#", "-0", "-{}", is_lossy=True),
    sheet_code("1", '"open";;"closed"', "open", is_lossy=True),
    *map(sheet_date, ("dd/mm/yyyy", "m/d/yy", "[$-F800]dddd\\,\\ mmmm\\ dd\\,\\ yyyy", 'yyyy"年"m"月"d"日";@')),
    sheet_date("yyyy-mm-dd hh:mm:ss.000", has_time=True),
    *(sheet_time(one, 0, 24, is_ordinary=True) for one in ("hh:mm", "h:mm AM/PM", "mm:ss.0", "hh.mm")),
    *(sheet_time(one, 0, 900, is_ordinary=True) for one in ("[h]:mm", "[mm]:ss", "[h]:mm;;")),
    sheet_time("[h]:mm;-[h]:mm", -40, 40, is_ordinary=True),
    sheet_time("hh:mm", 20, 30),
    sheet_time('d "days" hh:mm', 30, 90, is_lossy=True),
    choice("boolean cell", Value(True, "true", True), Value(False, "false", False), is_ordinary=True),
    choice("text with a prefix", Value(Cell("A", '"Aisle "@'), "Aisle A", "Aisle A"), is_lossy=True),
]
KINDS = {
    "csv": [*TEXT, Kind("protected text", protected)],
    "openpyxl": [*TEXT, *SHEET, choice("failed lookup", Value("#N/A", "Tea", "Tea"), is_lossy=True)],
    "xlsxwriter": [*TEXT, *SHEET, formula("outdated formula", lambda result: result + 1)],
}
UNCALCULATED = formula("uncalculated formula", lambda _: None)
