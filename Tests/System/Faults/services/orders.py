# SPDX-License-Identifier: Apache-2.0
"""Guests that order at a steady rate with plain HTTP, and retry at the next server as the manual says."""

import http.client
import json
import threading
from contextlib import closing
from itertools import count, cycle

from chaos.cluster import HTTP_PORT, Cluster, Host

MENU = {"popcorn": 450, "cola": 300, "nachos": 620}
ORDERS_PER_SECOND = 10
_TIMEOUT_SECONDS = 1


class Orders:
    """Each server has its own guest, so a fault of one does not interrupt the orders at the others."""

    def __init__(self, cluster: Cluster) -> None:
        self.confirmed: dict[str, int] = {}
        """This maps the key of each order to its price."""
        self.violations: list[str] = []
        self._cluster = cluster
        self._stopped = threading.Event()
        self._guests = [threading.Thread(target=self._run, args=[n], daemon=True) for n in range(len(cluster.site))]
        for guest in self._guests:
            guest.start()

    def stop(self, seconds: float) -> None:
        self._stopped.set()
        for guest in self._guests:
            guest.join(seconds)
        if any(guest.is_alive() for guest in self._guests):
            self.violations.append("unavailable: no server confirms an order")

    def _run(self, home: int) -> None:
        hosts = self._cluster.site[home:] + self._cluster.site[:home]
        for number, item in zip(count(), cycle(MENU)):
            if self._stopped.wait(len(hosts) / ORDERS_PER_SECOND):
                return
            key = f"guest-{home}/{number}"
            for attempt, host in enumerate(cycle(hosts)):
                status = self._put(host, key, item, is_retry=attempt > 0)
                if status is not None and status < 500:
                    break
            if status is not None and status < 300:
                self.confirmed[key] = MENU[item]
            else:
                self.violations.append(f"refused: {key} got {status}")

    def _put(self, host: Host, key: str, item: str, is_retry: bool) -> int | None:
        headers = {"Authorization": f"Bearer {self._cluster.token}", "Content-Type": "application/json"}
        headers |= {"Idempotency-Key": key} | ({"Mesh-Retry": "true"} if is_retry else {})
        with closing(http.client.HTTPConnection(host.ip, HTTP_PORT, timeout=_TIMEOUT_SECONDS)) as connection:
            try:
                connection.request("PUT", f"/v1/records/requests/{key}", json.dumps({"item": item}), headers)
                return connection.getresponse().status
            except (OSError, http.client.HTTPException):
                return None
