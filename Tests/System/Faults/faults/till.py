# SPDX-License-Identifier: Apache-2.0
"""A client that uses each server as a till does: at its advertised URL, with verified TLS and a token."""

import http.client
import json
import ssl
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from urllib.parse import urlsplit

from harness import Response

from .bed import Bed
from .host import Host

GRANTS = ("orders:a", "prices:w", "stock:w")
SECONDS = 15


class RefusedError(Exception):
    """A request failed. The text is what the till saw."""


class Till:
    """It has its own host on the shop's LAN. It calls a central server from that server's host, not over the WAN."""

    def __init__(self, bed: Bed) -> None:
        self._bed = bed
        self._address = bed.new_address()
        self._urls: dict[Host, list[str]] = {}
        self._trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tokens: dict[str, str] = {}
        """The secret for each site."""
        self.product: str | None = None
        """The counter from which each sale in a shop takes a unit, with a floor."""
        self.refusals: dict[str, str] = {}
        """The servers at which the latest sale failed, and why."""

    def enrol(self) -> None:
        if self._bed.has_tls:
            self._trust.load_verify_locations(self._bed.mesh.keys / "tls.crt")
        for site in {host.site for host in self._bed.hosts}:
            self.issue_token(site)

    def issue_token(self, site: str, seconds: float | None = None) -> str:
        """Create a token at the centre, use it from when the site's servers have it, and return its name."""
        name = f"till-{uuid.uuid4().hex[:8]}"
        expiry = {"expires_ms": int((time.time() + seconds) * 1000)} if seconds else {}
        created = self._bed.centre.admin("POST", f"/v1/tokens?site={site}", {"name": name, "allow": GRANTS, **expiry})
        assert created.status == 201, f"the centre created no token: {created.body!r}"

        def has_arrived() -> bool:
            lists = (host.fetch("/v1/tokens", admin=True) for host in self._bed.hosts if host.site == site)
            return all(response and name.encode() in response.body for response in lists)

        assert self._bed.wait(has_arrived, 60), f"the token did not reach {site}"
        self.tokens[site] = created.json()["secret"]
        return name

    def sell(self, host: Host, path: str = "", value: int = 0) -> bool:
        """Read the prices and write a record, by default a new order. Returns whether the server accepted both."""
        try:
            self.request(host, "GET", "/v1/records/prices?limit=1")
            if self.product and host in self._bed.shop:
                self.request(host, "POST", f"/v1/records/stock/{self.product}/increment", {"by": -1, "floor": 0})
            self.request(host, "PUT", path or f"/v1/records/orders/{uuid.uuid4()}", value)
        except RefusedError as error:
            self.refusals[host.full_name] = str(error)
            return False
        self.refusals.pop(host.full_name, None)
        return True

    def fails_with(self, host: Host, text: str) -> bool:
        return not self.sell(host) and text in self.refusals.get(host.full_name, "")

    def request(self, host: Host, method: str, path: str, value: object = None) -> Response:
        """Raises RefusedError unless the request succeeds at the first URL that the server advertises."""
        url = urlsplit(self._url(host))
        headers = {"Authorization": f"Bearer {self.tokens[host.site]}"}
        if value is not None:
            headers |= {"Content-Type": "application/json", "Idempotency-Key": str(uuid.uuid4())}
        if url.scheme != ("https" if self._bed.has_tls else "http"):
            raise RefusedError(f"it advertises {url.geturl()}")
        connection = (
            http.client.HTTPSConnection(url.netloc, timeout=SECONDS, context=self._trust)
            if self._bed.has_tls
            else http.client.HTTPConnection(url.netloc, timeout=SECONDS)
        )
        try:
            with closing(connection), self._bed.network.at(self._address if host in self._bed.edges else host.address):
                connection.request(method, path, None if value is None else json.dumps(value), headers)
                reply = connection.getresponse()
                response = Response(reply.status, reply.headers, reply.read())
        except (OSError, http.client.HTTPException) as error:
            raise RefusedError(f"{url.geturl()}: {error}") from error
        if response.status not in (200, 201):
            raise RefusedError(f"status {response.status}: {response.body.decode().strip()}")
        return response

    def _url(self, host: Host) -> str:
        """Like a real client, the till keeps the last URL of a server that does not respond."""
        listing = host.fetch("/v1/servers", timeout=1 if host in self._urls else SECONDS, admin=True)
        if listing and listing.status == 200:
            self._urls[host] = [url for one in listing.json()["servers"] if one["here"] for url in one["urls"]]
        if not self._urls.get(host):
            raise RefusedError("it advertises no URL")
        return self._urls[host][0]


@contextmanager
def repeating(action: Callable[[], object], pause: float) -> Iterator[Callable[[], bool]]:
    """Repeat an action in a thread. The result tells whether it is still running, which it is not after an error."""
    ended = threading.Event()

    def repeat() -> None:
        while not ended.wait(pause):
            action()

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield thread.is_alive
    finally:
        ended.set()
        thread.join()
