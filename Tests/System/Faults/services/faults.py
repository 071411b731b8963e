# SPDX-License-Identifier: Apache-2.0
"""Faults that strike the service that holds the lease, or the server that has granted it, until their block ends."""

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from chaos.cluster import Cluster, Host
from chaos.network import ROUTER

from .pricing import Service


@dataclass(frozen=True)
class Holder:
    cluster: Cluster
    service: Service
    server: Host


@contextmanager
def _paused(process: subprocess.Popen[Any]) -> Iterator[None]:
    process.send_signal(signal.SIGSTOP)
    yield
    process.send_signal(signal.SIGCONT)


@contextmanager
def kill_service(holder: Holder) -> Iterator[None]:
    holder.service.kill()
    yield
    holder.service.start()


@contextmanager
def pause_service(holder: Holder) -> Iterator[None]:
    with _paused(holder.service.process):
        yield


@contextmanager
def kill_server(holder: Holder) -> Iterator[None]:
    holder.server.stop(signal.SIGKILL)
    yield
    holder.server.start()


@contextmanager
def pause_server(holder: Holder) -> Iterator[None]:
    with _paused(holder.server.process):
        yield


@contextmanager
def kill_both(holder: Holder) -> Iterator[None]:
    with kill_service(holder), kill_server(holder):
        yield


@contextmanager
def split(holder: Holder) -> Iterator[None]:
    """The server loses its neighbours. Both sides still reach the guests and the centre."""
    others = [host.ip for host in holder.cluster.site if host is not holder.server]
    with holder.cluster.network.partition(holder.server.ip, others):
        yield


@contextmanager
def cable(holder: Holder) -> Iterator[None]:
    """The server reaches only the service beside it."""
    others = [host.ip for host in holder.cluster.hosts if host is not holder.server]
    with holder.cluster.network.partition(holder.server.ip, [ROUTER, *others]):
        yield


FAULTS = {
    fault.__name__.replace("_", "-"): fault
    for fault in (kill_service, pause_service, kill_server, pause_server, kill_both, split, cable)
}
