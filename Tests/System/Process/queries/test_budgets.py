# SPDX-License-Identifier: Apache-2.0
"""Every statement and query ends with an answer or a clear refusal, within bounded time and memory."""

import http.client
import json
import random
from contextlib import ExitStack, closing
from urllib.parse import quote

import pytest
from harness import eventually, request
from harness.levels import is_soak, seed

from ..tooling.node import problem
from ..tooling.till import MEMORY_KIBIBYTES, PATIENCE_SECONDS

pytestmark = pytest.mark.usefixtures("till")

REFUSED = (400, "bad_selector")
CAUSES = ("exceeded its", "at most", "multiply to more than", "too complex", "too large", "too many")
COUNT_TO = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {}) "
ENDLESS = COUNT_TO.format(10**15) + "SELECT count(*) FROM n"


@pytest.fixture(scope="module")
def analyst(server):
    server.namespace("texts")
    letters = random.Random(1)
    for number in range(8):
        assert server.put(f"texts/{number}", {"body": "".join(letters.choices("ab", k=20_000))}).status == 201
    server.ctl("index", "create", "texts", "body", "--text=body", "--trigrams")
    server.wait_for_index("texts?order=body")
    return server.token("analyst", "_sql", "texts:r")


@pytest.fixture(scope="module")
def ask(server, analyst):
    def send(path, body=None):
        return request(server.http_port, "POST" if body else "GET", path, body, analyst, PATIENCE_SECONDS)

    return send


def statement(text, *params, seconds=5):
    # A namespace is visible only if the statement mentions it.
    return "/v1/sql", {"sql": f"{text} /* texts */", "params": params, "seconds": seconds}


def chain(first, link, length, last="SELECT * FROM @"):
    """Each table is made from the one before it, which is `@`."""
    links = "".join(f",a{n + 1} AS({link.replace('@', f'a{n}')})" for n in range(length))
    return f"WITH a0 AS({first}){links} {last.replace('@', f'a{length}')}"


def unions(length):
    return chain("SELECT 1 x", "SELECT x FROM @ UNION SELECT x FROM @", length)


def nested(length):
    return chain("SELECT length(key) x FROM texts", f"SELECT {'~' * 80}x x FROM @", length)


def matching(*patterns, **options):
    selector = {"$or": [{"body": {"$regex": pattern}} for pattern in patterns]}
    if options.get("scan"):
        # Without a search, the scan would use the index.
        options["text"] = "a"
    return "/v1/query/texts", {"selector": selector, "values": False, **options}


def sort_of(rows):
    return statement(COUNT_TO.format(rows) + "SELECT i FROM n ORDER BY i || ?", "a" * 60_000)


def trim_of(length):
    return statement("SELECT length(trim(?, ?))", "a" * 32_768, "b" * length)


@pytest.mark.parametrize(
    ("within", "beyond", "cause"),
    [
        (statement(unions(12)), statement(unions(13)), "preparation's memory limit of 8 MiB"),
        (sort_of(1050), sort_of(1130), "its memory limit of 64 MiB"),
        (statement(nested(5)), statement(nested(100)), "limit on nesting"),
        (statement("SELECT count(*) FROM texts"), statement(ENDLESS, seconds=1), "time limit of 1"),
        (trim_of(2048), trim_of(2049), "arguments of trim"),
        (statement("SELECT length(?)", "a" * 65_536), statement("SELECT length(?)", "a" * 65_537), "too big"),
        (matching("^Z.{999}.{676}"), matching("^Z.{999}.{677}"), "bytes for one text"),
        (matching("^Z.{999}.{676}", scan=True), matching("^Z.{999}.{677}", scan=True), "bytes for one text"),
        (("/v1/query/texts", {"text": "c" * 4096}), ("/v1/query/texts", {"text": "c" * 4097}), "4096 bytes"),
    ],
    ids=["preparation", "sort", "nesting", "time", "trim", "parameter", "match", "match in a scan", "search"],
)
def test_a_limit_admits_what_is_within_it_and_names_itself(ask, within, beyond, cause):
    refusal = ask(*beyond)
    assert problem(refusal) == REFUSED
    assert cause in refusal.body.decode()
    answer = ask(*within)
    assert answer.status == 200, answer.body


def test_metered_functions_give_the_results_of_the_originals(ask):
    calls = "instr(?1, 'ä'), ?1 LIKE 'X_b%', ?1 LIKE 'x!%' ESCAPE '!', ?1 GLOB '*[b-c]x', instr(NULL, ?1)"
    expected = [2, 1, 0, 1, None]
    assert ask(*statement(f"SELECT {calls}", "xäbx")).json()["rows"] == [expected]
    many = f"SELECT {', '.join([calls] * 8)}, trim(?1, 'x'), ltrim(?1, 'äx'), rtrim(1200, 0)"
    assert ask(*statement(many, "xäbx")).json()["rows"] == [[*expected * 8, "äb", "bx", "12"]]


