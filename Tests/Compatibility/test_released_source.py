# SPDX-License-Identifier: Apache-2.0
"""Today's bridge takes over a release's PostgreSQL sources without a gap or a snapshot."""

import json
import signal

import pytest
from harness import eventually, old_programs
from harness.brokers import Bridge

from .compat.released import logical_database, sql

pytestmark = pytest.mark.release

# These take every slot and WAL sender that PostgreSQL has by default.
TABLES = [f"t{n}" for n in range(10)]
# The sources of 0.3.0 had a slot each.
SLOTS = {"b789e0fb": len(TABLES), "a2088b0d": 1}


class Mirror:
    """A database, a centre of a release, and that version's bridge beside today's."""

    def __init__(self, mesh, database, commit):
        self.database = database
        self.commit = commit
        self.centre = mesh.join("centre")
        self.centre.programs = old_programs(commit)
        self.centre.start()
        mesh.namespace(self.centre, "meshbridge", "register", "site")
        mesh.namespace(self.centre, "rows", "register")
        common = {"type": "postgres", "url": database.socket_url, "namespace": "rows"}
        sources = {table: common | {"table": table, "key": table + "/{json.id}"} for table in TABLES}
        sources["t1"]["columns"] = ["id", "cents"]
        sources["t2"]["publication"] = "own"
        self.old = Bridge("erp", [self.centre], sources=sources)
        self.old.programs = self.centre.programs
        self.new = Bridge("today", [self.centre], sources=sources)
        self.new.settings["name"] = "erp"
        self.sql("CREATE TABLE t0 (id serial PRIMARY KEY, cents int) PARTITION BY RANGE (id)")
        self.sql("CREATE TABLE rest PARTITION OF t0 DEFAULT")
        self.sql(";".join(f"CREATE TABLE {table} (id serial PRIMARY KEY, cents int)" for table in TABLES[1:]))
        self.sql("CREATE PUBLICATION own FOR TABLE t2")

    def sql(self, statement):
        return sql(self.database, statement)

    def slots(self, condition="true"):
        return self.sql(f"SELECT slot_name FROM pg_replication_slots WHERE {condition}")

    def write(self):
        """Each call leaves a row that no later call changes, so a gap stays visible."""
        script = """DELETE FROM {0} WHERE cents = 0; INSERT INTO {0} (cents) VALUES (1), (0);
            UPDATE {0} SET cents = cents + 1 WHERE id = 1;"""
        self.sql("".join(map(script.format, TABLES)))

    def assert_mirrored(self, tables=TABLES):
        def records():
            lines = self.centre.http("GET", "/v1/records/rows", None, {"Accept": "application/x-ndjson"}).body
            found = {record["key"]: json.loads(record["text"]) for record in map(json.loads, lines.splitlines())}
            return {key: value for key, value in found.items() if key.partition("/")[0] in tables}

        query = " UNION ALL ".join(f"SELECT jsonb_build_array('{table}/' || id, r) FROM {table} r" for table in tables)
        rows = dict(map(json.loads, self.sql(query)))
        try:
            eventually(lambda: records() == rows, "the records to equal the rows")
        finally:
            assert records() == rows

    def assert_moved(self):
        self.write()
        self.assert_mirrored()
        eventually(lambda: len(self.slots()) == len(self.sql("TABLE pg_stat_replication")) == 1, "one slot and sender")
        assert "taking a snapshot" not in self.new.logs[-1].read_text()


def await_state(bridge, state):
    for table in TABLES:
        bridge.wait_for(state, table)


@pytest.fixture(params=SLOTS)
def mirror(request, sandbox, mesh):
    with logical_database(sandbox) as database:
        mirror = Mirror(mesh, database, request.param)
        mirror.write()
        mirror.old.start()
        eventually(lambda: mirror.old.logs[0].read_text().count("is complete") >= len(TABLES), "the snapshots")
        mirror.write()
        mirror.assert_mirrored()
        assert len(mirror.slots("active")) == SLOTS[mirror.commit]
        yield mirror
        # pytest shows this only after a failure.
        print(*(log.read_text()[-4000:] for log in mirror.old.logs + mirror.new.logs), sep="\n")


def test_an_upgrade_continues_each_table_from_its_own_position(mirror):
    eventually(lambda: "erp/t9" in mirror.centre.ctl("bridge", "status", check=False).stdout, "the first report")
    mirror.centre.ctl("bridge", "pause", "erp/t9")
    eventually(lambda: "t9: paused" in mirror.old.logs[0].read_text(), "the pause")
    mirror.write()
    mirror.assert_mirrored(TABLES[:9])
    assert mirror.old.stop() == 0
    mirror.write()
    eventually(lambda: not mirror.slots("active"), "the release of the slots")
    result = mirror.new.check()
    assert result.returncode == 0, result.stdout + result.stderr
    assert "pg_drop_replication_slot" not in result.stdout + result.stderr
    mirror.new.start()
    mirror.assert_mirrored(TABLES[:9])
    mirror.centre.ctl("bridge", "resume", "erp/t9")
    mirror.assert_moved()


def test_padded_keys_of_a_release_are_replaced(sandbox, mesh):
    with logical_database(sandbox) as database:
        mirror = Mirror(mesh, database, "a2088b0d")
        mirror.sql("ALTER TABLE t3 ALTER id DROP DEFAULT, ALTER id TYPE char(4)")
        mirror.sql("INSERT INTO t3 SELECT n, 1 FROM generate_series(1, 3000) n")
        mirror.old.start()
        eventually(lambda: mirror.old.logs[0].read_text().count("is complete") >= len(TABLES), "the snapshots")
        assert mirror.centre.http("GET", "/v1/records/rows/t3/1%20%20%20").status == 200
        assert mirror.old.stop() == 0
        mirror.sql("DELETE FROM t3 WHERE id = '2'")
        mirror.new.start()
        mirror.assert_mirrored()
        assert mirror.new.logs[0].read_text().count("taking a snapshot") == 1


def test_each_version_stands_by_for_the_other_and_takes_over(mirror):
    mirror.new.start()
    await_state(mirror.new, "standby")
    mirror.write()
    mirror.old.stop(signal.SIGKILL)
    mirror.assert_moved()

    mirror.old.start()
    await_state(mirror.old, "standby")
    mirror.assert_moved()

    [shared] = mirror.slots()
    mirror.new.stop(signal.SIGKILL)
    mirror.write()
    if SLOTS[mirror.commit] == len(TABLES):
        # The old version needs all ten slots again.
        eventually(lambda: shared in mirror.slots("NOT active"), "the release of the slot")
        mirror.sql(f"SELECT pg_drop_replication_slot('{shared}')")
    mirror.assert_mirrored()
