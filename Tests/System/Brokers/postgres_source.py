# SPDX-License-Identifier: Apache-2.0
"""The fixture of the PostgreSQL source's tests. PostgreSQL's own to_jsonb says what the records must be."""

import json
import signal
from decimal import Decimal

import psycopg
from harness import eventually
from harness.brokers import Postgres

from . import suite

# Text that does not compress, so that PostgreSQL stores it out of line.
LARGE = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, {}) n)"
# A snapshot reads one batch of 2,000 rows ahead. With more than two, its COPY stays open while the first is written.
OVER_TWO_BATCHES = 4100


def exact(text):
    return json.loads(text, parse_float=Decimal)


class SourceFixture(suite.Fixture):
    """Each test has its own schema, namespace and bridge, all named `self.name`."""

    is_newest = Postgres.is_newest

    @classmethod
    def start_target(cls):
        cls.server = Postgres(cls.sandbox, cls.tls)
        cls.server.is_newest = cls.is_newest
        cls.server.settings = {"wal_level": "logical", "max_replication_slots": "50", "fsync": "off"}
        cls.server.settings |= {"timezone": "Asia/Tokyo", "datestyle": "German"}
        cls.server.start()
        cls.addClassCleanup(lambda: cls.server.stop())

    def setUp(self):
        super().setUp()
        self.sql(f"CREATE SCHEMA {self.name}")

    def connect(self):
        options = f"-c search_path={self.name} -c timezone=UTC -c intervalstyle=iso_8601 -c datestyle=ISO"
        return psycopg.connect(self.server.socket_url, autocommit=True, options=options)

    def sql(self, statement):
        with self.connect() as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def create(self, rows=3, more=""):
        self.sql(f"CREATE TABLE items (id int PRIMARY KEY, cents int {more})")
        self.sql(f"INSERT INTO items SELECT n, 100 FROM generate_series(1, {rows}) n")

    def create_owner(self):
        """Create the table, and a role named `self.name` that has just what a source needs."""
        self.create()
        self.sql(
            f"""CREATE ROLE {self.name} LOGIN REPLICATION PASSWORD '{self.tls.password_file.read_text().strip()}';
            GRANT CREATE ON DATABASE postgres TO {self.name}; GRANT USAGE ON SCHEMA {self.name} TO {self.name};
            ALTER TABLE items OWNER TO {self.name}"""
        )

    def traces(self):
        """The bridge's publications and slots."""
        names = "SELECT pubname FROM pg_publication UNION ALL SELECT slot_name FROM pg_replication_slots"
        return self.sql(f"SELECT * FROM ({names}) n WHERE starts_with(pubname, 'meshbridge_{self.name}_')")

    def configure(self, merge="register", audience="all", **settings):
        self.namespace(self.name, merge, audience)
        url = f"postgresql://localhost:{self.server.port}/postgres"
        self.source = {"type": "postgres", "url": url, "schema": self.name, "table": "items"} | self.tls.settings
        self.source |= {"namespace": self.name, "key": "{json.id}"} | settings
        self.runner = self.bridge(sources={"in": self.source})

    def follow(self, **settings):
        self.configure(**settings)
        self.runner.start()
        self.await_snapshots(1)

    def use_unfenced_token(self):
        prefixes = ("status", "control", "progress", "dead", "payload", "request", "replay-dead")
        grants = ["_mesh:r", "meshbridge:r", f"{self.name}:w", *(f"meshbridge:w:{prefix}/" for prefix in prefixes)]
        token = self.first.admin("POST", "/v1/tokens", {"name": f"{self.name}-narrow", "allow": grants}).json()
        (self.sandbox.path / f"{self.name}.token").write_text(token["secret"])

    def log(self):
        return "".join(log.read_text() for log in self.runner.logs)

    def await_snapshots(self, count):
        eventually(lambda: self.log().count("the snapshot is complete") >= count, f"snapshot {count}")

    def assert_streamed(self):
        self.assertEqual(self.log().count("taking a snapshot"), 1)

    def listing(self, query=""):
        path = f"/v1/records/{self.source['namespace']}{query}"
        lines = self.first.http("GET", path, None, {"Accept": "application/x-ndjson"}).body.splitlines()
        return {record["key"]: record for record in map(json.loads, lines)}

    def assert_mirrors(self, select="SELECT * FROM items", query="", others=None):
        def records():
            return {key: exact(record["text"]) for key, record in self.listing(query).items()}

        rows = {key: exact(row) for key, row in self.sql(f"SELECT id::text, to_jsonb(r)::text FROM ({select}) r")}
        rows |= others or {}
        try:
            eventually(lambda: records() == rows, "the records to equal the rows")
        finally:
            self.assertEqual(records(), rows)

    def slot(self, expression):
        where = f"starts_with(slot_name, 'meshbridge_{self.name}_')"
        return self.sql(f"SELECT {expression} FROM pg_replication_slots WHERE {where}")[0][0]

    def await_confirmation(self, statement):
        [(before,)] = self.sql("SELECT pg_current_wal_lsn()::text")
        self.sql(statement)
        eventually(lambda: self.slot(f"confirmed_flush_lsn > '{before}'"), "the slot to advance")

    def kill(self):
        self.runner.stop(signal.SIGKILL)
        eventually(lambda: not self.slot("active"), "the release of the slot")

    def set_parameter(self, name, value="DEFAULT"):
        self.sql(f"ALTER SYSTEM SET {name} = {value}")
        self.sql("SELECT pg_reload_conf()")

    def start_standby(self):
        standby = self.bridge(f"{self.name}-standby", sources={"in": self.source})
        standby.settings["name"] = self.name
        standby.start()
        return standby
