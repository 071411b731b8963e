# SPDX-License-Identifier: Apache-2.0
"""Partitions on two PostgreSQL servers, each with a standby process, and the faults that they must survive."""

import signal
import socket
import time
from collections import Counter
from collections.abc import Callable, Sequence

from harness import Sandbox, Server, eventually, free_port
from harness.pgcluster import Centre, Database, Replica, url_of

from .checker import Order
from .fleet import Storage

STANDBY = "waiting as a standby"


class PostgresStorage(Storage):
    """Partitions alternate between db1 and db2, and db2 has a replica."""

    def __init__(self, sandbox: Sandbox, lease: int, say: Callable[[str], None]) -> None:
        self.lease, self.say = lease, say
        self.primaries = {name: Database(sandbox, name=name) for name in ("db1", "db2")}
        for database in self.primaries.values():
            database.start()
        self._replica = Replica(self.primaries["db2"], "db2-replica")
        self._replica.start()
        self._urls = {"db1": url_of(self.primaries["db1"]), "db2": url_of(self.primaries["db2"], self._replica)}
        self.placement: dict[str, str] = {}
        """The database server of each partition."""
        self._centres: dict[str, Centre] = {}
        self._standby_addresses: dict[str, str] = {}
        self._frozen: Server | None = None

    def close(self) -> None:
        """Stop the database servers in a way that also releases their shared memory."""
        for database in {*self.primaries.values(), self._replica}:
            database.stop()

    def addresses(self, partition: str, server: Server) -> Sequence[str]:
        self._standby_addresses[partition] = f"127.0.0.1:{free_port()}"
        return [server.address, self._standby_addresses[partition]]

    def start(self, partition: str, server: Server) -> None:
        number = len(self.placement) + 1
        database = self.placement[partition] = "db1" if number % 2 else "db2"
        centre = self._centres[partition] = Centre(server, self._urls[database], number, lease=self.lease)
        centre.hosts[1].address = self._standby_addresses[partition]
        centre.start()

    def active(self, partition: str, server: Server) -> Server:
        """A standby opens no port. During a takeover, the result is a host that refuses connections."""
        hosts = [host for host in self._centres[partition].hosts if host is not self._frozen]
        return next(filter(_listens, hosts), hosts[0])

    def stop_standby(self, partition: str) -> None:
        centre = self._centres[partition]
        holder = centre.holder()
        for host in centre.hosts:
            if host is not holder:
                host.stop()

    def orders(self, partition: str, server: Server) -> Counter[Order]:
        """Read the rows with SQL, so that the result does not depend on meshd."""
        rows = self.primaries[self.placement[partition]].sql(
            "SELECT split_part(scope, '/', 2), convert_from(key, 'UTF8') FROM holdfast.record"
            f" WHERE store = {self._centres[partition].number} AND scope LIKE 'orders@site/%'"
        )
        return Counter((site, key) for site, key in (row.split("|") for row in rows.splitlines()))

    def disturb(self, take_orders: Callable[[], None]) -> None:
        busy = [name for name, centre in self._centres.items() if self.orders(name, centre.hosts[0])]
        assert len(busy) > 1, "the faults need sites in two partitions"
        self._replace_holders(busy[0], busy[-1], take_orders)
        self._promote_replica(take_orders)

    def _replace_holders(self, to_kill: str, to_freeze: str, take_orders: Callable[[], None]) -> None:
        killed, frozen = self._centres[to_kill].holder(), self._centres[to_freeze].holder()
        waits = frozen.log.read_text().count(STANDBY)
        self.say(f"killing the lease holder of {to_kill}, and freezing that of {to_freeze}")
        self._frozen, begin = frozen, time.monotonic()
        frozen.process.send_signal(signal.SIGSTOP)
        killed.stop(signal.SIGKILL)
        self._centres[to_kill].holder(besides=killed)
        self._centres[to_freeze].holder(besides=frozen)
        self.say(f"  both standbys took over within {time.monotonic() - begin:.1f} s, with a lease of {self.lease} s")
        self._centres[to_kill].launch(killed)
        take_orders()
        frozen.process.send_signal(signal.SIGCONT)
        frozen.wait_for_log(STANDBY, waits + 1)
        killed.wait_for_log(STANDBY)
        self._frozen = None
        self.say("  every site reaches its partition again, and the old holders are back as standbys")

    def _promote_replica(self, take_orders: Callable[[], None]) -> None:
        primary, replica = self.primaries["db2"], self._replica
        self.say("letting the replica of db2 fall behind, then crashing db2 and promoting the replica")
        replica.catch_up()
        replica.detach()
        take_orders()
        count = "SELECT count(*) FROM holdfast.record WHERE scope LIKE 'orders@site/%'"
        committed = int(primary.sql(count))
        primary.stop()
        missing = committed - int(replica.sql(count))
        assert missing > 0, "the replica does not lag, because no site belongs to a partition on db2"
        replica.promote()
        self.primaries["db2"] = replica
        begin = time.monotonic()
        eventually(lambda: int(replica.sql(count)) >= committed, "the sites to refill the replica", 180)
        self.say(f"  it lacked {missing} orders; the sites refilled it in {time.monotonic() - begin:.1f} s")
        take_orders()


def _listens(host: Server) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", host.http_port)) == 0
