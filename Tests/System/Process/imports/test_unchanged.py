# SPDX-License-Identifier: Apache-2.0
"""Batches and imports that skip unchanged values."""

import pytest

from ..command_line.test_terminal import screen
from ..tooling.node import problem


def batch(node, values, query="", headers=None):
    writes = [{"op": "put", "key": key, "value": value} for key, value in values.items()]
    headers = {"Prefer": "skip-unchanged"} | (headers or {})
    return node.post("/v1/batch" + query, {"namespace": "menu", "writes": writes}, headers)


def test_a_batch_reports_what_it_skipped(centre):
    first = batch(centre, {"a": 1, "b": 1}).json()
    again = batch(centre, {"a": 1, "b": 2, "c": 1})
    assert again.json()["sequences"] == [0, 3, 4]
    assert again.json()["etags"][0] == first["etags"][0]
    assert again.headers["Mesh-Writes"] == "new=1, changed=1, unchanged=1"
    assert again.headers["Preference-Applied"] == "skip-unchanged"
    assert problem(batch(centre, {"a": 1}, headers=centre.token("adder", "menu:a"))) == (412, "precondition_failed")


def test_a_skipped_put_is_durable_only_where_its_value_is(centre):
    second = centre.add("second", "hq")
    centre.wait_until_caught_up()
    second.stop()
    for key in "abc":
        batch(centre, {key: 1})
    alone = batch(centre, {"a": 1}, "?ack=site:2&wait=100ms")
    assert (alone.status, alone.json()["sequences"]) == (202, [0])
    second.start()
    second.wait_for_body("menu/c", b"1")
    # The servers forget the commits and acknowledgements that they had in memory.
    second.stop()
    centre.stop()
    centre.start()
    second.start()
    both = batch(centre, {"a": 1}, "?ack=site:2&wait=20s").json()
    assert (both["sequences"], both["durable_on"]) == ([0], ["hq/centre", "hq/second"])


def test_a_neighbour_replays_the_tag_of_a_skipped_put(centre):
    second = centre.add("second", "hq")
    batch(centre, {"a": 1})
    key = {"Idempotency-Key": "nightly"}
    first = batch(centre, {"a": 1, "b": 1}, headers=key).json()
    second.wait_for_body("menu/b", b"1")
    retry = batch(second, {"a": 1, "b": 1}, headers=key | {"Mesh-Retry": "true"}).json()
    assert (retry["sequences"], retry["etags"]) == ([0, 2], first["etags"])


@pytest.mark.parametrize("merge", ["register", "fields", "log", "counter"])
def test_an_import_counts_new_changed_and_unchanged_rows(centre, merge):
    centre.namespace("rows", merge)
    file = centre.sandbox.path / "rows.csv"

    def load(rows):
        file.write_text("sku,value\n" + rows)
        return screen(centre, f"import rows {file} --key=sku --batch=2")

    assert "2 records\n2 new, 0 changed, 0 unchanged\n" in load("a,1\nb,1\n")
    assert "2 records\n0 new, 0 changed, 2 unchanged\n" in load("a,1\nb,1\n")
    if merge == "log":
        assert "1 new, 0 changed, 2 unchanged" in load("a,1\nc,1\nb,1\n")
    else:
        assert "1 new, 1 changed, 1 unchanged" in load("a,1\nc,1\nb,2\n")


def test_an_import_rewrites_unchanged_rows_only_on_request(centre):
    (centre.sandbox.path / "rows.csv").write_text("sku,name\na,tea\n")

    def tag_after_import(*flags):
        result = centre.ctl("import", "menu", "rows.csv", "--key=sku", *flags)
        assert (result.stdout, result.stderr) == ("1 records\n", "")
        return centre.get("menu/a").headers["ETag"]

    first = tag_after_import()
    assert tag_after_import() == first
    assert tag_after_import("--rewrite") != first
