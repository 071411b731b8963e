# SPDX-License-Identifier: Apache-2.0
"""The faults of a show. Each strikes the site's first server, and ends when its block does."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager

from chaos.cluster import Cluster
from harness import eventually


@contextmanager
def healthy(cluster: Cluster) -> Iterator[None]:
    yield


@contextmanager
def killed(cluster: Cluster) -> Iterator[None]:
    cluster.site[0].stop(signal.SIGKILL)
    yield
    cluster.site[0].start()


@contextmanager
def paused(cluster: Cluster) -> Iterator[None]:
    cluster.site[0].process.send_signal(signal.SIGSTOP)
    yield
    cluster.site[0].process.send_signal(signal.SIGCONT)


@contextmanager
def split(cluster: Cluster) -> Iterator[None]:
    with cluster.network.partition(cluster.site[0].ip, [cluster.site[1].ip]):
        yield


@contextmanager
def lost(cluster: Cluster) -> Iterator[None]:
    """The server never returns, and a manager releases its rights."""
    dead, survivor = cluster.site
    dead.stop(signal.SIGKILL)
    yield
    release = ("rights", "release", dead.name, f"--confirm={dead.name}")
    eventually(lambda: survivor.ctl(*release, check=False).returncode == 0, "the release")


FAULTS = {fault.__name__: fault for fault in (healthy, killed, paused, split, lost)}