def abandon(server, headers, count, path, body):
    with ExitStack() as stack:
        for _ in range(count):
            connection = stack.enter_context(closing(http.client.HTTPConnection("127.0.0.1", server.http_port)))
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json", **headers})


def test_statements_of_departed_clients_give_up_their_slot_and_their_places(server, analyst, ask):
    count = statement("SELECT count(*) FROM texts")
    # One runs and 16 wait, which would take over eight minutes.
    abandon(server, analyst, 17, *statement(ENDLESS, seconds=30))
    eventually(lambda: ask(*count).status == 200, "a place in the queue")


def test_queries_of_departed_clients_give_up_the_slot_for_reports(server, analyst, ask):
    slow = ".{0,500}a.{0,500}Z"
    # These would hold the slot for five seconds each.
    abandon(server, analyst, 8, *matching(*[slow] * 16))
    # It is slow enough to need the same slot.
    report = ask(*matching("a.{200}Z", "b.{200}Z", total=True))
    assert (report.status, report.json().get("total")) == (200, 0)


def costly_statements(chance):
    def run(text, *params):
        return statement(text, *params, seconds=1)

    def doubled(first, last="SELECT * FROM @"):
        link = chance.choice(["x + x", "x AND x", "x OR x", "max(x, x)", "CASE WHEN x THEN x END"])
        return chain(first, f"SELECT {link} x FROM @", chance.randint(9, 24), last)

    joined = ", ".join(f"texts t{n}" for n in range(chance.randint(2, 40)))
    link = chance.choice(
        [
            "SELECT x FROM @ UNION SELECT x FROM @",
            "SELECT x FROM @ UNION ALL SELECT x FROM @",
            "SELECT p.x FROM @ p, @ q",
            "SELECT (SELECT x FROM @) + (SELECT x FROM @) x",
            "SELECT sum(x) OVER (ORDER BY x) x FROM @ WHERE x IN @",
        ]
    )
    length = chance.randint(20_000, 60_000)
    text, other = "a" * length, "a" * (length // 2) + "b"
    search = chance.choice(["instr(?1 || key, ?2)", f"?1 || key LIKE '%{'a' * 90}' || substr(?2, -1)"])
    yield run(chain("SELECT key x FROM texts", link, chance.randint(10, 60)))
    yield run(doubled("SELECT length(body) x FROM texts"))
    yield run(doubled(f"SELECT t0.key = t1.body x FROM {joined}", "SELECT 1 FROM @ WHERE x"))
    yield run(nested(chance.randint(10, 170)))
    yield run(chain(f"SELECT {search} x FROM texts", "SELECT x + x x FROM @", chance.randint(3, 12)), text, other)
    yield run(f"SELECT {chance.choice(['trim', 'ltrim', 'rtrim'])}(?, ?)", text, "b" * length + "a")
    yield run(COUNT_TO.format(chance.randint(500, 5000)) + 'SELECT i FROM n ORDER BY ? || -i COLLATE "icu:de"', text)
    yield run(f"SELECT count(DISTINCT t0.body || t1.body || t1.key) FROM {joined}")


def costly_queries(chance):
    def pattern():
        atom = chance.choice([".", "[ab]", r"\w", "(?:a|b)", r"(?:[ab]\B\B\B)", r"\p{L}"])
        return f"{atom}{{0,{chance.randint(20, 999)}}}a{atom}{{{chance.randint(20, 900)}}}Z"

    word = "".join(chance.choices(chance.choice(["a", "ab", "äß"]), k=chance.choice([2000, 4000, 100_000])))
    yield matching(*(pattern() for _ in range(chance.randint(1, 64))), scan=chance.random() < 0.5)
    yield "/v1/query/texts", {"text": word, "scan": chance.random() < 0.5}
    yield (f"/v1/records/texts?body=ilike.{quote('*' + '_' * chance.randint(100, 6000) + 'Z')}",)


@pytest.mark.soak_too
def test_no_generated_request_escapes_its_budget(server, ask):
    chance = random.Random(seed())
    for _ in range(15 if is_soak() else 1):
        for costly in [*costly_statements(chance), *costly_queries(chance)]:
            response, shown = ask(*costly), str(costly)[:600]
            if response.status != 200:
                assert problem(response) == REFUSED, shown
                assert any(cause in response.body.decode() for cause in CAUSES), (response.body, shown)
            assert server.peak_kibibytes() < MEMORY_KIBIBYTES, shown
