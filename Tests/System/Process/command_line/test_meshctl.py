# SPDX-License-Identifier: Apache-2.0
"""Arguments, contexts, exit codes and the data commands of meshctl."""

import os

import pytest
from harness import TOP, ExitCode, eventually

from ..tooling.node import refusal


def test_exit_codes_tell_a_missing_server_from_wrong_usage(sandbox):
    refusal(sandbox.run("meshctl", "peers", "--data=.", check=False), os.EX_UNAVAILABLE)
    refusal(sandbox.run("meshctl", "peers", "--data=.", "--nonsense", check=False), ExitCode.USAGE)
    assert "_meshctl" in sandbox.run("meshctl", "completion", "bash").stdout


@pytest.mark.root
def test_a_context_selects_the_server(sandbox, server):
    def ctl(command, code=ExitCode.SUCCESS, **env):
        # An empty /var/lib hides a server that is installed on this machine.
        hidden = ["--mount", "sh", "-c", 'mount -t tmpfs none /var/lib && exec "$0" "$@"']
        meshctl = [sandbox.programs / "meshctl", *command.split()]
        result = sandbox.run("/usr/bin/unshare", *hidden, *meshctl, env=env, check=False)
        assert result.returncode == code, result.stderr
        return result.stdout

    ctl("status", os.EX_UNAVAILABLE)
    ctl(f"context add hq --url {server.url}")
    ctl("status", os.EX_UNAVAILABLE)
    assert "centre" in ctl("status --context hq")
    ctl("context use hq")
    assert "centre" in ctl("status")
    assert f"*  hq     {server.url}" in ctl("context list")
    ctl("status --context local", os.EX_UNAVAILABLE)
    ctl(f"status --context hq --url {server.url}", ExitCode.USAGE)
    ctl("context use elsewhere", ExitCode.NOT_FOUND)
    ctl("context add x --url hq", ExitCode.USAGE)
    ctl("status", os.EX_UNAVAILABLE, MESH_DATA="nowhere")
    ctl("context remove hq")
    ctl("status", os.EX_UNAVAILABLE)


def test_a_negative_amount_is_not_taken_for_a_flag(server):
    server.namespace("stock", "counter", "site", "site")
    for arguments, output in [
        ("shirt 10", "10\n"),
        ("shirt -3", "7\n"),
        ("shirt -3 --floor --name sale-1", "4\n"),
        ("shirt -- -1", "3\n"),
        ("-5 1", ""),
        ("shirt 1", "4\n"),
    ]:
        assert server.attempt("increment", "stock", *arguments.split()).stdout == output


def test_put_recognises_json_so_that_query_shows_its_fields(server):
    server.namespace("dishes")
    server.ctl("put", "dishes", "soup", '{"cents":450}')
    server.ctl("put", "dishes", "note", "closed on Mondays")
    server.ctl("index", "create", "dishes", "cents:number")
    eventually(lambda: server.attempt("query", "dishes", "cents=gt.400", "-o", "name").stdout == "soup\n", "the index")
    table = server.ctl("query", "dishes").stdout
    assert table.startswith("KEY ") and " CENTS " in table and "closed on Mondays" in table


def test_a_missing_file_is_named_and_an_unwritable_one_creates_no_token(server):
    assert refusal(server.attempt("import", "menu", "no.csv", "--key=key")) == "meshctl: no.csv is missing\n"
    create = ["token", "create", "--name=till", "--allow=menu:r"]
    refusal(server.attempt(*create, "--out=nowhere/till.token"))
    server.ctl(*create, "--out=till.token")


def load(node, name, content, *flags, namespace="menu", key="id"):
    (node.sandbox.path / name).write_bytes(content)
    return node.attempt("import", namespace, name, "--key", key, *flags)


def test_a_repeated_import_takes_effect_and_an_export_restores_values(centre):
    for price in (300, 200, 300):
        assert load(centre, f"{price}.csv", b"key,price\ntea,%d\n" % price, key="key").returncode == ExitCode.SUCCESS
        assert centre.get("menu/tea").body == b'{"key":"tea","price":"%d"}' % price
    centre.ctl("put", "menu", "soup", 'hot "and" good')
    export = centre.ctl("export", "menu").stdout
    centre.ctl("put", "menu", "soup", "gone")
    assert load(centre, "menu.ndjson", export.encode(), key="key").returncode == ExitCode.SUCCESS
    assert centre.ctl("get", "menu", "soup").stdout == 'hot "and" good'
    assert centre.ctl("get", "menu", "tea").stdout == '{"key":"tea","price":"300"}'


def test_an_export_escapes_invisible_characters_and_has_each_value_once(server):
    body = '{"a":"é\u202e\u0301\x7f\U000e0041"}'
    server.http("PUT", "/v1/records/menu/odd", body.encode(), {"Content-Type": "application/json"})
    text = '"text":"{\\"a\\":\\"é\\u202e\u0301\\u007f\\udb40\\udc41\\"}","written_ms":'
    assert text in server.ctl("export", "menu").stdout


