# SPDX-License-Identifier: Apache-2.0
"""Who may run SQL and stored statements, and what they can reach."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import ExitCode, request

from ..tooling.node import problem, refusal

CSV = {"Accept": "text/csv"}
FORBIDDEN = [
    "WITH g(name) AS (VALUES(NULL)) SELECT name FROM g FULL JOIN main.namespace USING(name)",
    "WITH g(name,sql) AS (VALUES(NULL,NULL)) SELECT name,sql FROM g NATURAL FULL JOIN sqlite_temp_schema",
    *(f"SELECT * FROM {table}" for table in ("t1", "main.t1", "e1_0", "namespace", "sqlite_master")),
    *(f"SELECT * FROM {table}" for table in ("sqlite_temp_master", "pragma_database_list", "pragma_table_info('t1')")),
    "SELECT count(*) FROM t9",
    "SELECT sql FROM sqlite_schema",
    "WITH menu AS (SELECT * FROM t1) SELECT * FROM menu",
    "SELECT * FROM (SELECT * FROM t1) AS menu",
    "WITH x AS (SELECT * FROM main.t1) SELECT * FROM x",
    "SELECT * FROM menu WHERE key IN (SELECT key FROM t1)",
    "WITH RECURSIVE t(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM t) SELECT count(*) FROM t",
    "SELECT count(*) FROM " + ", ".join(f"menu {alias}" for alias in "abcdefghijklmnopqrstuv"),
    "ATTACH 'centre/mesh.sqlite' AS x",
    "PRAGMA wal_checkpoint(truncate)",
    "INSERT INTO menu VALUES(1)",
    "DELETE FROM t1",
    "DROP TABLE t1",
    "CREATE TEMP TABLE x(y)",
    "SELECT load_extension('x')",
    "SELECT length(zeroblob(900000000))",
    "SELECT length(hex(randomblob(400000000)))",
    "SELECT printf('%.*c', 900000000, 'x')",
    "SELECT length(replace(key, 'a', 'b')) FROM menu",
    "SELECT group_concat(key) FROM menu",
    "EXPLAIN SELECT * FROM menu",
    "EXPLAIN QUERY PLAN SELECT * FROM menu",
    "SELECT 1; DELETE FROM t1",
    "VACUUM INTO 'copy'",
    "BEGIN",
    "SELECT readfile('centre.log')",
    "SELECT * FROM menu WHERE",
    "",
]


@pytest.fixture(scope="module", autouse=True)
def indexes(server):
    server.namespace("wages")
    for name in ("menu", "wages"):
        for key, cents in [("a", 450), ("b", 420), ("c", 600)]:
            assert server.put(f"{name}/{key}", {"cents": cents, "in": [{"x": "egg"}, {"x": key}]}).status == 201
        server.ctl("index", "create", name, "cents:number", "in[].x")
        server.wait_for_index(f"{name}?order=cents")


def sql(server, text, headers=None):
    return request(server.data / "admin.sock", "POST", "/v1/sql", {"sql": text}, headers)


def test_sql_reads_indexed_fields_and_array_elements(server):
    assert "2  1050" in server.ctl("sql", "SELECT count(*) n, sum(cents) FROM menu WHERE cents > ?", 430).stdout
    assert b'[["egg",3],["a",1]' in sql(server, "SELECT x, count(*) FROM menu_in GROUP BY x ORDER BY 2 DESC, 1").body
    assert sql(server, "SELECT key, cents FROM menu ORDER BY key", CSV).body.startswith(b"key,cents\r\na,450\r\n")


def test_writes_internal_tables_and_unbounded_work_are_refused(server):
    for text in FORBIDDEN:
        # A namespace is visible only if the statement mentions it.
        assert problem(sql(server, text + " /* menu, wages */")) == (400, "bad_selector"), text
    assert b"[[3]]" in sql(server, "SELECT count(*) FROM menu").body


def test_sql_needs_its_own_grant_and_one_for_the_namespace(server):
    count = {"sql": "SELECT count(*) FROM menu"}
    assert server.post("/v1/sql", {"sql": "SELECT 1"}).status == 403
    assert server.post("/v1/sql", count, server.token("writer", "*:w")).status == 403
    assert server.post("/v1/sql", count, server.token("analyst", "_sql")).status == 400


def test_a_grant_for_a_statement_allows_only_that_statement(server):
    server.ctl("statement", "create", "cheap", "SELECT key FROM menu WHERE cents < ? ORDER BY key", "--parameter=most")
    server.ctl("statement", "create", "cheap-wages", "SELECT key FROM wages")
    assert "b" in server.ctl("statement", "run", "cheap", "most=430").stdout.split()
    assert "'most'" in server.attempt("statement", "run", "cheap").stderr
    board = server.token("board", "_statements:r:cheap")
    table = server.get("/v1/statements/cheap?most=500", board | CSV)
    assert (table.status, table.body) == (200, b"key\r\na\r\nb\r\n")
    with ThreadPoolExecutor(8) as panels:
        responses = panels.map(server.get, (f"/v1/statements/cheap?most={n}" for n in range(501, 509)))
        assert [response.status for response in responses] == [200] * 8
    for path in ("/v1/statements/other", "/v1/statements/cheap-wages", "menu/a"):
        assert server.get(path, board).status == 403, path
    assert b"wages" not in server.get("/v1/statements", board).body
    assert server.post("/v1/sql", {"sql": "SELECT 1"}, board).status == 403
    assert server.put("/v1/statements/mine", {"sql": "SELECT key FROM wages"}).status == 403
    server.ctl("statement", "remove", "cheap", "--yes")
    refusal(server.attempt("statement", "run", "cheap", "most=1"), ExitCode.NOT_FOUND)
