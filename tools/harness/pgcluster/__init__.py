# SPDX-License-Identifier: Apache-2.0
"""Debian's PostgreSQL as meshd's store, on loopback: servers, replicas, a pooler, a faulty proxy and standbys."""

from .centre import Centre
from .proxy import Fault, Proxy
from .servers import Database, PgBouncer, Replica, url_of

__all__ = ["Centre", "Database", "Fault", "PgBouncer", "Proxy", "Replica", "url_of"]
