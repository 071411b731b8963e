# SPDX-License-Identifier: Apache-2.0
"""The checkpoints of two mirrored tables that share a replication slot, and a dump of their database."""

from harness import eventually
from harness.brokers import Bridge

from ..fixture import responses
from ..released import logical_database, mirrored_tables, replication_names, sql
from .recording import Recording, stop


def record(mesh: Recording) -> None:
    centre = mesh.join("centre")
    centre.start()
    mesh.namespace(centre, "meshbridge", "register", "site")
    mesh.namespace(centre, "rows", "register")
    with logical_database(mesh.sandbox) as database:
        sources = mirrored_tables(database)
        for table in sources:
            sql(database, f"CREATE TABLE {table} (id int PRIMARY KEY, cents int); INSERT INTO {table} VALUES (1, 100)")
        bridge = Bridge("recorded", [centre], sources=sources)
        bridge.start()
        eventually(lambda: bridge.logs[0].read_text().count("is complete") == len(sources), "the snapshots")
        for table in sources:
            sql(database, f"INSERT INTO {table} VALUES (2, 200)")
        eventually(lambda: len(centre.http("GET", "/v1/records/rows").json()["records"]) == 4, "the changes")
        assert bridge.stop() == 0, bridge.logs[-1].read_text()
        expected = {"names": replication_names(database), "centre": responses(centre, ["/v1/records/rows"])}
        mesh.dump(database, "postgres")
    stop(centre)
    mesh.save(expected, "centre", "recorded.token", "dump.sql")