def test_import_follows_its_format_flags_and_names_bad_rows(server):
    table = 'id;what\r\n1;"two\r\nlines; one ""field"""\r\n\r\n2;plain'.encode("utf-8-sig")
    assert load(server, "a.csv", table, "--separator=;").stdout == "2 records\n"
    assert server.get("menu/1").json() == {"id": "1", "what": 'two\r\nlines; one "field"'}
    assert server.get("menu/2").json() == {"id": "2", "what": "plain"}
    latin = "id,what\n3,café\n".encode("latin1")
    assert "b.csv:2: not valid utf8" in refusal(load(server, "b.csv", latin, "--encoding=utf8"))
    assert load(server, "b.csv", latin, "--encoding=latin1").returncode == ExitCode.SUCCESS
    assert server.get("menu/3").json() == {"id": "3", "what": "café"}
    repeated = load(server, "c.csv", b"id,n\n4,1\n5,2\n4,3\n", "--batch=1", "--yes")
    assert "rows that repeat an earlier key: 1 " in repeated.stderr
    assert server.get("menu/4").json() == {"id": "4", "n": "3"}
    for content, message in [
        (b"name,n\nx,1\n", "d.csv:1: no column 'id' for --key; the columns are name, n"),
        (b"id,n\n1,2\n3\n", "d.csv:3: expected 2 fields, found 1"),
        (b'id,n\n1,"2\n', "unterminated quoted field"),
    ]:
        assert message in load(server, "d.csv", content).stderr


def test_records_replicate_both_ways_and_a_signed_export_can_be_verified(sandbox, centre):
    def verify(text):
        (sandbox.path / "signed.ndjson").write_text(text)
        return sandbox.run("/usr/bin/python3", TOP / "tools/verify-export.py", "signed.ndjson", check=False)

    till = centre.add("till", "s1")
    centre.namespace("orders", "log", "site", "site")
    centre.namespace("prices", writers="central")
    for number in range(5):
        centre.ctl("put", "prices", f"k/{number % 3}", f"v{number}")
    till.wait_for_body("prices/k/1", b"v4")
    assert "may not write" in refusal(till.attempt("put", "prices", "k/9", "mine"))
    table = b'id,what\n1,"coffee, black"\n2,"a ""tea"""\n'
    assert load(till, "o.csv", table, namespace="orders").stdout == "2 records\n"
    assert load(till, "o.csv", table, namespace="orders").returncode == ExitCode.SUCCESS
    centre.wait_for_output("get orders 2 --site s1", r'{"id":"2","what":"a \"tea\""}')
    assert centre.ctl("digest", "orders@site/s1").stdout == till.ctl("digest", "orders@site/s1").stdout
    export = centre.ctl("export", "prices", "--signed").stdout
    verified = verify(export)
    assert verified.returncode == ExitCode.SUCCESS and "verified: " in verified.stdout
    before, after = export.rsplit(b"v4".hex(), 1)
    refusal(verify(before + b"v5".hex() + after))


def test_a_schema_is_set_tried_enforced_and_removed(sandbox, centre):
    def schema(text, *flags):
        (sandbox.path / "schema.json").write_text(text)
        return centre.attempt("namespace", "schema", "menu", "schema.json", *flags)

    loose = '{"type":"object","required":["cents"],"properties":{"cents":{"type":"integer"}}}'
    strict = '{"required":["cents","of"]}'
    sale = ("menu/c", {"cents": 1}, {"Idempotency-Key": "sale-1"})
    assert schema(loose).returncode == ExitCode.SUCCESS
    assert "cents" in centre.ctl("namespace", "schema", "menu").stdout
    assert centre.put("menu/a", {"cents": 450, "new": True}).status == 201
    refused = centre.put("menu/a", {"cents": "450"})
    assert refused.status == 422 and b"cents is string, not integer" in refused.body
    assert centre.put("menu/a", "450").status == 422
    assert centre.put(*sale).status == 201
    assert "2 of 2 records" in refusal(schema(strict, "--try"), ExitCode.DEGRADED)
    assert "2 of 2 records" in refusal(schema(strict))
    assert schema(strict, "--yes").returncode == ExitCode.SUCCESS
    # A retry gets the first response, although the value no longer fits.
    assert centre.put(*sale).status == 201
    assert schema(loose).returncode == ExitCode.SUCCESS
    batch = centre.post("/v1/batch", {"namespace": "menu", "writes": [{"op": "put", "key": "b", "value": {}}]})
    assert batch.status == 422 and b"'b': cents is missing" in batch.body
    refusal(schema('{"oneOf":[]}'))
    centre.ctl("namespace", "schema", "menu", "--remove")
    assert centre.put("menu/a", []).status == 200
